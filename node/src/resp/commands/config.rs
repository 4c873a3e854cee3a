//! CONFIG: the settings of the node, also under the names that they have in Redis.

use bytes::Bytes;
use flin_commands::{Mode, errors};
use flin_data::database::Database;
use flin_data::read::matches;
use flin_resp::Value;

use crate::pubsub::event_filter;
use crate::resp::diagnostics::slow_log;
use crate::resp::{KEEPALIVE_IDLE, RespOptions};

/// Answers `CONFIG name arguments`; `None` if all that remains is to set the [`event_letters`].
pub(super) fn answer(options: &RespOptions, name: &str, arguments: &[Bytes]) -> Option<Value> {
    Some(match name {
        "get" => get(options, arguments),
        "resetstat" => {
            errors::constant("ERR CONFIG RESETSTAT is not supported: counters only grow")
        }
        "rewrite" => errors::constant(
            "ERR CONFIG REWRITE is not supported: the configuration belongs to whoever runs the node",
        ),
        _ => match check_unchanged(options, arguments) {
            Ok(()) if event_letters(arguments).is_some() => return None,
            Ok(()) => Value::OK,
            Err(error) => error,
        },
    })
}

/// The value of `notify-keyspace-events` among the names and values of CONFIG SET.
pub(super) fn event_letters(arguments: &[Bytes]) -> Option<&Bytes> {
    let is_filter = |name: &Bytes| name.eq_ignore_ascii_case(event_filter::NAME.as_bytes());
    arguments.as_chunks().0.iter().rfind(|[name, _]| is_filter(name)).map(|[_, letters]| letters)
}

fn settings(options: &RespOptions) -> Vec<(String, String)> {
    // With more than one, StackExchange.Redis stays a plain client although CLUSTER NODES replies.
    let databases = if options.mode == Mode::Proxy { Database::COUNT } else { 1 };
    let slow_ms = options.stats.slow_log.threshold_ms();
    let of_port = [
        ("databases", databases.to_string()),
        (event_filter::NAME, options.broker.event_setting.get().to_string()),
        ("latency-monitor-threshold", slow_ms.to_string()),
        ("slowlog-log-slower-than", slow_ms.saturating_mul(1_000).to_string()),
        ("slowlog-max-len", slow_log::ENTRIES_MAX.to_string()),
        ("tcp-keepalive", KEEPALIVE_IDLE.as_secs().to_string()),
        ("timeout", "0".to_owned()),
    ];
    options
        .settings
        .iter()
        .cloned()
        .chain(of_port.map(|(name, value)| (name.into(), value)))
        .collect()
}

fn get(options: &RespOptions, patterns: &[Bytes]) -> Value {
    let wanted =
        |name: &str| patterns.iter().any(|p| matches(&p.to_ascii_lowercase(), name.as_bytes()));
    let pairs = settings(options).into_iter().filter(|(name, _)| wanted(name));
    Value::Map(pairs.map(|(name, value)| (Value::bulk(name), Value::bulk(value))).collect())
}

/// Checks that every setting but the filter of events has the given value already.
fn check_unchanged(options: &RespOptions, arguments: &[Bytes]) -> Result<(), Value> {
    let (pairs, []) = arguments.as_chunks::<2>() else { return Err(errors::SYNTAX) };
    let settings = settings(options);
    for pair in pairs {
        let [name, value] =
            pair.each_ref().map(|it| String::from_utf8_lossy(it).to_ascii_lowercase());
        let reason = match settings.iter().find(|(known, _)| *known == name) {
            _ if name == event_filter::NAME => continue,
            Some((_, current)) if is_same(current, &value) => continue,
            Some((_, current)) => format!("{}; {name} is '{current}'", remedy(&name)),
            None => format!("change a setting that CONFIG GET * lists; there is no {name:.128}"),
        };
        return Err(Value::error(format!("ERR CONFIG SET is not supported: {reason}")));
    }
    Ok(())
}

/// Whether `value`, which may have a unit of Redis, is the `current` one.
fn is_same(current: &str, value: &str) -> bool {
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
