//! Applies writes that compute a string's new value from its old content.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use crate::apply::buffered_key::KeyEntry;
use crate::apply::context::{ApplyContext, WriteResult};
use crate::apply::expiry::resolve_expiry;
use crate::keys::{Kind, Layout, Record};
use crate::limits::{COMMAND_BYTES_MAX, VALUE_BYTES_MAX};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::bitmap::{BitField, BitFieldAction};
use crate::string::chunks::{CHUNK_BYTES, StringValue, change_in_place, length_of, whole_value};
use crate::string::content::StringWrite;
use crate::string::float::LongDouble;
use crate::string::hyperloglog::HyperLogLog;
use crate::string::operation::Expiry;
use flin_storage::engine;
use flin_storage::ids::Timestamp;

type Actions<'a> = &'a [(BitField, BitFieldAction)];

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    write: StringWrite,
) -> WriteResult {
    let old = match &write {
        StringWrite::BitFields(actions) => match change_fields_in_place(context, key, actions)? {
            Some(reply) => return Ok(reply),
            None => None,
        },
        _ => whole_value(context, key)?,
    };

    let now = context.now();
    let mut entry = context.entry(key)?;
    let result = match write {
        StringWrite::SetIfEqual { expected, value, expiry } => {
            set_if_equal(&mut entry, old, &expected, value, expiry, now)
        }
        StringWrite::IncrementFloat { by } => increment_float(&mut entry, old, &by),
        StringWrite::BitFields(actions) => change_fields(&mut entry, &actions),
        StringWrite::AddToHyperLogLog { hashes } => add_hashes(&mut entry, old, &hashes),
    };

    let bytes = entry.record().map_or(0, |record| record.value.len());
    context.count_replaced_value(key, bytes);
    result
}

fn set_if_equal(
    entry: &mut KeyEntry<'_>,
    old: Option<Bytes>,
    expected: &Bytes,
    new: Bytes,
    expiry: Expiry,
    now: Timestamp,
) -> WriteResult {
    let expires = resolve_expiry(expiry, entry.record().and_then(|record| record.expires), now)?;
    if old.as_ref() != Some(expected) {
        return Ok(Reply::Array(vec![Reply::Nil, Reply::from_value(old)]));
    }
    entry.set_unless_expired(Record::string(expires, new), now);
    Ok(Reply::Array(vec![Reply::Ok, Reply::from_value(old)]))
}

fn increment_float(entry: &mut KeyEntry<'_>, old: Option<Bytes>, by: &[u8]) -> WriteResult {
    let old = LongDouble::parse(old.as_deref().unwrap_or(b"0")).ok_or(Refusal::NotAFloat)?;
    let sum = old.plus(by)?;
    entry.set_string(sum.clone());
    Ok(Reply::Bytes(sum))
}

/// Returns the byte range of each field that is written.
fn written_ranges(actions: Actions<'_>) -> impl Iterator<Item = Range<usize>> {
    let writes = actions.iter().filter(|(_, action)| *action != BitFieldAction::Get);
    writes.map(|(field, _)| field.bytes())
}

/// Returns the reply to `actions` if they would neither change nor extend the string that `record`
/// describes. Otherwise returns `None`.
pub(crate) fn reply_if_unchanged(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    record: Record,
    actions: Actions<'_>,
) -> engine::Result<Option<Reply>> {
    let length = length_of(&record)?;
    if written_ranges(actions).any(|bytes| bytes.end > length) {
        return Ok(None);
    }

    let chunks = match record.layout {
        Layout::Plain => None,
        Layout::Blocks | Layout::Pointer => context.collection(key, Kind::String)?,
    };
    let bitmap = match &chunks {
        None => StringValue::Whole(record.value),
        Some(chunks) => StringValue::Chunked { chunks, length },
    };

    let mut replies = Vec::new();
    for (field, action) in actions {
        let old = bitmap.slice(field.bytes())?;
        let mut new = old.to_vec();
        let result = field.relative_to_own_bytes().apply(*action, &mut new);
        if new != old {
            return Ok(None);
        }
        replies.push(result.map_or(Reply::Nil, Reply::Int));
    }
    Ok(Some(Reply::Array(replies)))
}

/// Applies `actions` to a chunked bitmap. Returns `None` if the bitmap should remain inline in its
/// record.
fn change_fields_in_place(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    actions: Actions<'_>,
) -> engine::Result<Option<Reply>> {
    let chunks: BTreeSet<_> =
        written_ranges(actions).map(|bytes| bytes.start / CHUNK_BYTES).collect();
    if chunks.len() * CHUNK_BYTES > COMMAND_BYTES_MAX / 2 && context.buffer.ledger.is_enabled() {
        return Ok(Some(Refusal::BatchTooLarge.into()));
    }

    let length = written_ranges(actions).map(|bytes| bytes.end).max().unwrap_or(0);
    change_in_place(context, key, length, |bitmap| {
        let replies = actions.iter().map(|(field, action)| {
            let old = bitmap.value().slice(field.bytes())?;
            let mut new = old.to_vec();
            let result = field.relative_to_own_bytes().apply(*action, &mut new);
            if new != old {
                bitmap.write(field.bytes().start, &new)?;
            }
            Ok(result.map_or(Reply::Nil, Reply::Int))
        });
        replies.collect::<engine::Result<_>>().map(Reply::Array)
    })
}

fn change_fields(entry: &mut KeyEntry<'_>, actions: Actions<'_>) -> WriteResult {
    let length = written_ranges(actions).map(|bytes| bytes.end).max().unwrap_or(0);
    if length > VALUE_BYTES_MAX {
        return Err(Refusal::ValueTooLong.into());
    }

    // Take the value out of its record, so that only the first write in a run has to copy it.
    let mut bitmap = Vec::from(entry.set_string(Bytes::new()));
    bitmap.resize(length.max(bitmap.len()), 0);
    let results = actions.iter().map(|(field, action)| field.apply(*action, &mut bitmap));
    let replies = results.map(|result| result.map_or(Reply::Nil, Reply::Int)).collect();
    entry.set_string(bitmap.into());
    Ok(Reply::Array(replies))
}

fn add_hashes(entry: &mut KeyEntry<'_>, old: Option<Bytes>, hashes: &[u64]) -> WriteResult {
    let old = old.as_deref().map(HyperLogLog::decode).transpose()?;
    let mut is_changed = old.is_none();
    let mut sketch = old.unwrap_or_default();
    hashes.iter().for_each(|hash| is_changed |= sketch.add(*hash));
    if is_changed {
        entry.set_string(sketch.encode());
    }
    Ok(Reply::Int(is_changed.into()))
}
