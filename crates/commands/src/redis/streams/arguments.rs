//! Argument parsers and operations that the stream commands share.

use bytes::Bytes;
use flin_data::operation::{
    ConsumerGroupWrite, EntryId, Read, Reply, StartPosition, StreamRead, StreamWrite, Write,
};
use flin_resp::Value;

use crate::arguments::integer;
use crate::errors::{refused, static_error};
use crate::{Result, Tx};

impl Tx<'_, '_> {
    pub(super) fn read_stream(&mut self, key: &Bytes, read: StreamRead) -> Result<Reply> {
        self.read(Read::Stream { key: key.clone(), read })
    }

    pub(super) fn write_stream(&mut self, key: &Bytes, write: StreamWrite) -> Result<Reply> {
        self.write(Write::Stream { key: key.clone(), write })
    }

    pub(super) fn write_group(
        &mut self,
        key: &Bytes,
        group: &Bytes,
        write: ConsumerGroupWrite,
    ) -> Result<Reply> {
        self.write_stream(key, StreamWrite::Group { name: group.clone(), write })
    }
}

/// Parses an entry id. If the id is only a timestamp, its sequence number is 0.
pub(crate) fn id(argument: &[u8]) -> Result<EntryId, Value> {
    parse_id_with_default_sequence(argument, 0)
}

pub(super) fn ids(arguments: &[Bytes]) -> Result<Vec<EntryId>, Value> {
    arguments.iter().map(|argument| id(argument)).collect()
}

/// Parses `id|$`.
pub(crate) fn position(argument: &[u8]) -> Result<StartPosition, Value> {
    if argument == b"$" { Ok(StartPosition::Now) } else { id(argument).map(StartPosition::After) }
}

/// Parses the start of a range, which is `-`, an id, or `(` followed by an exclusive id.
pub(super) fn start(argument: &[u8]) -> Result<EntryId, Value> {
    match bound(argument, 0)? {
        (id, true) => id.next().ok_or(static_error("ERR invalid start ID for the interval")),
        (id, false) => Ok(id),
    }
}

/// Parses the end of a range, which is `+`, an id, or `(` followed by an exclusive id.
pub(super) fn end(argument: &[u8]) -> Result<EntryId, Value> {
    match bound(argument, u64::MAX)? {
        (id, true) => id.previous().ok_or(static_error("ERR invalid end ID for the interval")),
        (id, false) => Ok(id),
    }
}

/// Parses a range bound. Returns the id, and whether the bound is exclusive.
fn bound(argument: &[u8], sequence: u64) -> Result<(EntryId, bool), Value> {
    Ok(match argument {
        b"-" => (EntryId::default(), false),
        b"+" => (EntryId::MAX, false),
        [b'(', excluded @ ..] => (parse_id_with_default_sequence(excluded, sequence)?, true),
        _ => (parse_id_with_default_sequence(argument, sequence)?, false),
    })
}

/// Parses an entry id, using `sequence` as the sequence number if the id is only a timestamp.
fn parse_id_with_default_sequence(argument: &[u8], sequence: u64) -> Result<EntryId, Value> {
    EntryId::parse(argument, sequence).map_err(refused)
}

/// Parses a number of entries. A negative number is treated as 0.
pub(super) fn count(argument: &Bytes) -> Result<u32, Value> {
    let count = integer(argument)?.max(0);
    Ok(u32::try_from(count).unwrap_or(u32::MAX))
}
