//! Writes of strings: setting, removing, counting and patching them.

use bytes::{Bytes, BytesMut};
use flin_mutant::{Bug, is_active};

use crate::apply::context::ApplyContext;
use crate::apply::expiry::resolve_expiry;
use crate::keys::{Kind, Layout, Record};
use crate::limits::{REPLY_BYTES_MAX, STRING_BYTES_MAX, VALUE_BYTES_MAX};
use crate::operation::Write;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::chunks::{change_in_place, length_of, whole_value};
use crate::string::content::StringWrite;
use crate::string::operation::{Condition, Expiry};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

pub(crate) fn set(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    value: Bytes,
    expiry: Expiry,
    condition: Condition,
    return_old: bool,
) -> Result<Reply> {
    let now = context.now();
    let old = if return_old { whole_value(context, key)? } else { None };
    let mut entry = context.buffer.entry_without_value(key, now)?;
    let old_expires = entry.expires();
    let expires = match resolve_expiry(expiry, old_expires.flatten(), now) {
        Ok(expires) => expires,
        Err(refusal) => return Ok(refusal.into()),
    };
    let holds = match condition {
        Condition::Always => true,
        Condition::IfAbsent => old_expires.is_none(),
        Condition::IfPresent => old_expires.is_some(),
    };
    // Only a queue needs a read of its value.
    if holds && entry.kind() == Some(Kind::Queue) {
        if context.is_sharded_queue(key)? {
            return Ok(Refusal::SpreadQueue.into());
        }
        entry = context.buffer.entry_without_value(key, now)?;
    }
    if holds {
        entry.set_unless_due(Record::string(expires, value), now);
    }
    if return_old {
        context.count_value_bytes(old.as_ref().map_or(0, Bytes::len));
        return Ok(Reply::of_value(old));
    }
    Ok(if holds { Reply::Ok } else { Reply::Nil })
}

pub(crate) fn set_many(
    context: &mut ApplyContext<'_>,
    pairs: Vec<(Bytes, Bytes)>,
) -> Result<Reply> {
    let now = context.now();
    for (key, _) in &pairs {
        if context.is_sharded_queue(key)? {
            return Ok(Refusal::SpreadQueue.into());
        }
    }
    let kept =
        if is_active(Bug::SplitBatches) && pairs.len() > 1 { pairs.len() - 1 } else { pairs.len() };
    for (key, value) in pairs.into_iter().take(kept) {
        context.buffer.entry_without_value(&key, now)?.set(Record::string(None, value));
    }
    Ok(Reply::Ok)
}

/// Why a write that depends on the value of a string cannot be made at a key with this `record`.
pub(crate) fn refusal(write: &Write, record: &Record, now: Timestamp) -> Result<Option<Refusal>> {
    Ok(match write {
        _ if record.kind != Kind::String => Some(refusal_of_other_type(write, now)),
        _ if record.layout == Layout::Plain => None,
        Write::Increment { .. } => Some(Refusal::NotAnInteger),
        Write::Append { .. }
        | Write::SetRange { .. }
        | Write::String { write: StringWrite::BitFields(_), .. } => None,
        // All others read the whole value.
        _ => (length_of(record)? > REPLY_BYTES_MAX).then_some(Refusal::ReplyTooLarge),
    })
}

/// As in Redis, `SET` checks its expiry first.
fn refusal_of_other_type(write: &Write, now: Timestamp) -> Refusal {
    match write {
        Write::Set { expiry, .. }
        | Write::String { write: StringWrite::SetIfEqual { expiry, .. }, .. } => {
            resolve_expiry(*expiry, None, now).err().unwrap_or(Refusal::WrongType)
        }
        _ => Refusal::WrongType,
    }
}

pub(crate) fn get_del(context: &mut ApplyContext<'_>, key: &Bytes) -> Result<Reply> {
    let now = context.now();
    let old = whole_value(context, key)?;
    context.buffer.entry(key, now)?.remove();
    context.count_value_bytes(old.as_ref().map_or(0, Bytes::len));
    Ok(Reply::of_value(old))
}

pub(crate) fn get_ex(context: &mut ApplyContext<'_>, key: &Bytes, expiry: Expiry) -> Result<Reply> {
    let (now, value) = (context.now(), whole_value(context, key)?.unwrap_or_default());
    let mut entry = context.buffer.entry(key, now)?;
    let Some(record) = entry.record().cloned() else { return Ok(Reply::Nil) };
    let expires = match resolve_expiry(expiry, record.expires, now) {
        Ok(expires) => expires,
        Err(refusal) => return Ok(refusal.into()),
    };
    if expires != record.expires {
        entry.set_unless_due(Record { expires, ..record }, now);
    }
    context.count_value_bytes(value.len());
    Ok(Reply::Bytes(value))
}

pub(crate) fn increment(context: &mut ApplyContext<'_>, key: &Bytes, by: i64) -> Result<Reply> {
    let now = context.now();
    let mut entry = context.buffer.entry(key, now)?;
    let (expires, old) = match entry.record() {
        None => (None, Some(0)),
        Some(record) => (record.expires, integer(&record.value)),
    };
    let Some(old) = old else { return Ok(Refusal::NotAnInteger.into()) };
    let Some(sum) = old.checked_add(by) else { return Ok(Refusal::Overflow.into()) };
    let digits = Bytes::copy_from_slice(itoa::Buffer::new().format(sum).as_bytes());
    entry.set(Record::string(expires, digits));
    Ok(Reply::Int(sum))
}

pub(crate) fn append(context: &mut ApplyContext<'_>, key: &Bytes, tail: &Bytes) -> Result<Reply> {
    let now = context.now();
    let mut entry = context.buffer.entry(key, now)?;
    let Some(record) = entry.record() else {
        entry.set(Record::string(None, tail.clone()));
        return Ok(Reply::of_size(tail.len()));
    };
    let length = length_of(record)?;
    overwrite(context, key, length, length, tail)
}

pub(crate) fn set_range(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    offset: i64,
    part: &Bytes,
) -> Result<Reply> {
    let Ok(offset) = usize::try_from(offset) else {
        return Ok(Refusal::OffsetOutOfRange.into());
    };
    let now = context.now();
    let length = context.buffer.entry(key, now)?.record().map_or(Ok(0), length_of)?;
    if part.is_empty() {
        return Ok(Reply::of_size(length));
    }
    overwrite(context, key, length, offset, part)
}

/// Writes a `part` of the string at `key`, which has `old_length` bytes.
fn overwrite(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    old_length: usize,
    offset: usize,
    part: &[u8],
) -> Result<Reply> {
    let end = offset.saturating_add(part.len());
    let (bytes_max, refusal) = match context.allows_format_4() {
        true => (STRING_BYTES_MAX, Refusal::StringTooLong),
        false => (VALUE_BYTES_MAX, Refusal::ValueTooLong),
    };
    if end > bytes_max.max(old_length) {
        return Ok(refusal.into());
    }
    let length = old_length.max(end);
    if change_in_place(context, key, length, |string| string.write(offset, part))?.is_some() {
        return Ok(Reply::of_size(length));
    }

    let mut entry = context.buffer.entry(key, context.state.last_time)?;
    let old = entry.record().map_or(&[][..], |record| &record.value);
    let mut value = BytesMut::zeroed(length);
    value[..old.len()].copy_from_slice(old);
    value[offset..end].copy_from_slice(part);
    let expires = entry.record().and_then(|record| record.expires);
    entry.set(Record::string(expires, value));
    context.count_value_bytes(length);
    Ok(Reply::of_size(length))
}

pub(crate) fn compare_and_set(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    expected: Option<&Bytes>,
    value: Option<Bytes>,
) -> Result<Reply> {
    let now = context.now();
    let current = whole_value(context, key)?;
    if current.as_ref() != expected && !is_active(Bug::IgnoreExpected) {
        context.count_value_bytes(current.as_ref().map_or(0, Bytes::len));
        return Ok(Reply::of_value(current));
    }
    let mut entry = context.buffer.entry(key, now)?;
    match value {
        Some(value) => entry.set(Record::string(None, value)),
        None => entry.remove(),
    };
    Ok(Reply::Ok)
}

/// Parses a number in the form in which Redis writes them: no plus, no leading zeros, no spaces.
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
    fn only_numbers_as_redis_writes_them_count() {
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
