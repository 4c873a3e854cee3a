//! Reads small collections in one request each, using the same commands as applications, such as
//! `HGETALL`.

use bytes::Bytes;
use flin_rdb::commands::{Request, reply};
use flin_rdb::{Element, JSON_TYPE, parse_number, request};
use flin_resp::Value;

/// Returns the request that reads all of a key's elements, if its type has one.
pub(super) fn request(kind: &str, name: &Bytes) -> Option<Request> {
    match kind {
        "list" => Some(request!["LRANGE", name, "0", "-1"]),
        "set" => Some(request!["SMEMBERS", name]),
        "zset" => Some(request!["ZRANGE", name, "0", "-1", "WITHSCORES"]),
        "hash" => Some(request!["HGETALL", name]),
        JSON_TYPE => Some(request!["JSON.GET", name, "."]),
        _ => None,
    }
}

/// Parses the elements in the reply to [`request()`]. Hash fields are returned without their
/// expiry.
pub(super) fn elements(kind: &str, reply: Value) -> Option<Vec<Element>> {
    if kind == JSON_TYPE {
        return Some(vec![Element::Json(reply::string(reply)?)]);
    }

    let strings = reply::list(reply, reply::string)?;
    let pairs = strings.as_chunks().0.iter().cloned();
    let scored = |[member, score]: [Bytes; 2]| Some(Element::Scored(member, parse_number(&score)?));
    let field = |[name, value]: [Bytes; 2]| Element::Field { name, value, expiry_ms: None };
    match kind {
        "list" => Some(strings.into_iter().map(Element::Item).collect()),
        "set" => Some(strings.into_iter().map(Element::Member).collect()),
        "zset" => pairs.map(scored).collect(),
        "hash" => Some(pairs.map(field).collect()),
        _ => None,
    }
}

/// Returns the request for the expiry times of `elements`, if they are hash fields.
pub(super) fn expiry_request(key: &Bytes, elements: &[Element]) -> Option<Request> {
    let name = |element: &Element| match element {
        Element::Field { name, .. } => Some(name.clone()),
        _ => None,
    };
    let names: Vec<_> = elements.iter().map_while(name).collect();
    (!names.is_empty())
        .then(|| [request!["HPEXPIRETIME", key, "FIELDS", names.len()], names].concat())
}

/// Adds the times from the reply to [`expiry_request`] to the fields, and drops fields that no
/// longer exist.
pub(super) fn with_expiries(fields: Vec<Element>, reply: Value) -> Option<Vec<Element>> {
    // A server without this command cannot have expiring fields.
    if matches!(&reply, Value::Error(reason) if reason.starts_with("ERR")) {
        return Some(fields);
    }
    let complete = |pair| match pair {
        (Element::Field { name, value, .. }, Value::Integer(ms @ -1..)) => {
            Some(Element::Field { name, value, expiry_ms: ms.try_into().ok() })
        }
        _ => None,
    };
    let fields = fields.into_iter().zip(reply::items(reply)?).filter_map(complete);
    Some([Element::ExpiringHash].into_iter().chain(fields).collect())
}
