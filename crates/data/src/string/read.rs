//! Reads of strings.

use bytes::Bytes;

use crate::keys::{Kind, Record};
use crate::limits::REPLY_BYTES_MAX;
use crate::read::view::{PartitionView, ReadResult};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::content::BitmapRead;

pub(crate) fn get(view: &PartitionView<'_>, key: &[u8]) -> ReadResult<Reply> {
    Ok(Reply::of_value(value(view, key)?))
}

pub(crate) fn get_with_ttl(view: &PartitionView<'_>, key: &[u8]) -> ReadResult<Reply> {
    let Some(record) = string(view, key)? else { return Ok(Reply::Nil) };
    let ttl = record.expires.map_or(Reply::Nil, |at| Reply::Int(view.ttl_ms(at)));
    Ok(Reply::Array(vec![Reply::Bytes(record.value), ttl]))
}

pub(crate) fn get_many(view: &PartitionView<'_>, keys: &[Bytes]) -> ReadResult<Reply> {
    let mut bytes = 0;
    let mut replies = Vec::with_capacity(keys.len());
    for key in keys {
        let record = view.record(key)?.filter(|record| record.kind == Kind::String);
        let value = record.map(|record| record.value);
        bytes += value.as_ref().map_or(0, Bytes::len);
        if bytes > REPLY_BYTES_MAX {
            return Ok(Refusal::ReplyTooLarge.into());
        }
        replies.push(Reply::of_value(value));
    }
    Ok(Reply::Array(replies))
}

pub(crate) fn length(view: &PartitionView<'_>, key: &[u8]) -> ReadResult<Reply> {
    Ok(Reply::of_size(value(view, key)?.map_or(0, |value| value.len())))
}

pub(crate) fn get_range(
    view: &PartitionView<'_>,
    key: &[u8],
    start: i64,
    end: i64,
) -> ReadResult<Reply> {
    Ok(Reply::Bytes(substring(&value(view, key)?.unwrap_or_default(), start, end)))
}

pub(crate) fn bitmap(view: &PartitionView<'_>, key: &[u8], read: &BitmapRead) -> ReadResult<Reply> {
    let value = value(view, key)?;
    let bitmap = value.as_deref().unwrap_or_default();
    Ok(match read {
        BitmapRead::Fields(fields) => {
            Reply::Array(fields.iter().map(|field| Reply::Int(field.get(bitmap))).collect())
        }
        BitmapRead::Count(range) => Reply::of_size(range.count(bitmap)),
        BitmapRead::Find(false, _) if value.is_none() => Reply::Int(0),
        BitmapRead::Find(bit, range) => {
            range.find(bitmap, *bit).map_or(Reply::Int(-1), Reply::of_size)
        }
    })
}

fn value(view: &PartitionView<'_>, key: &[u8]) -> ReadResult<Option<Bytes>> {
    Ok(string(view, key)?.map(|record| record.value))
}

fn string(view: &PartitionView<'_>, key: &[u8]) -> ReadResult<Option<Record>> {
    view.record_of_kind(key, Kind::String)
}

/// The part of `value` from `start` to `end` as in GETRANGE: both included, negative ones counted
/// from the end, and one before the beginning taken as the beginning.
fn substring(value: &Bytes, start: i64, end: i64) -> Bytes {
    let length = i64::try_from(value.len()).unwrap_or(i64::MAX);
    if length == 0 || (start < 0 && end < 0 && start > end) {
        return Bytes::new();
    }
    let from_front =
        |index: i64| if index < 0 { index.saturating_add(length).max(0) } else { index };
    let (start, end) = (from_front(start), from_front(end).min(length - 1));
    if start > end {
        return Bytes::new();
    }
    let offset = |index: i64| usize::try_from(index).expect("from zero to the length");
    value.slice(offset(start)..=offset(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_those_of_getrange() {
        let value = Bytes::from_static(b"This is a string");
        for (start, end, expected) in [
            (0, 3, "This"),
            (-3, -1, "ing"),
            (0, -1, "This is a string"),
            (10, 100, "string"),
            (5, 3, ""),
            (-1, -3, ""),
            (-100, 3, "This"),
            (0, -100, "T"),
            (16, 20, ""),
            (i64::MIN, i64::MAX, "This is a string"),
            (i64::MAX, i64::MIN, ""),
        ] {
            assert_eq!(substring(&value, start, end), expected, "{start} {end}");
        }
        assert_eq!(substring(&Bytes::new(), 0, -1), "");
    }
}
