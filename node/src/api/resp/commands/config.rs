//! The CONFIG command, which exposes the node's settings under both their Flin and Redis names.

use bytes::Bytes;
use flin_commands::{Mode, errors};
use flin_data::database::Database;
use flin_data::read::matches;
use flin_resp::Value;

use crate::api::pubsub::event_filter;
use crate::api::resp::diagnostics::slow_log;
use crate::api::resp::{KEEPALIVE_IDLE, RespOptions};

/// Validates `CONFIG name arguments` for any subcommand except GET. Only `notify-keyspace-events`
/// can be changed, and its new value is returned if the request sets it. Any other setting must
/// already have the given value.
pub(super) fn check_change<'a>(
    options: &RespOptions,
    name: &str,
    arguments: &'a [Bytes],
) -> Result<Option<&'a Bytes>, Value> {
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
    let mut event_letters = None;
    for pair in pairs {
        let [name, value] =
            pair.each_ref().map(|argument| String::from_utf8_lossy(argument).to_ascii_lowercase());
        let reason = match settings.iter().find(|(known, _)| *known == name) {
            _ if name == event_filter::NAME => {
                event_letters = Some(&pair[1]);
                continue;
            }
            Some((_, current)) if matches_current_value(current, &value) => continue,
            Some((_, current)) => format!("{}; {name} is '{current}'", remedy(&name)),
            None => format!("change a setting that CONFIG GET * lists; there is no {name:.128}"),
        };
        return unsupported("SET", &reason);
    }
    Ok(event_letters)
}

fn settings(options: &RespOptions) -> Vec<(String, String)> {
    // If there is more than one database, StackExchange.Redis does not switch to cluster mode, even
    // though CLUSTER NODES succeeds.
    let databases = if options.mode == Mode::Proxy { Database::COUNT } else { 1 };
    let slow_ms = options.stats.slow_log.threshold_ms();
    let port_settings = [
        ("databases", databases.to_string()),
        (event_filter::NAME, options.broker.event_setting.get().to_string()),
        ("latency-monitor-threshold", slow_ms.to_string()),
        ("slowlog-log-slower-than", slow_ms.saturating_mul(1_000).to_string()),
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
        "latency-monitor-threshold" | "slowlog-log-slower-than" => "slowlog_threshold_ms",
        "maxclients" => "max_connections",
        "maxmemory" => "evict_above_bytes",
        "maxmemory-policy" => "eviction_policy, with evict_above_bytes,",
        own => own,
    };
    format!("change the setting {setting} and restart the node")
}
