//! Writes that compute a string from its old content.

use bytes::Bytes;

use crate::apply::buffered_key::KeyEntry;
use crate::apply::context::ApplyContext;
use crate::apply::expiry::resolve_expiry;
use crate::keys::Record;
use crate::limits::VALUE_BYTES_MAX;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::bitmap::{BitField, BitFieldAction};
use crate::string::content::StringWrite;
use crate::string::float::LongDouble;
use crate::string::hyperloglog::HyperLogLog;
use crate::string::operation::Expiry;
use flin_storage::engine;
use flin_storage::ids::Timestamp;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    write: StringWrite,
) -> engine::Result<Reply> {
    let now = context.now();
    let mut entry = context.buffer.entry(key, now)?;
    let result = match write {
        StringWrite::SetIfEqual { expected, value, expiry } => {
            set_if_equal(&mut entry, &expected, value, expiry, now)
        }
        StringWrite::IncrementFloat { by } => increment_float(&mut entry, &by),
        StringWrite::BitFields(actions) => change_fields(&mut entry, &actions),
        StringWrite::AddToHyperLogLog { hashes } => add_hashes(&mut entry, &hashes),
    };
    let (reply, bytes) =
        (result.unwrap_or_else(Reply::Refused), value(&entry).map_or(0, <[u8]>::len));
    context.count_replaced_value(key, bytes);
    context.count_value_bytes(reply.value_bytes());
    Ok(reply)
}

fn set_if_equal(
    entry: &mut KeyEntry<'_>,
    expected: &Bytes,
    new: Bytes,
    expiry: Expiry,
    now: Timestamp,
) -> Result<Reply, Refusal> {
    let expires = resolve_expiry(expiry, entry.record().and_then(|record| record.expires), now)?;
    let old = entry.record().map(|record| record.value.clone());
    if old.as_ref() != Some(expected) {
        return Ok(Reply::Array(vec![Reply::Nil, Reply::of_value(old)]));
    }
    entry.set_unless_due(Record::string(expires, new), now);
    Ok(Reply::Array(vec![Reply::Ok, Reply::of_value(old)]))
}

fn increment_float(entry: &mut KeyEntry<'_>, by: &[u8]) -> Result<Reply, Refusal> {
    let old = LongDouble::parse(value(entry).unwrap_or(b"0")).ok_or(Refusal::NotAFloat)?;
    let sum = old.plus(by)?;
    replace(entry, sum.clone());
    Ok(Reply::Bytes(sum))
}

fn change_fields(
    entry: &mut KeyEntry<'_>,
    actions: &[(BitField, BitFieldAction)],
) -> Result<Reply, Refusal> {
    let writes = actions.iter().filter(|(_, action)| *action != BitFieldAction::Get);
    let length = writes.map(|(field, _)| field.end_bytes()).max().unwrap_or(0);
    if length > VALUE_BYTES_MAX {
        return Err(Refusal::ValueTooLong);
    }
    // Taken out of its record, the value is only copied by the first write of a run.
    let mut bitmap = Vec::from(replace(entry, Bytes::new()));
    bitmap.resize(length.max(bitmap.len()), 0);
    let results = actions.iter().map(|(field, action)| field.apply(*action, &mut bitmap));
    let replies = results.map(|result| result.map_or(Reply::Nil, Reply::Int)).collect();
    replace(entry, bitmap.into());
    Ok(Reply::Array(replies))
}

fn add_hashes(entry: &mut KeyEntry<'_>, hashes: &[u64]) -> Result<Reply, Refusal> {
    let old = value(entry).map(HyperLogLog::decode).transpose()?;
    let (mut is_changed, mut sketch) = (old.is_none(), old.unwrap_or_default());
    hashes.iter().for_each(|hash| is_changed |= sketch.add(*hash));
    if is_changed {
        replace(entry, sketch.encode());
    }
    Ok(Reply::Int(is_changed.into()))
}

fn value<'e>(entry: &'e KeyEntry<'_>) -> Option<&'e [u8]> {
    entry.record().map(|record| &record.value[..])
}

/// Sets the value, keeps the expiry, and returns the old value.
fn replace(entry: &mut KeyEntry<'_>, new: Bytes) -> Bytes {
    let expires = entry.record().and_then(|record| record.expires);
    entry.set(Record::string(expires, new)).map(|old| old.value).unwrap_or_default()
}
