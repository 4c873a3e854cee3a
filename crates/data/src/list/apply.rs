//! Writes of lists. Adding or taking a value at an end touches no other element; a change in the middle moves the values of the
//! shorter side.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::ApplyContext;
use crate::keys::Kind;
use crate::limits::{COMMAND_BYTES_MAX, REPLY_BYTES_MAX};
use crate::list::layout::{FIRST_POSITION, element, index_range, values, visit_values};
use crate::list::operation::{End, ListWrite};
use crate::list::search::indexes_of;
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::Result;

/// The reply, or why nothing was done; the outer error is that of the engine.
type WriteResult<T = Reply> = Result<std::result::Result<T, Refusal>>;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    write: ListWrite,
) -> Result<Reply> {
    if let ListWrite::Move { from, to, into } = write {
        return move_value(context, key, from, &to, into);
    }
    let Some(mut list) = context.collection(key, Kind::List)? else {
        return Ok(Refusal::WrongType.into());
    };
    let result = change(&mut list, write)?;
    list.finish();
    let reply = result.unwrap_or_else(Reply::Refused);
    context.count_value_bytes(reply.value_bytes());
    Ok(reply)
}

fn move_value(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    from: End,
    to: &Bytes,
    into: End,
) -> Result<Reply> {
    let wrong_type = || Ok(Refusal::WrongType.into());
    // As in Redis, the type of the destination matters only if there is a value to move.
    match context.collection(key, Kind::List)? {
        None => return wrong_type(),
        Some(source) if source.extent.count == 0 => return Ok(Reply::Nil),
        Some(_) => {}
    }
    if context.collection(to, Kind::List)?.is_none() {
        return wrong_type();
    }
    let Some(mut source) = context.collection(key, Kind::List)? else {
        return wrong_type();
    };
    let value = source.pop(from)?.unwrap_or_default();
    if to == key {
        // A rotated list keeps its expiry, even if it has one value only.
        source.push(value.clone(), into);
        source.finish();
    } else {
        source.finish();
        let Some(mut target) = context.collection(to, Kind::List)? else {
            return wrong_type();
        };
        target.push(value.clone(), into);
        target.finish();
    }
    context.count_value_bytes(value.len());
    Ok(Reply::Bytes(value))
}

/// The index of the value at an end of a list that is not empty.
fn end_index(list: &Collection<'_>, end: End) -> u64 {
    match end {
        End::Front => 0,
        End::Back => list.extent.count.saturating_sub(1),
    }
}

impl Collection<'_> {
    fn list_element(&self, index: u64) -> Bytes {
        Bytes::copy_from_slice(&element(self, index))
    }

    fn push(&mut self, value: Bytes, end: End) {
        if self.extent.count == 0 {
            self.extent.first = FIRST_POSITION;
        }
        let element = match end {
            End::Back => self.list_element(self.extent.count),
            End::Front => {
                self.extent.first = self.extent.first.wrapping_sub(1);
                self.list_element(0)
            }
        };
        self.insert_new(element, value);
    }

    fn pop(&mut self, end: End) -> Result<Option<Bytes>> {
        let element = self.list_element(end_index(self, end));
        let value = self.remove(element)?;
        if value.is_some() && end == End::Front {
            self.extent.first = self.extent.first.wrapping_add(1);
        }
        Ok(value)
    }

    /// Removes `count` values, which exist, at an end.
    fn discard(&mut self, count: u64, end: End) -> Result<()> {
        let start = if end == End::Front { 0 } else { self.extent.count - count };
        let mut lengths = Vec::new();
        visit_values(self, start..start + count, |_, value| {
            lengths.push(value.len());
            ControlFlow::Continue(())
        })?;
        for (index, bytes) in (start..).zip(lengths) {
            self.remove_existing(self.list_element(index), bytes);
        }
        if end == End::Front {
            self.extent.first = self.extent.first.wrapping_add(count);
        }
        Ok(())
    }

    /// Replaces the values at `old` by `new`. The values on the shorter side of them are moved.
    fn splice(&mut self, old: Range<u64>, new: Vec<Bytes>) -> WriteResult<()> {
        let count = self.extent.count;
        let (end, moved) = if count - old.end <= old.start {
            (End::Back, old.end..count)
        } else {
            (End::Front, 0..old.start)
        };
        let Some(moved) = values(self, moved, COMMAND_BYTES_MAX)? else {
            return Ok(Err(Refusal::BatchTooLarge));
        };
        self.discard((old.end - old.start) + moved.len() as u64, end)?;
        match end {
            End::Back => new.into_iter().chain(moved).for_each(|value| self.push(value, end)),
            End::Front => {
                moved.into_iter().chain(new).rev().for_each(|value| self.push(value, end))
            }
        }
        Ok(Ok(()))
    }
}

fn change(list: &mut Collection<'_>, write: ListWrite) -> WriteResult {
    let count = list.extent.count;
    Ok(Ok(match write {
        ListWrite::Push { values, end, if_present } => {
            if !(if_present && count == 0) {
                values.into_iter().for_each(|value| list.push(value, end));
            }
            Reply::of_count(list.extent.count)
        }
        ListWrite::Pop { .. } if count == 0 => Reply::Nil,
        ListWrite::Pop { count: wanted, end } => {
            let (mut popped, mut bytes) = (Vec::new(), 0);
            // Values that do not fit into the reply stay in the list.
            while popped.len() < wanted as usize && bytes <= REPLY_BYTES_MAX / 2 {
                let Some(value) = list.pop(end)? else { break };
                bytes += value.len();
                popped.push(Reply::Bytes(value));
            }
            Reply::Array(popped)
        }
        ListWrite::Remove { count: wanted, value } => return remove(list, wanted, &value),
        ListWrite::Set { .. } if count == 0 => return Ok(Err(Refusal::NoSuchKey)),
        ListWrite::Set { index, value } => {
            let found = index_range(list, index, index);
            if found.is_empty() {
                return Ok(Err(Refusal::IndexOutOfRange));
            }
            list.put(list.list_element(found.start), value)?;
            Reply::Ok
        }
        ListWrite::Insert { .. } if count == 0 => Reply::Int(0),
        ListWrite::Insert { pivot, value, before } => {
            let Some(found) = indexes_of(list, &pivot, End::Front, 1)?.first().copied() else {
                return Ok(Ok(Reply::Int(-1)));
            };
            let index = if before { found } else { found + 1 };
            match list.splice(index..index, vec![value])? {
                Ok(()) => Reply::of_count(list.extent.count),
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        ListWrite::Trim { start, stop } => {
            let kept = index_range(list, start, stop);
            if kept.is_empty() {
                list.clear();
                return Ok(Ok(Reply::Ok));
            }
            list.discard(count - kept.end, End::Back)?;
            list.discard(kept.start, End::Front)?;
            Reply::Ok
        }
        ListWrite::Move { .. } => return Ok(Err(Refusal::WrongType)),
    }))
}

fn remove(list: &mut Collection<'_>, wanted: i64, value: &Bytes) -> WriteResult {
    let limit = match wanted {
        0 => usize::MAX,
        _ => usize::try_from(wanted.unsigned_abs()).unwrap_or(usize::MAX),
    };
    let found = indexes_of(list, value, if wanted < 0 { End::Back } else { End::Front }, limit)?;
    let (Some(first), Some(last)) = (found.first().copied(), found.last().copied()) else {
        return Ok(Ok(Reply::Int(0)));
    };
    let Some(between) = values(list, first..last + 1, COMMAND_BYTES_MAX)? else {
        return Ok(Err(Refusal::BatchTooLarge));
    };
    let removed = found.len();
    let mut found = found.into_iter().peekable();
    let kept =
        between.into_iter().zip(first..).filter(|(_, index)| found.next_if_eq(index).is_none());
    let kept = kept.map(|(value, _)| value).collect();
    Ok(list.splice(first..last + 1, kept)?.map(|()| Reply::of_size(removed)))
}
