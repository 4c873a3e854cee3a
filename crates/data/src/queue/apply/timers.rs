//! Manages a queue's timers, which end delays and leases, expire messages, forget deduplication
//! ids, and push scheduled messages.
//!
//! A write may have an earlier timestamp than the previous write, because an optimistic transaction
//! uses its coordinator's clock, and a backup may be restored on hosts whose clocks are behind. The
//! current time alone therefore never proves that a timer has not fired.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::Queue;
use crate::apply::unique_ids::UniqueIds;
use crate::collection::Elements;
use crate::queue::inspection::MessageState;
use crate::queue::layout::{Timer, deduplication, load_holder, load_status, parse_timer, timer};
use flin_storage::engine::Result;

impl Queue<'_> {
    /// Fires as many of the due timers as the budget allows.
    pub(super) fn fire_timers(&mut self, ids: &mut UniqueIds<'_>) -> Result<()> {
        if self.now < self.state.next_timer {
            return Ok(());
        }

        let mut due = Vec::new();
        let mut next = u64::MAX;
        let from = timer(self.state.timers_done_until, &Timer::EndWait(0));
        self.elements.visit_prefix(b"T", &from, &mut |element, _| {
            let Some((time, timer)) = parse_timer(element) else { return ControlFlow::Break(()) };
            if time > self.now || due.len() >= self.budget {
                next = time;
                return ControlFlow::Break(());
            }
            due.push((Bytes::copy_from_slice(element), timer));
            ControlFlow::Continue(())
        })?;

        self.budget -= due.len();
        self.state.next_timer = next;
        self.state.timers_done_until = next.min(self.now);

        for (element, timer) in due {
            // An earlier timer in this loop may have removed this one.
            if self.elements.remove(element)?.is_none() {
                continue;
            }
            match timer {
                Timer::EndWait(id) => self.end_wait(id)?,
                Timer::Expire(id) => self.expire(id)?,
                Timer::Forget(id) => self.forget_deduplication(&id)?,
                Timer::Discard(element) => self.discard(element)?,
                Timer::Tick => self.tick(ids)?,
            }
        }
        self.activate_successors()
    }

    /// Ends the delay or the lease of a message.
    fn end_wait(&mut self, id: u64) -> Result<()> {
        let Some(status) = load_status(&self.elements, id)? else { return Ok(()) };
        match status.state {
            MessageState::Delayed => {
                self.state.delayed = self.state.delayed.saturating_sub(1);
                self.make_ready(id, status)?;
            }
            MessageState::Leased => self.expire_lease(id, status)?,
            MessageState::Ready | MessageState::Dead | MessageState::Blocked => {}
        }
        Ok(())
    }

    /// Removes an expired message, unless it is leased or a dead letter.
    fn expire(&mut self, id: u64) -> Result<()> {
        match load_status(&self.elements, id)? {
            Some(status) if status.state != MessageState::Dead => self.remove(id, status).map(drop),
            _ => Ok(()),
        }
    }

    /// Ends the window of a deduplication id, unless the id has since been reused.
    fn forget_deduplication(&mut self, name: &Bytes) -> Result<()> {
        let holder = load_holder(&self.elements, name)?;
        if holder.is_some_and(|holder| holder.until > self.now) {
            return Ok(());
        }

        self.elements.remove(deduplication(name))?;
        holder.map_or(Ok(()), |holder| self.retain_name(name, holder.id))
    }

    pub(super) fn set_timer(&mut self, time: u64, what: &Timer, value: Bytes) {
        let done_until = &mut self.state.timers_done_until;
        if self.state.next_timer == u64::MAX {
            *done_until = (*done_until).max(self.now);
        }
        *done_until = (*done_until).min(time);
        self.state.next_timer = self.state.next_timer.min(time);
        self.elements.insert_new(timer(time, what), value);
    }
}
