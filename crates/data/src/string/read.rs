//! Serves reads of strings.

use std::ops::Range;

use bytes::Bytes;

use crate::keys::{Kind, Layout, Record};
use crate::limits::REPLY_BYTES_MAX;
use crate::read::view::{PartitionView, ReadResult};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::chunks::{StringValue, length_of};
use crate::string::content::BitmapRead;

pub(crate) fn get(view: &PartitionView<'_>, key: &[u8]) -> ReadResult {
    Ok(Reply::from_value(string(view, key)?.map(|record| whole(view, key, record)).transpose()?))
}

pub(crate) fn get_with_ttl(view: &PartitionView<'_>, key: &[u8]) -> ReadResult {
    let Some(record) = string(view, key)? else { return Ok(Reply::Nil) };
    let ttl = record.expires.map_or(Reply::Nil, |at| Reply::Int(view.ttl_ms(at)));
    Ok(Reply::Array(vec![Reply::Bytes(whole(view, key, record)?), ttl]))
}

pub(crate) fn get_many(view: &PartitionView<'_>, keys: &[Bytes]) -> ReadResult {
    let mut bytes = 0;
    let mut replies = Vec::with_capacity(keys.len());
    for key in keys {
        let record = view.record(key)?.filter(|record| record.kind == Kind::String);
        let value = record.map(|record| whole(view, key, record)).transpose()?;
        bytes += value.as_ref().map_or(0, Bytes::len);
        if bytes > REPLY_BYTES_MAX {
            return Ok(Refusal::ReplyTooLarge.into());
        }
        replies.push(Reply::from_value(value));
    }
    Ok(Reply::Array(replies))
}

pub(crate) fn length(view: &PartitionView<'_>, key: &[u8]) -> ReadResult {
    Ok(Reply::from_size(match view.record_without_value(key)? {
        None => 0,
        Some((record, _)) if record.kind != Kind::String => return Err(Refusal::WrongType.into()),
        Some((_, Some(length))) => length,
        Some((record, None)) => length_of(&record)?,
    }))
}

pub(crate) fn get_range(view: &PartitionView<'_>, key: &[u8], start: i64, end: i64) -> ReadResult {
    let part = |value: &StringValue<'_>| slice(value, substring(value.length(), start, end));
    with_value(view, key, string(view, key)?, part).map(Reply::Bytes)
}

pub(crate) fn bitmap(view: &PartitionView<'_>, key: &[u8], read: &BitmapRead) -> ReadResult {
    let record = string(view, key)?;
    let is_absent = record.is_none();
    with_value(view, key, record, |bitmap| {
        Ok(match read {
            BitmapRead::Fields(fields) => {
                let values = fields.iter().map(|field| {
                    Ok(Reply::Int(field.relative_to_own_bytes().get(&bitmap.slice(field.bytes())?)))
                });
                Reply::Array(values.collect::<ReadResult<_>>()?)
            }
            BitmapRead::Count(range) => Reply::from_size(range.count(bitmap)?),
            BitmapRead::Find(false, _) if is_absent => Reply::Int(0),
            BitmapRead::Find(bit, range) => {
                range.find(bitmap, *bit)?.map_or(Reply::Int(-1), Reply::from_size)
            }
        })
    })
}

/// Returns the entire value of the string that `record` describes. Fails if the value is too long
/// for a reply.
pub(crate) fn whole(view: &PartitionView<'_>, key: &[u8], record: Record) -> ReadResult<Bytes> {
    match record.layout {
        Layout::Plain => Ok(record.value),
        Layout::Blocks | Layout::Pointer => {
            with_value(view, key, Some(record), |value| slice(value, 0..value.length()))
        }
    }
}

fn slice(value: &StringValue<'_>, range: Range<usize>) -> ReadResult<Bytes> {
    if range.len() > REPLY_BYTES_MAX {
        return Err(Refusal::ReplyTooLarge.into());
    }
    Ok(value.slice(range)?)
}

/// Calls `read` with the string that `record` describes, or with an empty string if there is no
/// record.
fn with_value<T>(
    view: &PartitionView<'_>,
    key: &[u8],
    record: Option<Record>,
    read: impl FnOnce(&StringValue<'_>) -> ReadResult<T>,
) -> ReadResult<T> {
    match record {
        Some(record) if record.layout != Layout::Plain => read(&StringValue::Chunked {
            length: length_of(&record)?,
            chunks: &view.collection_of(key, Some(record))?,
        }),
        record => read(&StringValue::Whole(record.map(|record| record.value).unwrap_or_default())),
    }
}

fn string(view: &PartitionView<'_>, key: &[u8]) -> ReadResult<Option<Record>> {
    view.record_of_kind(key, Kind::String)
}

/// Converts GETRANGE's inclusive `start` and `end` to a byte range. Negative indexes count from the
/// end, and an index before the start of the string is clamped to the start.
fn substring(length: usize, start: i64, end: i64) -> Range<usize> {
    let length = i64::try_from(length).unwrap_or(i64::MAX);
    if length == 0 || (start < 0 && end < 0 && start > end) {
        return 0..0;
    }

    let from_front =
        |index: i64| if index < 0 { index.saturating_add(length).max(0) } else { index };
    let start = from_front(start);
    let end = from_front(end).min(length - 1);
    if start > end {
        return 0..0;
    }

    let offset = |index: i64| usize::try_from(index).expect("the index is in range");
    offset(start)..offset(end) + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_follow_getrange_semantics() {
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
            assert_eq!(value.slice(substring(value.len(), start, end)), expected, "{start} {end}");
        }
        assert_eq!(substring(0, 0, -1), 0..0);
    }
}
