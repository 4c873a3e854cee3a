//! Writes of lists.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::apply::context::ApplyContext;
use crate::keys::Kind;
use crate::legacy::list::PositionalList;
use crate::limits::REPLY_BYTES_MAX;
use crate::list::operation::{End, ListWrite};
use crate::list::sequence::{Sequence, SequenceMut, WriteResult};
use crate::list::tree::ListTree;
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::Result;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    write: ListWrite,
) -> Result<Reply> {
    let result = match write {
        ListWrite::Move { from, to, into } if to != key => {
            move_value(context, key, from, &to, into)?
        }
        write => with_list(context, key, |list| change(list, write))?,
    };
    let reply = result.unwrap_or_else(Reply::Refused);
    context.count_value_bytes(reply.value_bytes());
    Ok(reply)
}

/// Lets `change` work on the list at `key`, and updates its record.
fn with_list<T>(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    change: impl FnOnce(&mut dyn SequenceMut) -> WriteResult<T>,
) -> WriteResult<T> {
    let Some(collection) = context.collection(key, Kind::List)? else {
        return Ok(Err(Refusal::WrongType));
    };
    if collection.uses_blocks() {
        let mut tree = ListTree::open(collection.metadata.clone(), collection)?;
        return change(&mut tree).inspect(|_| tree.finish());
    }
    let mut old = PositionalList::new(collection);
    let result = change(&mut old)?;
    if old.rows.is_changed && old.rows.allows_format_3() && old.is_worth_converting() {
        let values = old.values(0..old.length(), usize::MAX)?.expect("there is no limit");
        old.clear();
        let mut tree = ListTree::open(Bytes::new(), old.rows)?;
        tree.push(values, End::Back)?;
        tree.finish();
    } else {
        old.rows.finish();
    }
    Ok(result)
}

fn move_value(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    from: End,
    to: &Bytes,
    into: End,
) -> WriteResult<Reply> {
    // As in Redis, the type of the destination matters only if there is a value to move.
    match context.collection(key, Kind::List)? {
        None => return Ok(Err(Refusal::WrongType)),
        Some(source) if source.record().is_none() => return Ok(Ok(Reply::Nil)),
        Some(_) => {}
    }
    if context.collection(to, Kind::List)?.is_none() {
        return Ok(Err(Refusal::WrongType));
    }
    match with_list(context, key, |source| source.pop(1, from, usize::MAX).map(Ok))? {
        Ok(popped) => with_list(context, to, |target| push_moved(target, popped, into).map(Ok)),
        Err(refusal) => Ok(Err(refusal)),
    }
}

fn push_moved(list: &mut dyn SequenceMut, popped: Vec<Bytes>, end: End) -> Result<Reply> {
    let reply = Reply::of_value(popped.first().cloned());
    list.push(popped, end).map(|()| reply)
}

fn change(list: &mut dyn SequenceMut, write: ListWrite) -> WriteResult<Reply> {
    let length = list.length();
    Ok(Ok(match write {
        ListWrite::Push { values, end, if_present } => {
            if !(if_present && length == 0) {
                list.push(values, end)?;
            }
            Reply::of_count(list.length())
        }
        ListWrite::Pop { .. } if length == 0 => Reply::Nil,
        ListWrite::Pop { count, end } => {
            // Values that do not fit into the reply stay in the list.
            let popped = list.pop(count, end, REPLY_BYTES_MAX / 2)?;
            Reply::Array(popped.into_iter().map(Reply::Bytes).collect())
        }
        // A rotated list keeps its expiry, even if it has one value only.
        ListWrite::Move { from, into, .. } => {
            let popped = list.pop(1, from, usize::MAX)?;
            push_moved(list, popped, into)?
        }
        ListWrite::Remove { count, value } => {
            let limit = if count == 0 { u64::MAX } else { count.unsigned_abs() };
            match &indexes_of(list, &value, if count < 0 { End::Back } else { End::Front }, limit)?
                [..]
            {
                [] => Reply::Int(0),
                found => return Ok(list.remove(found)?.map(|()| Reply::of_size(found.len()))),
            }
        }
        ListWrite::Set { .. } if length == 0 => return Ok(Err(Refusal::NoSuchKey)),
        ListWrite::Set { index, value } => {
            let Some(index) = list.index_range(index, index).next() else {
                return Ok(Err(Refusal::IndexOutOfRange));
            };
            list.set(index, value)?;
            Reply::Ok
        }
        ListWrite::Insert { .. } if length == 0 => Reply::Int(0),
        ListWrite::Insert { pivot, value, before } => {
            let Some(found) = indexes_of(list, &pivot, End::Front, 1)?.pop() else {
                return Ok(Ok(Reply::Int(-1)));
            };
            let index = if before { found } else { found + 1 };
            return Ok(list
                .splice(index..index, vec![value])?
                .map(|()| Reply::of_count(length + 1)));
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
    }))
}

/// The indexes of the `limit` values equal to `value` that are nearest to the end `from`, in ascending order. `limit` is not 0.
fn indexes_of(list: &dyn Sequence, value: &[u8], from: End, limit: u64) -> Result<Vec<u64>> {
    let mut found = Vec::new();
    list.find(value, 0..list.length(), from, &mut |index| {
        found.push(index);
        if (found.len() as u64) < limit {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    found.sort_unstable();
    Ok(found)
}
