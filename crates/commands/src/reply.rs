//! Converts operation replies to RESP values.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, REPLY_BYTES_MAX, Refusal, Reply};
use flin_resp::Value;

/// Converts a reply to the corresponding RESP value, without reshaping it.
pub(crate) fn to_resp(reply: Reply) -> Value {
    match reply {
        Reply::Ok => Value::OK,
        Reply::Nil => Value::Null,
        Reply::Int(number) => Value::Integer(number),
        Reply::Bytes(bytes) => Value::Bulk(bytes),
        Reply::Array(replies) => Value::Array(values(replies)),
        Reply::Type(kind) => Value::Simple(kind.map_or("none", Kind::as_str).into()),
        Reply::Keys(page) => bulks(page.keys),
        Reply::Pairs(page) => {
            let pair = |(key, value)| [Value::Bulk(key), Value::Bulk(value)];
            Value::Array(page.pairs.into_iter().flat_map(pair).collect())
        }
        Reply::Refused(refusal) => Value::error(refusal.error_for("")),
    }
}

/// Returns 1 if the operation was applied, and 0 otherwise.
pub(crate) fn one_or_zero(reply: Reply) -> Value {
    Value::Integer(i64::from(reply == Reply::Ok))
}

/// Returns `OK` if the operation was applied. Otherwise returns null, even if the reply contains
/// the value that prevented the operation.
pub(crate) fn ok_or_null(reply: Reply) -> Value {
    if reply == Reply::Ok { Value::OK } else { Value::Null }
}

/// Returns the first element of an array reply, or null if the array is empty.
pub(crate) fn first(reply: Reply) -> Value {
    let Reply::Array(replies) = reply else { return to_resp(reply) };
    replies.into_iter().next().map_or(Value::Null, to_resp)
}

/// Returns an array, or a null array if the key does not exist.
pub(crate) fn array_or_null_array(reply: Reply) -> Value {
    if reply == Reply::Nil { Value::NullArray } else { to_resp(reply) }
}

/// Converts stream entries. At every nesting level, a missing last element becomes a null array,
/// which is how deleted entries are represented.
pub(crate) fn entries(reply: Reply) -> Value {
    let Reply::Array(mut replies) = reply else { return to_resp(reply) };
    let last = replies.pop().map(|last| match last {
        Reply::Nil => Value::NullArray,
        last => entries(last),
    });
    Value::Array(replies.into_iter().map(entries).chain(last).collect())
}

/// Converts an array to an unordered set.
pub(crate) fn set(reply: Reply) -> Value {
    let Reply::Array(replies) = reply else { return to_resp(reply) };
    Value::Set(values(replies))
}

/// Converts an array of alternating names and values to a map.
pub(crate) fn map(reply: Reply) -> Value {
    let Reply::Array(replies) = reply else { return to_resp(reply) };
    Value::Map(in_pairs(values(replies)))
}

/// Converts an array of alternating names and values to an ordered list of pairs.
pub(crate) fn pairs(reply: Reply) -> Value {
    let Reply::Array(replies) = reply else { return to_resp(reply) };
    Value::Pairs(in_pairs(values(replies)))
}

/// Converts an array of values to a map with the given field `names`.
pub(crate) fn fields(reply: Reply, names: &[&'static str]) -> Value {
    let Reply::Array(replies) = reply else { return to_resp(reply) };
    Value::map(names.iter().copied().zip(values(replies)))
}

/// Converts an array of rows to an array of maps with the given field `names`.
pub(crate) fn table(reply: Reply, names: &[&'static str]) -> Value {
    let Reply::Array(rows) = reply else { return to_resp(reply) };
    Value::Array(rows.into_iter().map(|row| fields(row, names)).collect())
}

/// Converts a page of keys to the next cursor and the page's elements.
pub(crate) fn page(reply: Reply) -> Value {
    let Reply::Keys(page) = reply else { return to_resp(reply) };
    scan_page(page.next.unwrap_or(0), page.keys)
}

/// Builds the reply for `SCAN` and related commands.
pub(crate) fn scan_page(cursor: u64, elements: Vec<Bytes>) -> Value {
    Value::Array(vec![Value::bulk(cursor.to_string()), bulks(elements)])
}

/// Builds an array of bulk strings.
pub(crate) fn bulks(strings: Vec<Bytes>) -> Value {
    Value::Array(strings.into_iter().map(Value::Bulk).collect())
}

/// Returns the name by which the client knows the stored `key`, without the database prefix.
pub(crate) fn key_name(key: &Bytes) -> Value {
    Value::Bulk(Database::split(key).1)
}

/// Rejects a reply or an intermediate result if its size in `bytes` exceeds the reply limit.
pub(crate) fn check_size(bytes: usize) -> Result<(), Refusal> {
    if bytes > REPLY_BYTES_MAX { Err(Refusal::ReplyTooLarge) } else { Ok(()) }
}

fn values(replies: Vec<Reply>) -> Vec<Value> {
    replies.into_iter().map(to_resp).collect()
}

fn in_pairs(values: Vec<Value>) -> Vec<(Value, Value)> {
    let mut values = values.into_iter();
    std::iter::from_fn(|| Some((values.next()?, values.next()?))).collect()
}

/// Builds the reply to `TIME` from the microseconds since the Unix epoch.
pub fn time(now_us: u64) -> Value {
    let seconds = now_us / 1_000_000;
    let microseconds = now_us % 1_000_000;
    Value::Array(vec![Value::bulk(seconds.to_string()), Value::bulk(microseconds.to_string())])
}
