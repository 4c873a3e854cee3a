//! Pushes a message at each tick of a queue's schedule.
//!
//! The invariant is that **each tick is pushed exactly once.** It holds across failovers because
//! the write that pushes a tick's message also moves the schedule's timer to the next tick.

use bytes::Bytes;

use super::Queue;
use crate::apply::context::WriteError;
use crate::apply::unique_ids::UniqueIds;
use crate::collection::Stored;
use crate::queue::job::{Job, ScheduleChange};
use crate::queue::layout::{SCHEDULE, Schedule, Timer, load_schedule, timer};
use crate::queue::operation::Message;
use crate::refusal::Refusal;
use flin_storage::engine::Result;
use flin_storage::mutant::{Bug, is_active};

/// The header that holds the time of a message's tick, in milliseconds since the Unix epoch.
const TICK_HEADER: Bytes = Bytes::from_static(b"scheduled-at");

/// How far back missed ticks are caught up. All older ticks yield a single message, so that
/// restoring an old backup does not flood the queue.
const CATCH_UP_MS: u64 = 60 * 60 * 1000;

impl Queue<'_> {
    pub(super) fn change_schedule(&mut self, change: ScheduleChange) -> Result<()> {
        let mut schedule = load_schedule(&self.elements)?;
        if let Some(tick) = schedule.next_tick {
            self.elements.remove(timer(tick, &Timer::Tick))?;
        }

        if let Some(cron) = change.cron {
            // Setting the same expression again must not skip a tick that is overdue.
            let overdue =
                schedule.next_tick.filter(|tick| *tick <= self.now && cron == schedule.cron);
            let after = if is_active(Bug::RepeatTick) { self.now - 1_000 } else { self.now };
            schedule.next_tick = overdue.or(cron.next_after(after));
            if cron.text().is_empty() {
                schedule.payload.clear();
            }
            schedule.cron = cron;
        }
        if let Some(payload) = change.payload {
            schedule.payload = payload;
        }
        self.store_schedule(&schedule)
    }

    /// Pushes the message for the tick whose timer has fired.
    pub(super) fn tick(&mut self, ids: &mut UniqueIds<'_>) -> Result<()> {
        let mut schedule = load_schedule(&self.elements)?;
        let Some(tick) = schedule.next_tick else { return Ok(()) };
        let headers = vec![TICK_HEADER, tick.to_string().into()];
        let message = Message { payload: schedule.payload.clone(), headers, ..Message::default() };

        match self.push(Job { message, ..Job::default() }, ids) {
            Err(WriteError::Engine(error)) => return Err(error),
            // The log entry has run out of message ids, so leave the tick to the next entry.
            Err(WriteError::Refused(Refusal::BatchTooLarge)) => {
                return self.store_schedule(&schedule);
            }
            // A full queue skips the tick.
            Err(WriteError::Refused(_)) => {}
            Ok(_) => self.wakeups += 1,
        }

        let caught_up_until = tick.max(self.now.saturating_sub(CATCH_UP_MS));
        schedule.next_tick = schedule.cron.next_after(caught_up_until);
        self.store_schedule(&schedule)
    }

    /// Stores a schedule, and sets the timer for its next tick. The queue must have no such timer.
    pub(super) fn store_schedule(&mut self, schedule: &Schedule) -> Result<()> {
        if *schedule == Schedule::default() {
            return self.elements.remove(SCHEDULE).map(drop);
        }

        self.elements.put(SCHEDULE, schedule.encode())?;
        if let Some(tick) = schedule.next_tick {
            self.set_timer(tick, &Timer::Tick, Bytes::new());
        }
        Ok(())
    }
}
