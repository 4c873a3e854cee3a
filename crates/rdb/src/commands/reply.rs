//! Helpers that destructure replies, whether they use RESP2 or RESP3 types.

use bytes::Bytes;
use flin_resp::Value;

/// Returns the items of an array. A map is flattened into alternating names and values.
pub fn items(reply: Value) -> Option<Vec<Value>> {
    match reply {
        Value::Array(items) | Value::Set(items) => Some(items),
        Value::Map(pairs) | Value::Pairs(pairs) => {
            Some(pairs.into_iter().flat_map(<[Value; 2]>::from).collect())
        }
        _ => None,
    }
}

/// Returns the items of an array that has exactly `N` items.
pub fn tuple<const N: usize>(reply: Value) -> Option<[Value; N]> {
    items(reply)?.try_into().ok()
}

/// Converts each item of an array with `item`. Returns `None` if any conversion fails.
pub fn list<T>(reply: Value, item: impl FnMut(Value) -> Option<T>) -> Option<Vec<T>> {
    items(reply)?.into_iter().map(item).collect()
}

/// Returns the contents of a string reply.
pub fn string(reply: Value) -> Option<Bytes> {
    match reply {
        Value::Bulk(string) | Value::Verbatim(string) => Some(string),
        Value::Simple(text) => Some(text.into_owned().into()),
        _ => None,
    }
}

/// Returns the value of a non-negative integer reply.
pub fn unsigned(reply: Value) -> Option<u64> {
    if let Value::Integer(number) = reply { number.try_into().ok() } else { None }
}

/// Looks up the value for `name` in the flattened [`items`] of a map.
pub fn field(map: &[Value], name: &'static str) -> Option<Value> {
    let found = map.as_chunks().0.iter().find(|[found, _]| *found == Value::text(name));
    found.map(|[_, value]| value.clone())
}

/// Returns the next cursor and the strings from a reply to `SCAN` or a related command.
pub fn scan_page(reply: Value) -> Option<(Bytes, Vec<Bytes>)> {
    let [cursor, strings] = tuple(reply)?;
    Some((string(cursor)?, list(strings, string)?))
}
