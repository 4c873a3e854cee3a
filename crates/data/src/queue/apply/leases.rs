//! Leases messages, and ends or extends their leases.

use xxhash_rust::xxh3::xxh3_64;

use super::Queue;
use crate::apply::context::WriteResult;
use crate::collection::Stored;
use crate::limits::RUN_REPLY_BYTES;
use crate::queue::inspection::MessageState;
use crate::queue::job::Taker;
use crate::queue::layout::{
    JobStatus, LastTake, Naming, Status, Timer, last_take, load_status, message_reply, next_ready,
    receipt, timer,
};
use crate::queue::operation::Receipt;
use crate::queue::results::LeaseTerms;
use crate::queue::settings::{QueueSetting, RETRY_DELAY_MS};
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::{EngineError, Result};

/// The reason that a dead letter gets if its worker gave none.
const UNEXPLAINED: &[u8] = b"it was returned";

/// A message that has just been leased.
struct Leased {
    id: u64,
    status: Status,
    reply: Reply,
}

impl Queue<'_> {
    pub(super) fn lease(&mut self, count: u32, visible_ms: Option<u64>) -> Result<Reply> {
        let visible_ms = visible_ms.unwrap_or(self.setting(QueueSetting::VisibilityMs));
        let leased = self.lease_ready(count, visible_ms)?;
        Ok(Reply::Array(leased.into_iter().map(|message| message.reply).collect()))
    }

    /// Leases messages to a worker that numbers its requests. If the request is a retry, the worker
    /// gets the messages of the earlier attempt instead.
    pub(super) fn lease_once(
        &mut self,
        count: u32,
        visible_ms: Option<u64>,
        taker: Taker,
    ) -> WriteResult {
        let lease_ms = visible_ms.unwrap_or(self.state.settings.worker_lease_ms());
        let element = last_take(&taker.name);

        let mut leased = match self.recall::<LastTake>(&element)? {
            // The request was delayed, and its worker is no longer waiting for the reply.
            Some(last) if last.sequence > taker.sequence => {
                return Err(Refusal::StaleTake.into());
            }
            Some(last) if last.sequence == taker.sequence => {
                self.lease_again(&last.receipts, lease_ms)?
            }
            _ => Vec::new(),
        };
        if leased.is_empty() {
            leased = self.lease_ready(count, lease_ms)?;
        }

        if !leased.is_empty() {
            let receipt = |Leased { id, status, .. }: &Leased| Receipt {
                id: *id,
                delivery: status.deliveries,
            };
            let receipts = leased.iter().map(receipt).collect();
            let last = LastTake { sequence: taker.sequence, receipts };
            self.remember(element, self.now.saturating_add(lease_ms), last)?;
        }

        let with_terms = |Leased { status, mut reply, .. }| {
            let timeout_ms = status.job.deadline.saturating_sub(self.now);
            LeaseTerms { lease_ms, timeout_ms }.append_to(&mut reply);
            reply
        };
        Ok(Reply::Array(leased.into_iter().map(with_terms).collect()))
    }

    fn lease_ready(&mut self, count: u32, visible_ms: u64) -> Result<Vec<Leased>> {
        let count = u64::from(count).min(self.state.free_leases()) as u32;
        let mut leased = Vec::new();
        let mut bytes = 0;

        self.refill_head()?;
        for (rank, id) in next_ready(&self.elements, &self.state, count)? {
            // Messages that do not fit into the reply stay ready.
            if bytes > RUN_REPLY_BYTES {
                break;
            }

            let missing = || EngineError::new("lease a message", "the message's status is missing");
            let old = load_status(&self.elements, id)?.ok_or_else(missing)?;
            self.remove_first_ready(rank, id);
            if old.has_expired(self.now) {
                self.remove_message(id, old)?;
                continue;
            }

            let job = JobStatus { deadline: self.deadline_of(old), ..old.job };
            let until = job.limit(self.now.saturating_add(visible_ms));
            let deliveries = old.deliveries.saturating_add(1);
            let state = MessageState::Leased;
            let new = Status { state, deliveries, until, job, ..old };
            let receipt = (visible_ms > 0).then(|| receipt(id, deliveries));
            let reply = message_reply(&self.elements, id, new, receipt)?;
            bytes += reply.value_bytes();
            leased.push(Leased { id, status: new, reply });

            // Without a lease duration, the message is acknowledged immediately.
            if visible_ms == 0 {
                self.remove_message(id, old)?;
            } else {
                self.set_status(id, Some(old), new);
                self.begin_wait(id, state, until);
            }
        }

        // A queue can be above a limit that was lowered, but it then grants nothing.
        let limit = self.setting(QueueSetting::MaxLeased);
        debug_assert!(
            leased.is_empty() || limit == 0 || self.state.leased <= limit,
            "a queue must not grant more leases than its limit allows"
        );
        Ok(leased)
    }

    /// Returns the time by which a delivery that starts now must end, or 0 if it has no time limit.
    fn deadline_of(&self, status: Status) -> u64 {
        let limits = [status.job.timeout_ms, self.setting(QueueSetting::TimeoutMs)];
        let timeout_ms = limits.into_iter().find(|ms| *ms > 0);
        timeout_ms.map_or(0, |ms| self.now.saturating_add(ms))
    }

    /// Returns the messages whose `receipts` are still valid, and renews their leases.
    fn lease_again(&mut self, receipts: &[Receipt], lease_ms: u64) -> Result<Vec<Leased>> {
        let mut leased = Vec::new();
        for Receipt { id, delivery } in receipts.iter().copied() {
            let Some(status) = self.renewable_status(Receipt { id, delivery })? else { continue };
            self.move_lease_end(id, status, status.until.max(self.now.saturating_add(lease_ms)));

            let reply = message_reply(&self.elements, id, status, Some(receipt(id, delivery)))?;
            leased.push(Leased { id, status, reply });
        }
        Ok(leased)
    }

    /// Sets leases to end `visible_ms` from now. Returns the number of valid receipts.
    pub(super) fn extend(&mut self, receipts: &[Receipt], visible_ms: u64) -> Result<Reply> {
        let mut valid = 0;
        for receipt in receipts {
            let Some(status) = self.renewable_status(*receipt)? else { continue };
            self.move_lease_end(receipt.id, status, self.now.saturating_add(visible_ms.max(1)));
            valid += 1;
        }
        Ok(Reply::from_size(valid))
    }

    fn move_lease_end(&mut self, id: u64, old: Status, until: u64) {
        let until = old.job.limit(until);
        self.end_lease(id, old);
        self.set_status(id, Some(old), Status { until, ..old });
        self.begin_wait(id, MessageState::Leased, until);
    }

    /// Counts a failed attempt for each leased message. Returns the number of valid receipts.
    pub(super) fn fail(
        &mut self,
        receipts: &[Receipt],
        delay_ms: u64,
        reason: &[u8],
    ) -> WriteResult {
        if self.state.is_format_4() && !self.is_embedded {
            self.check_retry_delay(receipts, delay_ms, |status| !self.is_last_delivery(status))?;
        }

        let reason = if reason.is_empty() { UNEXPLAINED } else { reason };
        Ok(self.for_each_leased(receipts, |queue, id, status| match delay_ms {
            0 => queue.retry(id, status, queue.retry_delay_ms(status), reason),
            _ if queue.is_last_attempt(status) => queue.make_dead(id, status, reason),
            _ => queue.delay(id, status, delay_ms),
        })?)
    }

    /// Returns leased messages to the queue without counting an attempt. Returns the number of
    /// valid receipts.
    pub(super) fn postpone(&mut self, receipts: &[Receipt], delay_ms: u64) -> WriteResult {
        self.check_retry_delay(receipts, delay_ms, |_| true)?;

        Ok(self.for_each_leased(receipts, |queue, id, old| {
            let new = Status { forgiven: old.forgiven.saturating_add(1), ..old };
            queue.set_status(id, Some(old), new);
            queue.delay(id, new, delay_ms)
        })?)
    }

    /// Turns leased messages into dead letters. Returns the number of valid receipts.
    pub(super) fn reject(&mut self, receipts: &[Receipt], reason: &[u8]) -> Result<Reply> {
        let reason = if reason.is_empty() { UNEXPLAINED } else { reason };
        self.for_each_leased(receipts, |queue, id, status| queue.make_dead(id, status, reason))
    }

    /// Counts a failed attempt for a message whose lease has expired.
    pub(super) fn expire_lease(&mut self, id: u64, status: Status) -> Result<()> {
        self.state.leased = self.state.leased.saturating_sub(1);
        if status.job.is_withdrawn() {
            return self.remove_message(id, status);
        }

        // If a job crashes its worker, the leases of the worker's other jobs expire at the same
        // time. Spreading the retries keeps these jobs from sharing every further crash.
        let mut delay_ms = self.retry_delay_ms(status);
        if self.state.is_format_5() && delay_ms > 0 {
            let jitter_ms = xxh3_64(&(id, status.deliveries).encode()) % delay_ms;
            delay_ms = (delay_ms + jitter_ms).min(self.state.settings.retry_delay_max_ms());
        }

        let has_timed_out = (1..=status.until).contains(&status.job.deadline);
        let reason = if has_timed_out { "its time limit ran out" } else { "its lease ended" };
        self.retry(id, status, delay_ms, reason.as_bytes())
    }

    /// Retries a failed message after the queue's retry delay. The message becomes a dead letter
    /// instead if it has no attempts left, or would expire during the delay.
    fn retry(&mut self, id: u64, old: Status, delay_ms: u64, reason: &[u8]) -> Result<()> {
        if self.is_last_attempt(old) || old.expires_within(self.now, delay_ms) {
            return self.make_dead(id, old, reason);
        }
        self.delay(id, old, delay_ms)
    }

    /// Makes a message whose lease has ended ready after `delay_ms`.
    fn delay(&mut self, id: u64, old: Status, delay_ms: u64) -> Result<()> {
        if delay_ms == 0 || old.has_expired(self.now) {
            return self.make_ready(id, old);
        }

        let until = self.now.saturating_add(delay_ms);
        let state = MessageState::Delayed;
        self.set_status(id, Some(old), Status { state, until, ..old });
        self.begin_wait(id, state, until);
        Ok(())
    }

    /// Rejects a delay during which one of the messages would expire, unless `is_retried` says that
    /// the delay does not apply to that message.
    fn check_retry_delay(
        &self,
        receipts: &[Receipt],
        delay_ms: u64,
        is_retried: impl Fn(Status) -> bool,
    ) -> WriteResult<()> {
        for receipt in receipts.iter().filter(|_| delay_ms > 0) {
            if let Some(status) = self.leased_status(*receipt)?
                && is_retried(status)
                && status.expires_within(self.now, delay_ms)
            {
                return Err(Refusal::DelayOutlastsTtl.into());
            }
        }
        Ok(())
    }

    fn retry_delay_ms(&self, status: Status) -> u64 {
        // The library redelivers immediately. It cannot store that as a setting, because a queue
        // with custom settings remains a key when it is empty.
        if self.is_embedded && self.setting(QueueSetting::RetryDelayMs) == RETRY_DELAY_MS {
            return 0;
        }
        self.state.settings.retry_delay_ms(status.counted_deliveries())
    }

    /// Returns whether a message that has just failed cannot be retried, whatever the delay.
    fn is_last_attempt(&self, status: Status) -> bool {
        // Below feature level 6, and in the library, a message that has expired is dropped instead.
        let keeps_expired = self.state.is_format_6() && !self.is_embedded;
        self.is_last_delivery(status) || (keeps_expired && status.has_expired(self.now))
    }

    fn is_last_delivery(&self, status: Status) -> bool {
        let limit = self.setting(QueueSetting::MaxDeliveries);
        limit > 0 && u64::from(status.counted_deliveries()) >= limit
    }

    /// Returns the status of the message that `receipt` refers to, or `None` if the receipt is no
    /// longer valid.
    fn leased_status(&self, receipt: Receipt) -> Result<Option<Status>> {
        Ok(load_status(&self.elements, receipt.id)?.filter(|status| {
            let is_leased = status.state == MessageState::Leased && status.until > self.now;
            is_leased && status.deliveries == receipt.delivery
        }))
    }

    /// Like [`Queue::leased_status`], but returns `None` for a cancelled message, which tells its
    /// worker to stop.
    fn renewable_status(&self, receipt: Receipt) -> Result<Option<Status>> {
        Ok(self.leased_status(receipt)?.filter(|status| status.job.naming != Naming::Cancelled))
    }

    /// Ends the lease of each message whose receipt is still valid, and calls `act` with the
    /// message. A message that has been replaced or cancelled is removed instead. Returns the
    /// number of valid receipts.
    pub(super) fn for_each_leased(
        &mut self,
        receipts: &[Receipt],
        mut act: impl FnMut(&mut Self, u64, Status) -> Result<()>,
    ) -> Result<Reply> {
        let mut valid = 0;
        for receipt @ Receipt { id, .. } in receipts.iter().copied() {
            let Some(status) = self.leased_status(receipt)? else { continue };
            self.end_lease(id, status);
            if status.job.is_withdrawn() {
                self.remove_message(id, status)?;
            } else {
                act(self, id, status)?;
            }
            valid += 1;
        }
        Ok(Reply::from_size(valid))
    }

    fn end_lease(&mut self, id: u64, status: Status) {
        self.state.leased = self.state.leased.saturating_sub(1);
        self.elements.remove_existing(timer(status.until, &Timer::EndWait(id)), 1);
    }
}
