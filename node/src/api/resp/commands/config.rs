//! The CONFIG command, which exposes the node's settings under both their Flin and Redis names.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::arguments::integer;
use flin_commands::{Command, Mode, errors};
use flin_data::database::Database;
use flin_data::read::matches;
use flin_groups::routing::requests::Topology;
use flin_resp::Value;

use super::local::Reply;
use super::{all_nodes, pubsub};
use crate::api::pubsub::event_filter;
use crate::api::resp::diagnostics::slow_log;
use crate::api::resp::{KEEPALIVE_IDLE, Port, RespOptions};

const SLOW_THRESHOLD: &str = "slowlog-log-slower-than";
const INVALID_THRESHOLD: Value =
    errors::static_error("ERR slowlog-log-slower-than must be a number of microseconds, or -1");

/// The new values of the settings that can be changed while the nodes run.
#[derive(Default)]
struct Changes<'a> {
    event_letters: Option<&'a Bytes>,
    slow_threshold_us: Option<&'a Bytes>,
}

/// Executes `CONFIG name arguments` for any subcommand except GET.
pub(super) fn change(
    port: &Arc<Port>,
    topology: &Arc<Topology>,
    command: &'static Command,
    name: &str,
    arguments: &[Bytes],
) -> Result<Reply, Value> {
    let changes = check_change(&port.options, name, arguments)?;

    let mut steps = Vec::new();
    if let Some(letters) = changes.event_letters {
        steps.push(pubsub::set_event_filter(port, topology.clone(), command, letters)?);
    }
    if let Some(threshold) = changes.slow_threshold_us {
        steps.push(all_nodes::reply(
            port.clone(),
            0,
            &["slow-threshold".into(), threshold.clone()],
        ));
    }
    if steps.is_empty() {
        return Ok(Reply::Now(Value::OK));
    }

    Ok(Reply::Later(Box::pin(async move {
        for step in steps {
            if let error @ Value::Error(_) = step.await {
                return error;
            }
        }
        Value::OK
    })))
}

/// Returns the changes that a request asks for. Any other setting must already have the given
/// value.
fn check_change<'a>(
    options: &RespOptions,
    name: &str,
    arguments: &'a [Bytes],
) -> Result<Changes<'a>, Value> {
    let unsupported = |what: &str, reason: &str| {
        Err(Value::error(format!("ERR CONFIG {what} is not supported: {reason}")))
    };
    match name {
        "resetstat" => return unsupported("RESETSTAT", "counters only grow"),
        "rewrite" => {
            return unsupported("REWRITE", "the configuration belongs to whoever runs the node");
        }
        _ => {}
    }

    let (pairs, []) = arguments.as_chunks::<2>() else { return Err(errors::SYNTAX) };
    let settings = settings(options);
    let mut changes = Changes::default();
    for pair in pairs {
        let [name, value] =
            pair.each_ref().map(|argument| String::from_utf8_lossy(argument).to_ascii_lowercase());
        let reason = match settings.iter().find(|(known, _)| *known == name) {
            _ if name == event_filter::NAME => {
                changes.event_letters = Some(&pair[1]);
                continue;
            }
            _ if name == SLOW_THRESHOLD => {
                if !integer(&pair[1]).is_ok_and(|us| us >= -1) {
                    return Err(INVALID_THRESHOLD);
                }
                changes.slow_threshold_us = Some(&pair[1]);
                continue;
            }
            Some((_, current)) if matches_current_value(current, &value) => continue,
            Some((_, current)) => format!("{}; {name} is '{current}'", remedy(&name)),
            None => format!("change a setting that CONFIG GET * lists; there is no {name:.128}"),
        };
        return unsupported("SET", &reason);
    }
    Ok(changes)
}

fn settings(options: &RespOptions) -> Vec<(String, String)> {
    // If there is more than one database, StackExchange.Redis does not switch to cluster mode, even
    // though CLUSTER NODES succeeds.
    let databases = if options.mode == Mode::Proxy { Database::COUNT } else { 1 };
    let slow_us = options.stats.slow_log.threshold_us();
    let port_settings = [
        ("databases", databases.to_string()),
        (event_filter::NAME, options.broker.event_setting.get().to_string()),
        ("latency-monitor-threshold", (slow_us / 1_000).to_string()),
        (SLOW_THRESHOLD, slow_us.to_string()),
        ("slowlog-max-len", slow_log::ENTRIES_MAX.to_string()),
        ("tcp-keepalive", KEEPALIVE_IDLE.as_secs().to_string()),
        ("timeout", "0".to_owned()),
    ];
    [&options.settings[..], &port_settings.map(|(name, value)| (name.into(), value))].concat()
}

/// Executes `CONFIG GET pattern ...`.
pub(super) fn get(options: &RespOptions, patterns: &[Bytes]) -> Value {
    let wanted =
        |name: &str| patterns.iter().any(|p| matches(&p.to_ascii_lowercase(), name.as_bytes()));
    let pairs = settings(options).into_iter().filter(|(name, _)| wanted(name));
    Value::Map(pairs.map(|(name, value)| (Value::bulk(name), Value::bulk(value))).collect())
}

/// Returns whether `value`, which may have a Redis unit suffix, equals `current`.
fn matches_current_value(current: &str, value: &str) -> bool {
    const UNITS: [(&str, u64); 7] = [
        ("b", 1),
        ("k", 1_000),
        ("kb", 1 << 10),
        ("m", 1_000_000),
        ("mb", 1 << 20),
        ("g", 1_000_000_000),
        ("gb", 1 << 30),
    ];
    let bytes =
        |(unit, factor)| value.strip_suffix::<&str>(unit)?.parse::<u64>().ok()?.checked_mul(factor);
    current.eq_ignore_ascii_case(value)
        || UNITS.into_iter().find_map(bytes).is_some_and(|bytes| current.parse() == Ok(bytes))
}

fn remedy(name: &str) -> String {
    let setting = match name {
        "appendfsync" | "appendonly" | "save" => {
            return "every write is synced to the log, and `flin backup` makes copies".to_owned();
        }
        "databases" | "proto-max-bulk-len" | "slowlog-max-len" | "tcp-keepalive" | "timeout" => {
            return "no setting changes that".to_owned();
        }
        "latency-monitor-threshold" | "slowlog_threshold_ms" => {
            return format!("set {SLOW_THRESHOLD} instead");
        }
        "maxclients" => "max_connections",
        "maxmemory" => "evict_above_bytes",
        "maxmemory-policy" => "eviction_policy, with evict_above_bytes,",
        own => own,
    };
    format!("change the setting {setting} and restart the node")
}
