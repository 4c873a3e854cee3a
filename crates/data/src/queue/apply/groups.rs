//! Implements FIFO groups (docs/internals/queues.md).
//!
//! The invariant is that **between writes, a group has a row if and only if exactly one of its
//! messages is ready, delayed or leased.** That message is the group's active message. All of its
//! other messages are blocked or dead letters.

use std::mem;

use bytes::Bytes;
use flin_storage::mutant::{Bug, is_active};

use super::Queue;
use crate::collection::{Elements, Stored, continue_if, load};
use crate::queue::inspection::MessageState;
use crate::queue::layout::{FifoGroup, Status, blocked, fifo_group, id_of, load_status};
use flin_storage::engine::{EngineError, Result};

impl Queue<'_> {
    /// Enqueues a new or redriven message. The message is blocked if its FIFO group has an active
    /// message, and otherwise becomes delayed or ready.
    pub(super) fn enqueue(&mut self, id: u64, old: Option<Status>, new: Status) -> Result<()> {
        if new.group != 0 {
            if let Some(mut group) = self.fifo_group(new.group)? {
                group.first = if group.blocked == 0 { id } else { group.first.min(id) };
                group.blocked += 1;
                self.state.blocked += 1;
                self.elements.put(fifo_group(new.group), group.encode())?;
                self.elements.insert_new(blocked(new.group, id), Bytes::new());
                self.set_status(id, old, Status { state: MessageState::Blocked, ..new });
                return Ok(());
            }
            self.elements.insert_new(fifo_group(new.group), FifoGroup::default().encode());
        }
        self.activate(id, old, new);
        Ok(())
    }

    /// Records that a message with this `status` was dead-lettered or removed. Its successor is
    /// activated later, so that the ready messages do not change while a lease iterates over them.
    pub(super) fn vacate(&mut self, status: Status) {
        let was_active = !matches!(status.state, MessageState::Blocked | MessageState::Dead);
        self.vacated.extend((status.group != 0 && was_active).then_some(status.group));
    }

    /// Activates the first blocked message of each vacated group.
    pub(super) fn activate_successors(&mut self) -> Result<()> {
        for number in mem::take(&mut self.vacated) {
            let Some(group) = self.fifo_group(number)?.filter(|group| group.blocked > 0) else {
                self.elements.remove(fifo_group(number))?;
                continue;
            };

            let from = blocked(number, group.first);
            let mut id = 0;
            let mut skips = is_active(Bug::ActivateOutOfOrder);
            self.elements.visit_prefix(&from[..=size_of::<u64>()], &from, &mut |element, _| {
                id = id_of(element);
                continue_if(mem::take(&mut skips))
            })?;
            let status = load_status(&self.elements, id)?;
            let status =
                status.ok_or_else(|| EngineError::new("read a group", "a message is missing"))?;

            let first = if is_active(Bug::ActivateOutOfOrder) { group.first } else { id + 1 };
            self.unblock(number, id, first)?;
            self.activate(id, Some(status), status);
        }
        Ok(())
    }

    /// Takes a message out of its group's blocked messages. `first` is a lower bound on the ids of
    /// the remaining blocked messages.
    pub(super) fn unblock(&mut self, number: u64, id: u64, first: u64) -> Result<()> {
        let group = self.fifo_group(number)?.unwrap_or_default();
        let group =
            FifoGroup { blocked: group.blocked.saturating_sub(1), first: group.first.max(first) };
        self.elements.put(fifo_group(number), group.encode())?;
        self.elements.remove_existing(blocked(number, id), 0);
        self.state.blocked = self.state.blocked.saturating_sub(1);
        Ok(())
    }

    /// Makes a message delayed or ready. An expired message is left for its timer to remove,
    /// because removing it here could cascade through the entire FIFO group.
    fn activate(&mut self, id: u64, old: Option<Status>, new: Status) {
        let state = if new.until > self.now { MessageState::Delayed } else { MessageState::Ready };
        match state {
            MessageState::Delayed => self.begin_wait(id, state, new.until),
            _ => self.add_ready(new.rank(), id),
        }
        self.wakeups += usize::from(old.is_some_and(|old| old.state == MessageState::Blocked));
        self.set_status(id, old, Status { state, ..new });
    }

    fn fifo_group(&self, number: u64) -> Result<Option<FifoGroup>> {
        load(&self.elements, &fifo_group(number))
    }
}
