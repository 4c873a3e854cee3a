//! Creates, redrives, removes and expires dead letters.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::Queue;
use crate::collection::{Elements, map_range};
use crate::queue::inspection::MessageState;
use crate::queue::layout::{
    DEAD_LETTER_SCAN_LIMIT, Naming, Status, Timer, dead, id_of, load_status, messages_with_id,
    name_of, reason_contains, timer,
};
use crate::queue::operation::MESSAGES_MAX;
use crate::queue::results::Redriven;
use crate::queue::settings::QueueSetting;
use crate::queue::state::DeadLetterSweep;
use crate::reply::Reply;
use crate::timers::record::at_once;
use flin_storage::engine::Result;

/// The number of searches for expired dead letters per retention period.
const SWEEPS_PER_RETENTION: u64 = 10;
/// The minimum time between two such searches.
const SWEEP_INTERVAL_MS_MIN: u64 = 1_000;

impl Queue<'_> {
    /// Turns a message whose lease has ended into a dead letter.
    pub(super) fn make_dead(&mut self, id: u64, old: Status, reason: &[u8]) -> Result<()> {
        let until = if self.state.is_format_5() { self.now } else { old.until };
        self.vacate(old);
        self.state.dead += 1;
        self.set_status(id, Some(old), Status { state: MessageState::Dead, until, ..old });
        self.elements.insert_new(dead(id), Bytes::copy_from_slice(reason));
        self.note_death(id)
    }

    /// Removes the dead letters that have outlived the queue's current retention setting.
    ///
    /// Dead letters are ordered by id and not by age, so each pass examines all of them, in steps
    /// that fit the budget. A timer per dead letter would be cheaper, but would ignore later
    /// changes to the setting.
    pub(super) fn expire_dead_letters(&mut self) -> Result<()> {
        let retention_ms = self.setting(QueueSetting::DeadRetentionMs);
        if retention_ms == 0 || self.state.dead == 0 {
            self.state.sweep = DeadLetterSweep::default();
            return Ok(());
        }

        if self.state.sweep.due <= self.now {
            let range = (&dead(self.state.sweep.from)[..], Some(&b"E"[..]));
            let mut ids = map_range(&self.elements, range, self.budget + 1, |key, _| id_of(key))?;
            let unexamined = if ids.len() > self.budget { ids.pop() } else { None };
            self.budget -= ids.len();

            for id in ids {
                let status = load_status(&self.elements, id)?;
                if status
                    .is_some_and(|status| status.until.saturating_add(retention_ms) <= self.now)
                {
                    self.remove_dead(id)?;
                }
            }

            let interval_ms = (retention_ms / SWEEPS_PER_RETENTION).max(SWEEP_INTERVAL_MS_MIN);
            self.state.sweep = match unexamined {
                Some(from) => DeadLetterSweep { due: at_once(self.now), from },
                None => DeadLetterSweep { due: self.now.saturating_add(interval_ms), from: 0 },
            };
        }

        self.state.next_timer = self.state.next_timer.min(self.state.sweep.due);
        Ok(())
    }

    pub(super) fn redrive(&mut self, count: u32, after: u64, reason_part: &[u8]) -> Result<Reply> {
        let mut found = Vec::new();
        let count = u64::from(count.min(MESSAGES_MAX)).min(self.room());
        let mut examined = 0;
        let mut last = 0;
        let mut has_more = false;
        let from = dead(after.saturating_add(1));

        self.elements.visit_prefix(b"D", &from, &mut |element, reason| {
            has_more = found.len() >= count as usize || examined >= DEAD_LETTER_SCAN_LIMIT;
            if has_more {
                return ControlFlow::Break(());
            }
            examined += 1;
            last = id_of(element);
            if reason_contains(reason, reason_part) {
                found.push((id_of(element), reason.len()));
            }
            ControlFlow::Continue(())
        })?;

        let mut redriven = 0;
        for (id, reason_bytes) in found {
            if !self.would_break_uniqueness(id)? {
                self.redrive_message(id, reason_bytes)?;
                redriven += 1;
            }
        }
        Ok(Reply::of(Redriven { count: redriven, last: if has_more { last } else { 0 } }))
    }

    pub(super) fn redrive_one(&mut self, id: u64) -> Result<Reply> {
        let Some(reason) = self.elements.get(&dead(id))? else { return Ok(Reply::Int(0)) };
        let renews_expiry = self.state.is_format_4() && !self.is_embedded;
        if !renews_expiry
            && load_status(&self.elements, id)?.is_some_and(|status| status.has_expired(self.now))
        {
            return Ok(Reply::Int(-1));
        }
        if self.would_break_uniqueness(id)? {
            return Ok(Reply::Int(-2));
        }
        self.redrive_message(id, reason.len()).map(|()| Reply::Int(1))
    }

    /// Returns whether the dead letter `id` has to stay dead for now, because another message with
    /// its deduplication id will run and one of the two is unique.
    fn would_break_uniqueness(&self, id: u64) -> Result<bool> {
        if !self.state.is_format_6() {
            return Ok(false);
        }
        let Some(name) = self.elements.get(&name_of(id))? else { return Ok(false) };
        let Some(own) = load_status(&self.elements, id)? else { return Ok(false) };

        let is_unique = |status: Status| status.job.naming == Naming::Unique;
        let others = messages_with_id(&self.elements, &self.state, &name, self.now)?;
        Ok(others
            .into_iter()
            .any(|(_, other)| other.will_run(self.now) && (is_unique(own) || is_unique(other))))
    }

    /// Returns the number of messages that can be redriven without being dropped immediately.
    pub(super) fn room(&self) -> u64 {
        let limit = self.state.settings.drop_threshold().filter(|_| self.state.is_format_4());
        limit.map_or(u64::MAX, |limit| limit.saturating_sub(self.state.live_count()))
    }

    /// Removes a dead letter. Returns `false` if the message is not a dead letter.
    pub(super) fn remove_dead(&mut self, id: u64) -> Result<bool> {
        let Some(reason) = self.elements.get(&dead(id))? else { return Ok(false) };
        if let Some(status) = self.take_dead(id, reason.len())? {
            self.remove_message(id, status)?;
        }
        Ok(true)
    }

    /// Makes a dead letter ready again, as if it had never been delivered.
    fn redrive_message(&mut self, id: u64, reason_bytes: usize) -> Result<()> {
        let Some(old) = self.take_dead(id, reason_bytes)? else { return Ok(()) };
        let new = Status { forgiven: old.deliveries, ..old };
        if !self.state.is_format_4() {
            self.set_status(id, Some(old), new);
            return self.make_ready(id, new);
        }

        self.reclaim_name(id, old)?;

        let expires = self.renewed_expiry(old);
        if old.expires > 0 {
            self.elements.remove(timer(old.expires, &Timer::Expire(id)))?;
        }
        if expires > 0 {
            self.set_timer(expires, &Timer::Expire(id), Bytes::new());
        }
        self.enqueue(id, Some(old), Status { expires, until: 0, ..new })
    }

    /// Returns the new expiry time of a redriven message. The expiry is renewed because fixing the
    /// cause of the failure often takes longer than the message's time to live.
    fn renewed_expiry(&self, old: Status) -> u64 {
        match self.setting(QueueSetting::RetentionMs) {
            _ if old.expires == 0 => 0,
            0 if old.has_expired(self.now) => 0,
            retention_ms => old.expires.max(self.now.saturating_add(retention_ms)),
        }
    }

    /// Takes a message out of the dead letters and returns its status.
    fn take_dead(&mut self, id: u64, reason_bytes: usize) -> Result<Option<Status>> {
        self.elements.remove_existing(dead(id), reason_bytes);
        self.state.dead = self.state.dead.saturating_sub(1);
        load_status(&self.elements, id)
    }
}
