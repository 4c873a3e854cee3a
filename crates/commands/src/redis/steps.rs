//! The steps of commands that work on keys of any type.

use bytes::Bytes;
use flin_data::operation::{Kind, Read, Reply};
use flin_resp::{Value, commands};

use crate::transaction::atomic::{Atomic, Stop};

pub(super) fn kind_of(atomic: &mut Atomic<'_, '_>, key: &Bytes) -> Result<Option<Kind>, Stop> {
    let reply = atomic.read(Read::Type { key: key.clone() })?;
    Ok(if let Reply::Type(kind) = reply { kind } else { None })
}

/// Executes the command `name` on `key`, which has no prefix; its error ends the caller.
pub(super) fn call(
    atomic: &mut Atomic<'_, '_>,
    name: &'static str,
    key: &Bytes,
    arguments: impl IntoIterator<Item = Bytes>,
) -> Result<Value, Stop> {
    let request: Vec<Bytes> = [name.into(), key.clone()].into_iter().chain(arguments).collect();
    let command = commands::find(name.as_bytes()).expect("the command is in the table");
    let reply = atomic.call(command, &request)?;
    if reply.is_error() { Err(reply.into()) } else { Ok(reply) }
}

/// All strings of a reply, in their order.
pub(super) fn strings(reply: Value) -> Vec<Bytes> {
    match reply {
        Value::Bulk(string) => vec![string],
        Value::Array(values) | Value::Set(values) => values.into_iter().flat_map(strings).collect(),
        Value::Map(pairs) => {
            pairs.into_iter().flat_map(<[Value; 2]>::from).flat_map(strings).collect()
        }
        _ => Vec::new(),
    }
}

/// Runs `steps`. If they have keyspace events, `events` take their place.
pub(super) fn rename_events<T>(
    atomic: &mut Atomic<'_, '_>,
    events: &[(&Bytes, &'static str)],
    steps: impl FnOnce(&mut Atomic<'_, '_>) -> Result<T, Stop>,
) -> Result<T, Stop> {
    let earlier = atomic.transaction.event_log.events.len();
    let outer = std::mem::replace(&mut atomic.renames_events, true);
    let result = steps(atomic);
    atomic.renames_events = outer;
    let log = &mut atomic.transaction.event_log;
    if result.is_ok() && log.events.len() > earlier {
        log.events.truncate(earlier);
        events.iter().for_each(|(key, name)| log.record(key, name));
    }
    result
}
