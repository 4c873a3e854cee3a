//! Applies the writes that set, remove, increment and patch strings.

use bytes::{Bytes, BytesMut};
use flin_storage::mutant::{Bug, is_active};

use crate::apply::context::{ApplyContext, WriteResult};
use crate::apply::expiry::resolve_expiry;
use crate::keys::{Kind, Layout, Record};
use crate::limits::{REPLY_BYTES_MAX, STRING_BYTES_MAX, VALUE_BYTES_MAX};
use crate::operation::Write;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::chunks::{change_in_place, is_worth_splitting, length_of, split, whole_value};
use crate::string::content::StringWrite;
use crate::string::operation::{Condition, Expiry};
use flin_storage::ids::Timestamp;

pub(crate) fn set(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    value: Bytes,
    expiry: Expiry,
    condition: Condition,
    return_old: bool,
) -> WriteResult {
    let now = context.now();
    let old = if return_old { whole_value(context, key)? } else { None };
    let mut entry = context.entry_without_value(key)?;
    let old_expires = entry.expires();
    let expires = resolve_expiry(expiry, old_expires.flatten(), now)?;
    let is_condition_met = match condition {
        Condition::Always => true,
        Condition::IfAbsent => old_expires.is_none(),
        Condition::IfPresent => old_expires.is_some(),
    };

    // Only queues and topics can have shards, so no other key needs a second lookup.
    if is_condition_met && matches!(entry.kind(), Some(Kind::Queue | Kind::Topic)) {
        context.check_removable(key)?;
        entry = context.entry_without_value(key)?;
    }
    if is_condition_met {
        entry.set_unless_expired(Record::string(expires, value), now);
    }

    if return_old {
        return Ok(Reply::from_value(old));
    }
    Ok(if is_condition_met { Reply::Ok } else { Reply::Nil })
}

pub(crate) fn set_many(context: &mut ApplyContext<'_>, pairs: Vec<(Bytes, Bytes)>) -> WriteResult {
    pairs.iter().try_for_each(|(key, _)| context.check_removable(key))?;
    let kept = pairs.len() - usize::from(is_active(Bug::SplitBatches) && pairs.len() > 1);
    for (key, value) in pairs.into_iter().take(kept) {
        context.entry_without_value(&key)?.set(Record::string(None, value));
    }
    Ok(Reply::Ok)
}

/// Rejects a `write` that depends on a string's value if it cannot be applied to the key's current
/// contents.
pub(crate) fn admit(context: &mut ApplyContext<'_>, write: &Write) -> WriteResult<()> {
    let Some(key) = write.string_key() else { return Ok(()) };
    let now = context.now();
    let entry = context.entry(key)?;
    let Some(record) = entry.record() else { return Ok(()) };
    let refusal = match write {
        _ if record.kind != Kind::String => Some(wrong_type_error(write, now)),
        _ if record.layout == Layout::Plain => None,
        Write::Increment { .. } => Some(Refusal::NotAnInteger),
        Write::Append { .. }
        | Write::SetRange { .. }
        | Write::String { write: StringWrite::BitFields(_), .. } => None,
        // All other writes read the whole value.
        _ => (length_of(record)? > REPLY_BYTES_MAX).then_some(Refusal::ReplyTooLarge),
    };
    refusal.map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// Returns the error for a string write to a key of another data type. As in Redis, `SET` validates
/// its expiry first.
fn wrong_type_error(write: &Write, now: Timestamp) -> Refusal {
    match write {
        Write::Set { expiry, .. }
        | Write::String { write: StringWrite::SetIfEqual { expiry, .. }, .. } => {
            resolve_expiry(*expiry, None, now).err().unwrap_or(Refusal::WrongType)
        }
        _ => Refusal::WrongType,
    }
}

pub(crate) fn get_del(context: &mut ApplyContext<'_>, key: &Bytes) -> WriteResult {
    let old = whole_value(context, key)?;
    context.entry(key)?.remove();
    Ok(Reply::from_value(old))
}

pub(crate) fn get_ex(context: &mut ApplyContext<'_>, key: &Bytes, expiry: Expiry) -> WriteResult {
    let now = context.now();
    let value = whole_value(context, key)?.unwrap_or_default();
    let may_split = context.may_rebuild_values();
    let mut entry = context.entry(key)?;
    let Some(mut record) = entry.record().cloned() else { return Ok(Reply::Nil) };

    let expires = resolve_expiry(expiry, record.expires, now)?;
    if may_split && expires.is_some_and(|expires| is_worth_splitting(&record, expires, now)) {
        record = split(context, key)?;
        entry = context.entry(key)?;
    }

    if expires != record.expires {
        entry.set_unless_expired(Record { expires, ..record }, now);
    }
    Ok(Reply::Bytes(value))
}

pub(crate) fn increment(context: &mut ApplyContext<'_>, key: &Bytes, by: i64) -> WriteResult {
    let mut entry = context.entry(key)?;
    let old = entry.record().map_or(Some(0), |record| integer(&record.value));
    let sum = old.ok_or(Refusal::NotAnInteger)?.checked_add(by).ok_or(Refusal::Overflow)?;
    entry.set_string(Bytes::copy_from_slice(itoa::Buffer::new().format(sum).as_bytes()));
    Ok(Reply::Int(sum))
}

pub(crate) fn append(context: &mut ApplyContext<'_>, key: &Bytes, tail: &Bytes) -> WriteResult {
    let mut entry = context.entry(key)?;
    let Some(record) = entry.record() else {
        entry.set(Record::string(None, tail.clone()));
        return Ok(Reply::from_size(tail.len()));
    };
    let length = length_of(record)?;
    overwrite(context, key, length, length, tail)
}

pub(crate) fn set_range(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    offset: i64,
    part: &Bytes,
) -> WriteResult {
    let offset = usize::try_from(offset).map_err(|_| Refusal::OffsetOutOfRange)?;
    let length = context.entry(key)?.record().map_or(Ok(0), length_of)?;
    if part.is_empty() {
        return Ok(Reply::from_size(length));
    }
    overwrite(context, key, length, offset, part)
}

/// Writes `part` at `offset` in the string at `key`, whose current length is `old_length`.
fn overwrite(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    old_length: usize,
    offset: usize,
    part: &[u8],
) -> WriteResult {
    let end = offset.saturating_add(part.len());
    let (bytes_max, refusal) = match context.allows_format_4() {
        true => (STRING_BYTES_MAX, Refusal::StringTooLong),
        false => (VALUE_BYTES_MAX, Refusal::ValueTooLong),
    };
    if end > bytes_max.max(old_length) {
        return Err(refusal.into());
    }

    let length = old_length.max(end);
    if change_in_place(context, key, length, |string| string.write(offset, part))?.is_some() {
        return Ok(Reply::from_size(length));
    }

    let mut entry = context.entry(key)?;
    let old = entry.record().map_or(&[][..], |record| &record.value);
    let mut value = BytesMut::zeroed(length);
    value[..old.len()].copy_from_slice(old);
    value[offset..end].copy_from_slice(part);
    entry.set_string(value.into());
    context.count_value_bytes(length);
    Ok(Reply::from_size(length))
}

pub(crate) fn compare_and_set(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    expected: Option<&Bytes>,
    value: Option<Bytes>,
) -> WriteResult {
    let current = whole_value(context, key)?;
    if current.as_ref() != expected && !is_active(Bug::IgnoreExpected) {
        return Ok(Reply::from_value(current));
    }
    let mut entry = context.entry(key)?;
    match value {
        Some(value) => entry.set(Record::string(None, value)),
        None => entry.remove(),
    };
    Ok(Reply::Ok)
}

/// Parses an integer in the canonical Redis format, which has no plus sign, leading zeros or
/// spaces.
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let plain = match digits {
        [b'0'] => text.len() == 1,
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    if plain { std::str::from_utf8(text).ok()?.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_in_redis_format_are_accepted() {
        for number in [0, 7, -7, 10, i64::MIN, i64::MAX] {
            assert_eq!(integer(number.to_string().as_bytes()), Some(number));
        }
        let others =
            ["", "-", "+1", "01", "-0", "-01", " 1", "1 ", "1.0", "abc", "9223372036854775808"];
        for other in others {
            assert_eq!(integer(other.as_bytes()), None, "{other}");
        }
        assert_eq!(integer(&[b'9'; 100_000]), None);
    }
}
