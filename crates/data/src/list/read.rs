//! Reads of lists.

use std::ops::ControlFlow;

use crate::collection::Elements;
use crate::keys::Kind;
use crate::limits::REPLY_BYTES_MAX;
use crate::list::layout::{element, index_range, values};
use crate::list::operation::ListRead;
use crate::list::search::visit_matches;
use crate::read::view::{PartitionView, ReadResult};
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::Result;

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
            visit_matches(list, value, (*from, *within), |index| {
                found.extend(wanted.contains(&seen).then(|| Reply::of_count(index)));
                seen += 1;
                let is_done = seen >= wanted.end || found.len() > INDEXES_MAX;
                if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            match found.len() > INDEXES_MAX {
                true => Refusal::ReplyTooLarge.into(),
                false => Reply::Array(found),
            }
        }
    })
}

/// Whether the list at `key` has a value to pop.
pub(crate) fn has_values(view: &PartitionView<'_>, key: &[u8]) -> ReadResult<bool> {
    Ok(view.collection(key, Kind::List)?.extent().count > 0)
}
