//! The SLOWLOG, LATENCY and FLIN.HOTKEYS commands.

use bytes::Bytes;
use flin_commands::acl::User;
use flin_commands::arguments::{integer, parse_named_count};
use flin_commands::errors::{self, SYNTAX};
use flin_resp::Value;

use crate::api::resp::RespOptions;
use crate::api::resp::diagnostics::redaction::{may_see_recorded_key, redacted_words};
use crate::api::resp::diagnostics::slow_log::{Entry, History, SlowLog};
use crate::api::resp::stats::{CommandCounts, LATENCY_BOUNDS_US};

/// The default number of entries to return.
const COUNT_DEFAULT: usize = 10;

/// Executes `SLOWLOG name arguments`.
pub(super) fn slow_log(log: &SlowLog, user: &User, name: &str, arguments: &[Bytes]) -> Value {
    let mut entries = log.entries();
    let count = match (name, arguments) {
        ("len", _) => return Value::Integer(entries.len() as i64),
        ("reset", _) => {
            entries.clear();
            return Value::OK;
        }
        (_, []) => COUNT_DEFAULT,
        (_, [count]) => match integer(count) {
            Ok(count @ -1..) => usize::try_from(count).unwrap_or(usize::MAX),
            _ => return errors::static_error("ERR count should be greater than or equal to -1"),
        },
        _ => return SYNTAX,
    };
    Value::Array(entries.iter().take(count).cloned().map(|entry| slow_entry(user, entry)).collect())
}

fn slow_entry(user: &User, (id, entry): (u64, Entry)) -> Value {
    let words = redacted_words(user, &entry.words, entry.detail.as_ref());
    Value::Array(vec![
        unsigned(id),
        unsigned(entry.unix_seconds),
        Value::Integer(entry.duration_us.into()),
        Value::Array(words.into_iter().map(Value::Bulk).collect()),
        Value::bulk(entry.peer.to_string()),
        Value::bulk(entry.client_name),
    ])
}

/// Executes `LATENCY name arguments`.
pub(super) fn latency(options: &RespOptions, name: &str, arguments: &[Bytes]) -> Value {
    const EVENT: &str = "command";
    if name == "histogram" {
        return histograms(options, arguments);
    }

    let log = &options.stats.slow_log;
    let mut history = log.history();
    let is_named = arguments.is_empty() || arguments.iter().any(|event| event == EVENT);
    match (name, history.samples.back().copied().filter(|_| is_named)) {
        ("doctor", None) => Value::Verbatim(
            "No request to this node took as long as slowlog-log-slower-than.\n".into(),
        ),
        ("doctor", Some([_, ms])) => {
            let times = format!("took {ms} ms, the slowest {} ms", history.longest_ms);
            Value::Verbatim(format!("The last slow request {times}. See SLOWLOG GET.\n").into())
        }
        ("history", Some(_)) => Value::Array(
            history
                .samples
                .iter()
                .map(|sample| Value::Array(sample.map(unsigned).into()))
                .collect(),
        ),
        ("latest", Some([second, ms])) => {
            let numbers = [second, ms, history.longest_ms].map(unsigned);
            Value::Array(vec![Value::Array([&[Value::text(EVENT)], &numbers[..]].concat())])
        }
        ("reset", Some(_)) => {
            *history = History::default();
            Value::Integer(1)
        }
        ("reset", None) => Value::Integer(0),
        _ => Value::Array(Vec::new()),
    }
}

/// Executes `LATENCY HISTOGRAM [command ...]`.
fn histograms(options: &RespOptions, names: &[Bytes]) -> Value {
    let is_wanted = |counts: &CommandCounts| {
        let is_named = |name: &Bytes| name.eq_ignore_ascii_case(counts.name.as_bytes());
        counts.calls > 0 && (names.is_empty() || names.iter().any(is_named))
    };
    let commands = options.stats.commands().filter(is_wanted);
    Value::Map(commands.map(|counts| (Value::text(counts.name), histogram(&counts))).collect())
}

/// Returns the cumulative number of calls up to each bound. As in Redis, empty buckets are omitted.
fn histogram(counts: &CommandCounts) -> Value {
    let mut buckets = Vec::new();
    let mut calls = 0;
    let bounds_us = LATENCY_BOUNDS_US.into_iter().chain([i64::MAX.cast_unsigned()]);
    for (bound_us, count) in bounds_us.zip(counts.latency.buckets) {
        calls += count;
        buckets.extend((count > 0).then(|| (unsigned(bound_us), unsigned(calls))));
    }
    Value::map([("calls", unsigned(counts.calls)), ("histogram_usec", Value::Map(buckets))])
}

/// Executes `FLIN.HOTKEYS [count]`.
pub(super) fn hot_keys(
    options: &RespOptions,
    user: &User,
    arguments: &[Bytes],
) -> Result<Value, Value> {
    let count = match arguments {
        [] => COUNT_DEFAULT,
        [count] => parse_named_count("count", "keys", count)? as usize,
        _ => return Err(SYNTAX),
    };

    let keys = options.stats.activity.hot_keys(options.clock.monotonic_ms());
    let visible = keys.into_iter().filter(|(key, _)| may_see_recorded_key(user, &key.text));
    let rows = visible.take(count).map(|(key, requests)| {
        Value::map([
            ("key", Value::Bulk(key.text)),
            ("db", Value::Integer(key.database.into())),
            ("requests", unsigned(requests)),
        ])
    });
    Ok(Value::Array(rows.collect()))
}

fn unsigned(number: u64) -> Value {
    Value::Integer(number.cast_signed())
}
