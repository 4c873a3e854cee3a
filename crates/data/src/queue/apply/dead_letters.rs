//! Redrives and removes dead letters.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::Queue;
use crate::collection::Elements;
use crate::queue::layout::{
    DEAD_LETTER_SCAN_LIMIT, Status, Timer, dead, id_of, load_status, reason_contains, timer,
};
use crate::queue::operation::MESSAGES_MAX;
use crate::queue::results::Redriven;
use crate::queue::settings::QueueSetting;
use crate::reply::Reply;
use flin_storage::engine::Result;

impl Queue<'_> {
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
            (examined, last) = (examined + 1, id_of(element));
            if reason_contains(reason, reason_part) {
                found.push((id_of(element), reason.len()));
            }
            ControlFlow::Continue(())
        })?;

        let redriven = found.len() as u64;
        for (id, reason_bytes) in found {
            self.redrive_message(id, reason_bytes)?;
        }
        Ok(Reply::of(Redriven { count: redriven, last: if has_more { last } else { 0 } }))
    }

    pub(super) fn redrive_one(&mut self, id: u64) -> Result<Reply> {
        let Some(reason) = self.elements.get(&dead(id))? else { return Ok(Reply::Int(0)) };
        if !self.state.is_format_4
            && load_status(&self.elements, id)?.is_some_and(|status| status.has_expired(self.now))
        {
            return Ok(Reply::Int(-1));
        }
        self.redrive_message(id, reason.len()).map(|()| Reply::Int(1))
    }

    /// Returns the number of messages that can be redriven without being dropped immediately.
    pub(super) fn room(&self) -> u64 {
        let limit = self.state.settings.drop_threshold().filter(|_| self.state.is_format_4);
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
        if !self.state.is_format_4 {
            self.set_status(id, Some(old), new);
            return self.make_ready(id, new);
        }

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
        match self.state.settings.get(QueueSetting::RetentionMs) {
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
