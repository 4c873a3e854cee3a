//! Arguments and operations that the commands on streams share.

use bytes::Bytes;
use flin_data::operation::{EntryId, Read, StreamRead, StreamWrite, Write};
use flin_resp::Value;

use super::Plan;
use super::arguments::integer;
use crate::errors;
use crate::operation::Operation;
use crate::reply::Format;

pub(super) fn read_stream(key: &Bytes, read: StreamRead, format: Format) -> Plan {
    Plan::One(Operation::Read(Read::Stream { key: key.clone(), read }), format)
}

pub(super) fn write_stream(key: &Bytes, write: StreamWrite, format: Format) -> Plan {
    Plan::One(Operation::Write(Write::Stream { key: key.clone(), write }), format)
}

/// The id of an entry; `sequence` completes one that is only a time.
pub(super) fn id(argument: &Bytes, sequence: u64) -> Result<EntryId, Value> {
    EntryId::parse(argument, sequence).map_err(|refusal| Value::error(refusal.error_for("")))
}

pub(super) fn ids(arguments: &[Bytes]) -> Result<Vec<EntryId>, Value> {
    arguments.iter().map(|argument| id(argument, 0)).collect()
}

/// The first entry of a range: `-`, an id, or `(` and one that is not in it.
pub(super) fn start(argument: &Bytes) -> Result<EntryId, Value> {
    let refused = || errors::constant("ERR invalid start ID for the interval");
    match bound(argument, 0)? {
        (id, true) => id.next().ok_or_else(refused),
        (id, false) => Ok(id),
    }
}

/// The last entry of a range: `+`, an id, or `(` and one that is not in it.
pub(super) fn end(argument: &Bytes) -> Result<EntryId, Value> {
    let refused = || errors::constant("ERR invalid end ID for the interval");
    match bound(argument, u64::MAX)? {
        (id, true) => id.previous().ok_or_else(refused),
        (id, false) => Ok(id),
    }
}

fn bound(argument: &Bytes, sequence: u64) -> Result<(EntryId, bool), Value> {
    Ok(match &argument[..] {
        b"-" => (EntryId::default(), false),
        b"+" => (EntryId::MAX, false),
        [b'(', _, ..] => (id(&argument.slice(1..), sequence)?, true),
        _ => (id(argument, sequence)?, false),
    })
}

/// A number of entries; a negative one counts as 0.
pub(super) fn count(argument: &Bytes) -> Result<u32, Value> {
    let count = integer(argument)?.max(0);
    Ok(u32::try_from(count).unwrap_or(u32::MAX))
}
