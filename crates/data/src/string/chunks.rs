//! Stores long strings as chunks that can be modified in place. This requires format 3 or later.
//!
//! The record's metadata is the string's length (8 bytes, big endian), and each element is keyed by
//! its chunk number (4 bytes, big endian). A chunk may be short or missing, in which case the
//! missing bytes are zeros. A bitmap therefore only uses space where bits have been set.
//!
//! A string that is set as a whole is stored as a single row, because most strings are only read
//! and replaced. It is split into chunks the first time it is modified in place, or when its expiry
//! is changed and it is very long.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::ApplyContext;
use crate::collection::Elements;
use crate::keys::{Extent, Kind, Layout, Record};
use flin_storage::engine::{EngineError, Result};
use flin_storage::ids::Timestamp;

pub(super) const CHUNK_BYTES: usize = 4_096;
/// The maximum length of a string that is never split into chunks. It is large enough for a
/// HyperLogLog.
const INLINE_BYTES_MAX: usize = 4 * CHUNK_BYTES;

/// The minimum length of a string that is split so that its expiry can be changed cheaply.
const SLIDING_BYTES_MIN: usize = 1 << 20;

/// A callback that receives the offset and bytes of each part of a string, until it breaks.
pub(super) type VisitPart<'a> = &'a mut dyn FnMut(usize, &[u8]) -> ControlFlow<()>;

/// A read-only view of a string in either layout.
pub(crate) enum StringValue<'a> {
    Whole(Bytes),
    Chunked { chunks: &'a dyn Elements, length: usize },
}

/// Returns the length of the string that this record describes.
pub(crate) fn length_of(record: &Record) -> Result<usize> {
    match record.layout {
        Layout::Plain => Ok(record.value.len()),
        Layout::Pointer => Err(EngineError::new("read a string", "the record is only a pointer")),
        Layout::Blocks => match record.value.last_chunk() {
            Some(length) => Ok(u64::from_be_bytes(*length) as usize),
            None => Err(EngineError::new("read a string", "the record is truncated")),
        },
    }
}

impl StringValue<'_> {
    pub fn length(&self) -> usize {
        match self {
            StringValue::Whole(value) => value.len(),
            StringValue::Chunked { length, .. } => *length,
        }
    }

    /// Returns the bytes in `range`, truncated at the end of the string.
    pub fn slice(&self, range: Range<usize>) -> Result<Bytes> {
        let range = range.start.min(self.length())..range.end.min(self.length());
        if let StringValue::Whole(value) = self {
            return Ok(value.slice(range));
        }
        let mut bytes = vec![0; range.len()];
        self.visit(range.clone(), &mut |offset, part| {
            bytes[offset - range.start..][..part.len()].copy_from_slice(part);
            ControlFlow::Continue(())
        })?;
        Ok(bytes.into())
    }

    /// Visits the stored parts of `range` in ascending order. The gaps between parts consist of
    /// zeros.
    pub(super) fn visit(&self, range: Range<usize>, visit: VisitPart<'_>) -> Result<()> {
        let mut visit = |offset: usize, stored: &[u8]| {
            let start = range.start.max(offset);
            let end = range.end.min(offset + stored.len());
            if start < end {
                visit(start, &stored[start - offset..end - offset])
            } else {
                ControlFlow::Continue(())
            }
        };

        let numbers = range.start / CHUNK_BYTES..range.end.div_ceil(CHUNK_BYTES);
        match self {
            _ if range.is_empty() => {}
            StringValue::Whole(value) => _ = visit(0, value),
            StringValue::Chunked { chunks, .. } if numbers.len() == 1 => {
                let chunk = chunks.get(&element(numbers.start))?.unwrap_or_default();
                _ = visit(numbers.start * CHUNK_BYTES, &chunk);
            }
            StringValue::Chunked { chunks, .. } => {
                let from = element(numbers.start);
                let to = element(numbers.end);
                chunks.visit_range(&from, Some(&to), &mut |element, chunk| {
                    let number =
                        element.iter().fold(0, |high, byte| high << 8 | usize::from(*byte));
                    visit(number * CHUNK_BYTES, chunk)
                })?;
            }
        }
        Ok(())
    }
}

/// A chunked string that is being modified.
pub(super) struct ChunkedString<'o> {
    chunks: Collection<'o>,
    length: usize,
    written_bytes: usize,
}

impl ChunkedString<'_> {
    pub fn value(&self) -> StringValue<'_> {
        StringValue::Chunked { chunks: &self.chunks, length: self.length }
    }

    /// Overwrites part of the string. The part must not extend past the string's length.
    pub fn write(&mut self, mut offset: usize, mut rest: &[u8]) -> Result<()> {
        while !rest.is_empty() {
            let element = element(offset / CHUNK_BYTES);
            let start = offset % CHUNK_BYTES;
            let (part, after) = rest.split_at(rest.len().min(CHUNK_BYTES - start));

            let old = self.chunks.get(&element)?;
            let mut chunk = old.as_deref().unwrap_or_default().to_vec();
            chunk.resize(chunk.len().max(start + part.len()), 0);
            chunk[start..][..part.len()].copy_from_slice(part);

            self.written_bytes += chunk.len();
            match old {
                Some(old) => self.chunks.replace(element, old.len(), chunk.into()),
                None => self.chunks.insert_new(element, chunk.into()),
            }
            offset += part.len();
            rest = after;
        }
        Ok(())
    }
}

/// Pads the string at `key` to at least `length` bytes, and runs `change` on its chunks. Does
/// nothing and returns `None` if the string should remain inline in its record.
pub(super) fn change_in_place<T>(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    length: usize,
    change: impl FnOnce(&mut ChunkedString<'_>) -> Result<T>,
) -> Result<Option<T>> {
    let mut entry = context.entry(key)?;
    let old = entry.record().cloned().unwrap_or_else(|| Record::string(None, Bytes::new()));
    let length = length.max(length_of(&old)?);
    if old.layout == Layout::Plain {
        if length <= INLINE_BYTES_MAX || entry.next_version().is_none() {
            return Ok(None);
        }
        let value = Extent::default().encode(&[]);
        entry.set(Record { layout: Layout::Blocks, value, ..old.without_value() });
    }

    let chunks = context.collection(key, Kind::String)?.expect("the caller has checked the type");
    let mut string = ChunkedString { chunks, length, written_bytes: 0 };
    if old.layout == Layout::Plain {
        string.write(0, &old.value)?;
    }
    let result = change(&mut string)?;

    let ChunkedString { mut chunks, written_bytes, .. } = string;
    let stored_bytes = chunks.extent.bytes as usize;
    chunks.set_blocks((length as u64).to_be_bytes().to_vec());
    chunks.finish();
    context.count_replaced_part(key, written_bytes, stored_bytes);
    Ok(Some(result))
}

/// Returns whether the string in `record` should be [split] before its expiry becomes `expires`. An
/// expiry that is changed once is likely to be changed on every read, and each change would rewrite
/// a long value.
pub(crate) fn is_worth_splitting(record: &Record, expires: Timestamp, now: Timestamp) -> bool {
    let is_long = (record.kind, record.layout) == (Kind::String, Layout::Plain)
        && record.value.len() >= SLIDING_BYTES_MIN;
    let slides = expires > now && record.expires.is_some_and(|old| old != expires);
    is_long && slides
}

/// Splits the long string at `key` into chunks, and returns its new record.
pub(crate) fn split(context: &mut ApplyContext<'_>, key: &Bytes) -> Result<Record> {
    change_in_place(context, key, 0, |_| Ok(()))?;
    Ok(context.entry(key)?.record().cloned().expect("splitting a string does not remove it"))
}

/// Returns the entire string at `key`. The key must not hold another data type.
pub(super) fn whole_value(context: &mut ApplyContext<'_>, key: &Bytes) -> Result<Option<Bytes>> {
    let length = match context.entry(key)?.record() {
        Some(record) if record.layout == Layout::Blocks => length_of(record)?,
        record => return Ok(record.map(|record| record.value.clone())),
    };
    let Some(chunks) = context.collection(key, Kind::String)? else { return Ok(None) };
    StringValue::Chunked { chunks: &chunks, length }.slice(0..length).map(Some)
}

fn element(number: usize) -> Bytes {
    Bytes::copy_from_slice(&(number as u32).to_be_bytes())
}
