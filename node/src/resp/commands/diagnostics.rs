//! SLOWLOG and FLIN.HOTKEYS.

use bytes::Bytes;
use flin_resp::Value;

use super::arguments::{integer, named_natural};
use crate::resp::RespOptions;
use crate::resp::diagnostics::slow_log::Entry;
use crate::resp::errors::{self, SYNTAX};

/// How many entries are returned unless the request says otherwise.
const COUNT_DEFAULT: usize = 10;

/// `SLOWLOG name arguments`
pub(super) fn slow_log(options: &RespOptions, name: &str, arguments: &[Bytes]) -> Value {
    let mut entries = options.stats.slow_log.entries();
    let count = match (name, arguments) {
        ("len", _) => return Value::Integer(entries.len() as i64),
        ("reset", _) => {
            entries.clear();
            return Value::OK;
        }
        (_, []) => COUNT_DEFAULT,
        (_, [count]) => match integer(count) {
            Ok(count @ -1..) => usize::try_from(count).unwrap_or(usize::MAX),
            _ => return errors::constant("ERR count should be greater than or equal to -1"),
        },
        _ => return SYNTAX,
    };
    Value::Array(entries.iter().take(count).cloned().map(slow_entry).collect())
}

fn slow_entry((id, entry): (u64, Entry)) -> Value {
    Value::Array(vec![
        Value::Integer(id.cast_signed()),
        Value::Integer(entry.unix_seconds.cast_signed()),
        Value::Integer(entry.duration.as_micros().try_into().unwrap_or(i64::MAX)),
        Value::Array(entry.words.into_iter().map(Value::Bulk).collect()),
        Value::bulk(entry.peer.to_string()),
        Value::bulk(entry.client_name),
    ])
}

/// `FLIN.HOTKEYS [count]`
pub(super) fn hot_keys(options: &RespOptions, arguments: &[Bytes]) -> Result<Value, Value> {
    let count = match arguments {
        [] => COUNT_DEFAULT,
        [count] => named_natural("count", "keys", count)? as usize,
        _ => return Err(SYNTAX),
    };
    let keys = options.stats.hot_keys.hottest(options.clock.monotonic_ms());
    let rows = keys.into_iter().take(count).map(|((database, key), requests)| {
        Value::Map(vec![
            (Value::text("key"), Value::bulk(key)),
            (Value::text("db"), Value::Integer(database.into())),
            (Value::text("requests"), Value::Integer(requests.cast_signed())),
        ])
    });
    Ok(Value::Array(rows.collect()))
}
