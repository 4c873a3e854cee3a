//! Takes replies apart, whether they have the types of RESP2 or of RESP3.

use bytes::Bytes;
use flin_resp::Value;

/// The items of an array; names and values of a map alternate.
pub fn items(reply: Value) -> Option<Vec<Value>> {
    match reply {
        Value::Array(items) | Value::Set(items) => Some(items),
        Value::Map(pairs) | Value::Pairs(pairs) => {
            Some(pairs.into_iter().flat_map(<[Value; 2]>::from).collect())
        }
        _ => None,
    }
}

/// An array of exactly `N` items.
pub fn tuple<const N: usize>(reply: Value) -> Option<[Value; N]> {
    items(reply)?.try_into().ok()
}

/// An array whose items are all accepted by `item`.
pub fn list<T>(reply: Value, item: impl FnMut(Value) -> Option<T>) -> Option<Vec<T>> {
    items(reply)?.into_iter().map(item).collect()
}

/// A string.
pub fn string(reply: Value) -> Option<Bytes> {
    match reply {
        Value::Bulk(string) | Value::Verbatim(string) => Some(string),
        Value::Simple(text) => Some(text.into_owned().into()),
        _ => None,
    }
}

/// An integer that is not negative.
pub fn unsigned(reply: Value) -> Option<u64> {
    if let Value::Integer(number) = reply { number.try_into().ok() } else { None }
}

/// The value with this name among the [`items`] of a map.
pub fn field(map: &[Value], name: &'static str) -> Option<Value> {
    let found = map.as_chunks().0.iter().find(|[found, _]| *found == Value::text(name));
    found.map(|[_, value]| value.clone())
}

/// The next cursor and the strings of a reply to `SCAN` or one of its relatives.
pub fn scan_page(reply: Value) -> Option<(Bytes, Vec<Bytes>)> {
    let [cursor, strings] = tuple(reply)?;
    Some((string(cursor)?, list(strings, string)?))
}
