//! How the reply to an operation is written in RESP.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, REPLY_BYTES_MAX, Refusal, Reply};
use flin_resp::Value;

/// As it is.
pub(crate) fn plain(reply: Reply) -> Value {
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

/// 1 if it was done, else 0.
pub(crate) fn one_or_zero(reply: Reply) -> Value {
    Value::Integer(i64::from(reply == Reply::Ok))
}

/// OK if it was done, else null, whatever value prevented it.
pub(crate) fn ok_or_null(reply: Reply) -> Value {
    if reply == Reply::Ok { Value::OK } else { Value::Null }
}

/// The first of several; null if there is none.
pub(crate) fn first(reply: Reply) -> Value {
    let Reply::Array(replies) = reply else { return plain(reply) };
    replies.into_iter().next().map_or(Value::Null, plain)
}

/// An array; a null array if there is no key.
pub(crate) fn array_or_null_array(reply: Reply) -> Value {
    if reply == Reply::Nil { Value::NullArray } else { plain(reply) }
}

/// An array in which a missing array at the end of any level is a null array, as in entries that
/// were deleted.
pub(crate) fn entries(reply: Reply) -> Value {
    let Reply::Array(mut replies) = reply else { return plain(reply) };
    let last = replies.pop().map(|last| match last {
        Reply::Nil => Value::NullArray,
        last => entries(last),
    });
    Value::Array(replies.into_iter().map(entries).chain(last).collect())
}

/// Elements without an order.
pub(crate) fn set(reply: Reply) -> Value {
    let Reply::Array(replies) = reply else { return plain(reply) };
    Value::Set(values(replies))
}

/// Names and values in turn, as a map.
pub(crate) fn map(reply: Reply) -> Value {
    let Reply::Array(replies) = reply else { return plain(reply) };
    Value::Map(in_pairs(values(replies)))
}

/// Names and values in turn, as pairs in their order.
pub(crate) fn pairs(reply: Reply) -> Value {
    let Reply::Array(replies) = reply else { return plain(reply) };
    Value::Pairs(in_pairs(values(replies)))
}

/// The values of fields with these `names`.
pub(crate) fn fields(reply: Reply, names: &[&'static str]) -> Value {
    let Reply::Array(replies) = reply else { return plain(reply) };
    Value::map(names.iter().copied().zip(values(replies)))
}

/// Rows, each with the values of fields with these `names`.
pub(crate) fn table(reply: Reply, names: &[&'static str]) -> Value {
    let Reply::Array(rows) = reply else { return plain(reply) };
    Value::Array(rows.into_iter().map(|row| fields(row, names)).collect())
}

/// A cursor and the elements that it has passed.
pub(crate) fn page(reply: Reply) -> Value {
    let Reply::Keys(page) = reply else { return plain(reply) };
    scan_page(page.next.unwrap_or(0), page.keys)
}

/// The reply of SCAN and its kin.
pub(crate) fn scan_page(cursor: u64, elements: Vec<Bytes>) -> Value {
    Value::Array(vec![Value::bulk(cursor.to_string()), bulks(elements)])
}

/// An array of bulk strings.
pub(crate) fn bulks(strings: Vec<Bytes>) -> Value {
    Value::Array(strings.into_iter().map(Value::Bulk).collect())
}

/// A stored `key` as the client has named it.
pub(crate) fn key_name(key: &Bytes) -> Value {
    Value::Bulk(Database::split(key).1)
}

/// Refuses a reply, or a result on the way to one, that has grown to so many `bytes`.
pub(crate) fn check_size(bytes: usize) -> Result<(), Refusal> {
    if bytes > REPLY_BYTES_MAX { Err(Refusal::ReplyTooLarge) } else { Ok(()) }
}

fn values(replies: Vec<Reply>) -> Vec<Value> {
    replies.into_iter().map(plain).collect()
}

fn in_pairs(values: Vec<Value>) -> Vec<(Value, Value)> {
    let mut values = values.into_iter();
    std::iter::from_fn(|| Some((values.next()?, values.next()?))).collect()
}

/// The reply of `TIME`.
pub fn time(now: flin_storage::ids::Timestamp) -> Value {
    let seconds = now.0 / 1_000;
    let microseconds = now.0 % 1_000 * 1_000;
    Value::Array(vec![Value::bulk(seconds.to_string()), Value::bulk(microseconds.to_string())])
}
