//! Writes of streams.

use std::num::NonZeroU32;

use bytes::Bytes;
use flin_batch::Batch;

use super::{
    ConsumerGroupWrite, EntryId, ID_BYTES, NewEntryId, Trim, put_ids, put_optional_number, take_ids,
};
use crate::codec::{Decoder, Malformed, put_byte_strings, put_bytes, put_optional, put_varint};
use crate::refusal::{Refusal, check_key, check_name, check_value};

/// The names of a stream's limits: the number of entries, their age in milliseconds, their size in bytes, and 1 if only the last entry
/// of each key is kept. 0 is no limit. When entries are added, the oldest ones beyond a limit are removed; it is not exact.
pub const STREAM_LIMITS: [&str; 4] = ["max-length", "retention-ms", "max-bytes", "compact"];

/// An idempotent producer: an append that it repeats is done once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// Its name.
    pub name: Bytes,
    /// The sequence number of the append: greater than all before, or the same if the append is repeated.
    pub sequence: u64,
}

/// A write of a stream, which is created with its first entry and stays when its last one is removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamWrite {
    /// Adds an entry. Returns `Bytes`, its id; `Nil` if there is no stream and none is to be created.
    Add {
        /// Its id.
        id: NewEntryId,
        /// Fields and values in turn.
        fields: Vec<Bytes>,
        /// Trims the stream afterwards.
        trim: Option<Trim>,
        /// Only if the stream exists.
        if_present: bool,
    },
    /// Adds entries. Returns an `Array` of `Bytes`, their ids; `Nil` if the producer repeats its last append, which adds nothing.
    Append {
        /// The key of each, which may be empty, and its fields and values in turn.
        entries: Vec<(Bytes, Vec<Bytes>)>,
        /// The producer, if it may repeat the append.
        producer: Option<Producer>,
        /// Only if the stream exists.
        if_present: bool,
    },
    /// Adds the entries of a batch, which stay compressed. Returns an `Array` of `Bytes`, the first and the last id; the ids between them
    /// are consecutive. `Nil` as for [`StreamWrite::Append`].
    AppendBatch {
        /// The entries.
        batch: Batch,
        /// The producer, if it may repeat the append.
        producer: Option<Producer>,
        /// Only if the stream exists.
        if_present: bool,
    },
    /// Sets the given limits, and creates the stream if there is none. Returns `Ok`.
    Limit([Option<u64>; STREAM_LIMITS.len()]),
    /// Removes the oldest entries. Returns `Int`: how many.
    Trim(Trim),
    /// Removes entries. Returns `Int`: how many existed.
    Delete {
        /// Their ids.
        ids: Vec<EntryId>,
    },
    /// Sets the id after which new entries follow. Returns `Ok`.
    SetLastId {
        /// The id, which no entry may exceed.
        id: EntryId,
        /// The number of entries that were ever added; `None` keeps it.
        added: Option<u64>,
        /// The greatest id that was deleted; 0-0 keeps it.
        deleted: EntryId,
    },
    /// A write of a consumer group.
    Group {
        /// Its name.
        name: Bytes,
        /// The write, which defines the reply.
        write: ConsumerGroupWrite,
    },
}

impl StreamWrite {
    pub(crate) fn grows(&self) -> bool {
        match self {
            StreamWrite::Add { .. }
            | StreamWrite::Append { .. }
            | StreamWrite::AppendBatch { .. } => true,
            StreamWrite::Group { write, .. } => matches!(write, ConsumerGroupWrite::Create { .. }),
            StreamWrite::Limit(_)
            | StreamWrite::Trim(_)
            | StreamWrite::Delete { .. }
            | StreamWrite::SetLastId { .. } => false,
        }
    }

    /// Whether waiting clients may find something now.
    pub(crate) fn fills(&self) -> bool {
        match self {
            StreamWrite::Add { .. }
            | StreamWrite::Append { .. }
            | StreamWrite::AppendBatch { .. } => true,
            StreamWrite::Group { write, .. } => {
                matches!(write, ConsumerGroupWrite::Set { .. } | ConsumerGroupWrite::Delete)
            }
            StreamWrite::Limit(_)
            | StreamWrite::Trim(_)
            | StreamWrite::Delete { .. }
            | StreamWrite::SetLastId { .. } => false,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            StreamWrite::Add { fields, .. } => fields.iter().try_for_each(check_value),
            StreamWrite::Append { entries, producer, .. } => {
                check_producer(producer.as_ref())?;
                entries.iter().try_for_each(|(key, fields)| {
                    check_key(key)?;
                    fields.iter().try_for_each(check_value)
                })
            }
            StreamWrite::AppendBatch { batch, producer, .. } => {
                check_producer(producer.as_ref()).and_then(|()| check_value(batch.frame()))
            }
            StreamWrite::Limit(_)
            | StreamWrite::Trim(_)
            | StreamWrite::Delete { .. }
            | StreamWrite::SetLastId { .. } => Ok(()),
            StreamWrite::Group { name, write } => {
                write.consumer().into_iter().chain([name]).try_for_each(check_key)
            }
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            StreamWrite::Add { id, fields, trim, if_present } => {
                out.push(1);
                id.put(out);
                put_byte_strings(out, fields);
                out.push(u8::from(trim.is_some()));
                trim.iter().for_each(|trim| trim.put(out));
                out.push(u8::from(*if_present));
            }
            StreamWrite::Trim(trim) => {
                out.push(2);
                trim.put(out);
            }
            StreamWrite::Delete { ids } => {
                out.push(3);
                put_ids(out, ids);
            }
            StreamWrite::Group { name, write } => {
                out.push(4);
                put_bytes(out, name);
                write.put(out);
            }
            StreamWrite::Append { entries, producer, if_present } => {
                out.push(5);
                put_varint(out, entries.len() as u64);
                for (key, fields) in entries {
                    put_bytes(out, key);
                    put_byte_strings(out, fields);
                }
                put_producer(out, producer.as_ref());
                out.push(u8::from(*if_present));
            }
            StreamWrite::AppendBatch { batch, producer, if_present } => {
                out.push(7);
                put_varint(out, u64::from(batch.count().get()));
                put_bytes(out, batch.frame());
                put_producer(out, producer.as_ref());
                out.push(u8::from(*if_present));
            }
            StreamWrite::SetLastId { id, added, deleted } => {
                out.push(8);
                id.put(out);
                put_optional_number(out, *added);
                deleted.put(out);
            }
            StreamWrite::Limit(limits) => {
                out.push(6);
                limits.iter().for_each(|limit| put_optional_number(out, *limit));
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a stream");
        Ok(match input.byte()? {
            1 => {
                let (id, fields) = (NewEntryId::take(input)?, input.byte_strings()?);
                let trim = if input.flag()? { Some(Trim::take(input)?) } else { None };
                StreamWrite::Add { id, fields, trim, if_present: input.flag()? }
            }
            2 => StreamWrite::Trim(Trim::take(input)?),
            3 => StreamWrite::Delete { ids: take_ids(input)? },
            4 => {
                StreamWrite::Group { name: input.bytes()?, write: ConsumerGroupWrite::take(input)? }
            }
            5 => {
                let entries = input.items(|input| Ok((input.bytes()?, input.byte_strings()?)))?;
                let producer = take_producer(input)?;
                StreamWrite::Append { entries, producer, if_present: input.flag()? }
            }
            6 => {
                let mut limits = [None; STREAM_LIMITS.len()];
                for limit in &mut limits {
                    *limit = if input.flag()? { Some(input.varint()?) } else { None };
                }
                StreamWrite::Limit(limits)
            }
            7 => {
                let error = input.expected("number of entries");
                let count = NonZeroU32::new(input.small()?).ok_or(error)?;
                let (batch, producer) =
                    (Batch::known(count, input.bytes()?), take_producer(input)?);
                StreamWrite::AppendBatch { batch, producer, if_present: input.flag()? }
            }
            8 => {
                let id = EntryId::take(input)?;
                let added = if input.flag()? { Some(input.varint()?) } else { None };
                StreamWrite::SetLastId { id, added, deleted: EntryId::take(input)? }
            }
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        40 + match self {
            StreamWrite::Add { fields, .. } => fields.iter().map(|field| field.len() + 4).sum(),
            StreamWrite::Append { entries, .. } => {
                let parts = entries.iter().flat_map(|(key, fields)| fields.iter().chain([key]));
                parts.map(|part| part.len() + 4).sum()
            }
            StreamWrite::AppendBatch { batch, .. } => batch.frame().len(),
            StreamWrite::Limit(_) | StreamWrite::Trim(_) => 0,
            StreamWrite::SetLastId { .. } => ID_BYTES,
            StreamWrite::Delete { ids } => ids.len() * ID_BYTES,
            StreamWrite::Group { name, write } => name.len() + write.size_hint(),
        }
    }
}

fn check_producer(producer: Option<&Producer>) -> Result<(), Refusal> {
    producer.map_or(Ok(()), |producer| check_name(&producer.name))
}

fn put_producer(out: &mut Vec<u8>, producer: Option<&Producer>) {
    put_optional(out, producer.map(|producer| &producer.name));
    producer.iter().for_each(|producer| put_varint(out, producer.sequence));
}

fn take_producer(input: &mut Decoder) -> Result<Option<Producer>, Malformed> {
    let Some(name) = input.optional()? else { return Ok(None) };
    Ok(Some(Producer { name, sequence: input.varint()? }))
}
