//! Applies writes to lists.

use bytes::Bytes;

use crate::apply::context::{ApplyContext, WriteResult, result_to_reply};
use crate::collection::continue_if;
use crate::keys::Kind;
use crate::legacy;
use crate::limits::REPLY_BYTES_MAX;
use crate::list::operation::{End, ListWrite};
use crate::list::sequence::{Sequence, SequenceMut};
use crate::list::tree::ListTree;
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::Result;

pub(crate) fn apply(context: &mut ApplyContext<'_>, key: &Bytes, write: ListWrite) -> WriteResult {
    match write {
        ListWrite::Move { from, to, into } if to != key => {
            move_value(context, key, from, &to, into)
        }
        write => with_list(context, key, |list| result_to_reply(change(list, write))),
    }
}

/// Runs `change` on the list at `key`, and updates the list's record.
fn with_list<T>(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    change: impl FnOnce(&mut dyn SequenceMut) -> Result<T>,
) -> WriteResult<T> {
    let collection = context.collection(key, Kind::List)?.ok_or(Refusal::WrongType)?;
    if collection.uses_blocks() {
        let mut tree = ListTree::open(collection.metadata.clone(), collection)?;
        return Ok(change(&mut tree).inspect(|_| tree.finish())?);
    }

    Ok(legacy::list::update(collection, change)?)
}

fn move_value(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    from: End,
    to: &Bytes,
    into: End,
) -> WriteResult {
    // As in Redis, the destination's type only matters if there is a value to move.
    if context.collection(key, Kind::List)?.ok_or(Refusal::WrongType)?.record().is_none() {
        return Ok(Reply::Nil);
    }
    context.collection(to, Kind::List)?.ok_or(Refusal::WrongType)?;
    let popped = with_list(context, key, |source| source.pop(1, from, usize::MAX))?;
    with_list(context, to, |target| push_moved(target, popped, into))
}

fn push_moved(list: &mut dyn SequenceMut, popped: Vec<Bytes>, end: End) -> Result<Reply> {
    let reply = Reply::from_value(popped.first().cloned());
    list.push(popped, end).map(|()| reply)
}

fn change(list: &mut dyn SequenceMut, write: ListWrite) -> WriteResult {
    let length = list.length();
    Ok(match write {
        ListWrite::Push { values, end, if_present } => {
            if !(if_present && length == 0) {
                list.push(values, end)?;
            }
            Reply::from_count(list.length())
        }
        ListWrite::Pop { .. } if length == 0 => Reply::Nil,
        ListWrite::Pop { count, end } => {
            // Values that do not fit in the reply stay in the list.
            Reply::of(list.pop(count, end, REPLY_BYTES_MAX / 2)?)
        }
        // A rotated list keeps its expiry, even if it has only one value.
        ListWrite::Move { from, into, .. } => {
            let popped = list.pop(1, from, usize::MAX)?;
            push_moved(list, popped, into)?
        }
        ListWrite::Remove { count, value } => {
            let limit = if count == 0 { u64::MAX } else { count.unsigned_abs() };
            let from = if count < 0 { End::Back } else { End::Front };
            let found = indexes_of(list, &value, from, limit)?;
            if !found.is_empty() {
                list.remove(&found)?;
            }
            Reply::from_size(found.len())
        }
        ListWrite::Set { .. } if length == 0 => return Err(Refusal::NoSuchKey.into()),
        ListWrite::Set { index, value } => {
            let index = list.index_range(index, index).next().ok_or(Refusal::IndexOutOfRange)?;
            list.set(index, value)?;
            Reply::Ok
        }
        ListWrite::Insert { .. } if length == 0 => Reply::Int(0),
        ListWrite::Insert { pivot, value, before } => {
            let Some(found) = indexes_of(list, &pivot, End::Front, 1)?.pop() else {
                return Ok(Reply::Int(-1));
            };
            let index = if before { found } else { found + 1 };
            list.splice(index..index, vec![value])?;
            Reply::from_count(length + 1)
        }
        ListWrite::Trim { start, stop } => {
            let kept = list.index_range(start, stop);
            if kept.is_empty() {
                list.clear();
            } else {
                list.discard(length - kept.end, End::Back)?;
                list.discard(kept.start, End::Front)?;
            }
            Reply::Ok
        }
    })
}

/// Returns the indexes of up to `limit` values that equal `value`, in ascending order. The matches
/// nearest to the end `from` are chosen. `limit` must not be 0.
fn indexes_of(list: &dyn Sequence, value: &[u8], from: End, limit: u64) -> Result<Vec<u64>> {
    let mut found = Vec::new();
    list.find(value, 0..list.length(), from, &mut |index| {
        found.push(index);
        continue_if((found.len() as u64) < limit)
    })?;
    found.sort_unstable();
    Ok(found)
}
