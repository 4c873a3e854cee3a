//! Executes reads on lists.

use crate::arena::Arena;
use crate::collection::continue_if;
use crate::keys::Layout;
use crate::legacy::list::PositionalList;
use crate::limits::REPLY_BYTES_MAX;
use crate::list::operation::{End, ListRead};
use crate::list::sequence::Sequence;
use crate::list::tree::ListTree;
use crate::read::collection::StoredCollection;
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::Result;

/// The maximum number of indexes in a reply.
const INDEXES_MAX: usize = REPLY_BYTES_MAX / size_of::<Reply>();

pub(crate) fn read(stored: StoredCollection<'_>, read: &ListRead) -> Result<Reply> {
    match stored.layout {
        Layout::Blocks => reply_to(&ListTree::open(stored.metadata.clone(), stored)?, read),
        _ => reply_to(&PositionalList::new(stored), read),
    }
}

fn reply_to(list: &dyn Sequence, read: &ListRead) -> Result<Reply> {
    Ok(match read {
        ListRead::Length => Reply::from_count(list.length()),
        ListRead::Get { index } => {
            let found = list.values(list.index_range(*index, *index), usize::MAX)?;
            Reply::from_value(found.and_then(|mut values| values.pop()))
        }
        ListRead::Range { start, stop } => {
            let mut arena = Arena::default();
            let mut values = Vec::new();
            let mut bytes = 0;
            list.visit_from(list.index_range(*start, *stop), End::Front, &mut |_, value| {
                bytes += value.len();
                values.push(Reply::Bytes(arena.copy(value)));
                continue_if(bytes <= REPLY_BYTES_MAX)
            })?;
            match bytes > REPLY_BYTES_MAX {
                true => Refusal::ReplyTooLarge.into(),
                false => Reply::Array(values),
            }
        }
        ListRead::Find { value, from, skip, count, within } => {
            let wanted = *skip..skip.saturating_add(*count);
            let mut seen = 0;
            let mut found = Vec::new();
            list.find(value, list.at_end(*from, *within), *from, &mut |index| {
                found.extend(wanted.contains(&seen).then(|| Reply::from_count(index)));
                seen += 1;
                continue_if(seen < wanted.end && found.len() <= INDEXES_MAX)
            })?;
            match found.len() > INDEXES_MAX {
                true => Refusal::ReplyTooLarge.into(),
                false => Reply::Array(found),
            }
        }
    })
}
