//! Shared building blocks for commands that operate on keys of any type.

use bytes::Bytes;
use flin_data::operation::{Condition, Expiry, Kind, Read, Reply, Write};

use crate::{Result, Tx};

pub(super) fn kind_of(tx: &mut Tx, key: &Bytes) -> Result<Option<Kind>> {
    let reply = tx.read(Read::Type { key: key.clone() })?;
    Ok(if let Reply::Type(kind) = reply { kind } else { None })
}

pub(super) fn get_string(tx: &mut Tx, key: &Bytes) -> Result<Option<Bytes>> {
    let reply = tx.read(Read::Get { key: key.clone() })?;
    Ok(if let Reply::Bytes(value) = reply { Some(value) } else { None })
}

pub(super) fn set_string(key: Bytes, value: Bytes, expiry: Expiry) -> Write {
    Write::Set { key, value, expiry, condition: Condition::Always, return_old: false }
}

/// Executes the command `name` on `key`, which must not have a database prefix. An error reply
/// stops the calling handler.
pub(super) fn call(
    tx: &mut Tx,
    name: &'static str,
    key: &Bytes,
    arguments: impl IntoIterator<Item = Bytes>,
) -> Result {
    let request: Vec<Bytes> = [name.into(), key.clone()].into_iter().chain(arguments).collect();
    let reply = tx.call_by_name(&request)?;
    if reply.is_error() { Err(reply.into()) } else { Ok(reply) }
}

/// Runs `steps`. If they produce any keyspace events, these are replaced with `events`.
pub(super) fn rename_events<T>(
    tx: &mut Tx,
    events: &[(&Bytes, &'static str)],
    steps: impl FnOnce(&mut Tx) -> Result<T>,
) -> Result<T> {
    let earlier = tx.transaction()?.event_log.events.len();
    let outer = std::mem::replace(&mut tx.renames_events, true);
    let result = steps(tx);
    tx.renames_events = outer;

    let log = &mut tx.transaction()?.event_log;
    if result.is_ok() && log.events.len() > earlier {
        log.events.truncate(earlier);
        events.iter().for_each(|(key, name)| log.record(key, name));
    }
    result
}
