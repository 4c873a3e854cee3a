//! Reads of lists.

use std::ops::{ControlFlow, Range};

use crate::collection::Elements;
use crate::engine::Result;
use crate::keys::Kind;
use crate::limits::REPLY_BYTES_MAX;
use crate::list::layout::{element, index_range, values};
use crate::list::operation::{End, ListRead};
use crate::read::view::{PartitionView, ReadResult};
use crate::refusal::Refusal;
use crate::reply::Reply;

/// How many values a search compares at a time.
const CHUNK_VALUES: u64 = 256;
/// The most indexes in a reply.
const INDEXES_MAX: usize = REPLY_BYTES_MAX / size_of::<Reply>();

pub(crate) fn read(list: &dyn Elements, read: &ListRead) -> Result<Reply> {
    Ok(match read {
        ListRead::Length => Reply::of_count(list.extent().count),
        ListRead::Get { index } => match index_range(list, *index, *index) {
            found if found.is_empty() => Reply::Nil,
            found => Reply::of_value(list.get(&element(list, found.start))?),
        },
        ListRead::Range { start, stop } => {
            match values(list, index_range(list, *start, *stop), REPLY_BYTES_MAX)? {
                Some(values) => Reply::Array(values.into_iter().map(Reply::Bytes).collect()),
                None => Refusal::ReplyTooLarge.into(),
            }
        }
        ListRead::Find { value, from, skip, count, within } => {
            let (wanted, mut seen, mut found) = (*skip..skip.saturating_add(*count), 0, Vec::new());
            for chunk in chunks(list.extent().count, *from, *within) {
                for index in matches(list, chunk, *from, value)? {
                    found.extend(wanted.contains(&seen).then(|| Reply::of_count(index)));
                    seen += 1;
                }
                if found.len() > INDEXES_MAX {
                    return Ok(Refusal::ReplyTooLarge.into());
                }
                if seen >= wanted.end {
                    break;
                }
            }
            Reply::Array(found)
        }
    })
}

/// The indexes of at most `count` values at an end of a list of this `length`, the outermost chunk first.
fn chunks(length: u64, from: End, count: u64) -> impl Iterator<Item = Range<u64>> {
    let count = count.min(length);
    (0..count.div_ceil(CHUNK_VALUES)).map(move |chunk| {
        let (start, end) = (chunk * CHUNK_VALUES, count.min((chunk + 1) * CHUNK_VALUES));
        match from {
            End::Front => start..end,
            End::Back => length - end..length - start,
        }
    })
}

/// Those of `indexes` that hold `value`, the one nearest to the end `from` first.
fn matches(
    list: &dyn Elements,
    mut indexes: Range<u64>,
    from: End,
    value: &[u8],
) -> Result<Vec<u64>> {
    let (start, end) = (element(list, indexes.start), element(list, indexes.end));
    let mut found = Vec::new();
    list.visit_range(&start, Some(&end[..]), &mut |_, other| {
        found.extend(indexes.next().filter(|_| other == value));
        ControlFlow::Continue(())
    })?;
    if from == End::Back {
        found.reverse();
    }
    Ok(found)
}

/// Whether the list at `key` has a value to pop.
pub(crate) fn has_values(view: &PartitionView<'_>, key: &[u8]) -> ReadResult<bool> {
    Ok(view.collection(key, Kind::List)?.extent().count > 0)
}
