//! Applies writes to queues. Every write first fires the timers that are due.

mod dead_letters;
mod groups;
mod ready;
mod timers;

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::{ApplyContext, WriteError, WriteResult, result_to_reply};
use crate::apply::unique_ids::UniqueIds;
use crate::collection::{Elements, Stored};
use crate::keys::Kind;
use crate::limits::RUN_REPLY_BYTES;
use crate::queue::inspection::MessageState;
use crate::queue::layout::{
    Status, Timer, body, dead, deduplication, encode_body, id_of, load_status, message_reply,
    next_ready, receipt, status, timer,
};
use crate::queue::operation::{Message, QueueWrite, Receipt};
use crate::queue::settings::{QueueSetting, QueueSettings};
use crate::queue::state::QueueState;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::timers::record::indexed_time;
use crate::topic::operation::split_shard;
use flin_storage::engine::{EngineError, Result};

/// The maximum number of timers that fire before a write. Any remaining timers fire before
/// subsequent writes.
const TIMERS_MAX: usize = 1_000;

struct Queue<'o> {
    elements: Collection<'o>,
    state: QueueState,
    now: u64,
    /// The number of timers that may still fire, or of excess messages that may still be dropped.
    budget: usize,
    /// The FIFO groups that have lost their active message.
    vacated: Vec<u64>,
    /// The number of blocked messages that have become active.
    unblocked: usize,
}

pub(crate) fn apply(context: &mut ApplyContext<'_>, key: &Bytes, write: QueueWrite) -> WriteResult {
    let updated = update(context, key, TIMERS_MAX, |queue, ids| {
        result_to_reply(queue.change(key, write, ids))
    })?;
    Ok(updated.ok_or(Refusal::WrongType)?.0)
}

/// Fires up to `limit` timers of the queue at `key`, and returns the number that fired.
pub(crate) fn fire_timers(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    limit: usize,
) -> Result<usize> {
    let fired = update(context, key, limit, |_, _| Ok(()))?.map_or(0, |((), fired)| fired);
    context.command.effects.installed.extend((fired > 0).then(|| key.clone()));
    Ok(fired)
}

/// Runs `change` on the queue at `key`. Returns its result and the amount of `budget` that was
/// spent, or `None` if the key holds another data type.
fn update<T>(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    budget: usize,
    change: impl FnOnce(&mut Queue<'_>, &mut UniqueIds<'_>) -> Result<T>,
) -> Result<Option<(T, usize)>> {
    let now = context.now().0;
    let allows_format_4 = context.allows_format_4();
    let Some((elements, mut ids)) = context.collection_with_ids(key, Kind::Queue)? else {
        return Ok(None);
    };

    let mut state = QueueState::decode(&elements.metadata)?;
    state.is_format_4 |= allows_format_4;
    let mut queue = Queue { elements, state, now, budget, vacated: Vec::new(), unblocked: 0 };

    queue.fire_timers()?;
    let result = change(&mut queue, &mut ids)?;
    queue.activate_successors()?;
    if queue.state.is_format_4 {
        queue.shrink()?;
    }

    let Queue { mut elements, mut state, budget: left, unblocked, .. } = queue;
    let is_empty = elements.extent().count == 0;
    if is_empty && state.is_format_4 {
        state.next_timer = u64::MAX;
    }

    elements.metadata = state.encode(is_empty);
    elements.finish();

    context.note_timer(indexed_time(state.next_timer).filter(|_| state.is_format_4));
    context.command.effects.filled.extend((unblocked > 0).then(|| (key.clone(), unblocked)));
    Ok(Some((result, budget - left)))
}

impl Queue<'_> {
    /// Removes a message unless it is leased. Returns whether the message was removed.
    fn remove(&mut self, id: u64, status: Status) -> Result<bool> {
        match status.state {
            MessageState::Leased => return Ok(false),
            MessageState::Dead => return self.remove_dead(id),
            MessageState::Ready => self.remove_ready(status.rank(), id),
            MessageState::Blocked => self.unblock(status.group, id, 0)?,
            MessageState::Delayed => {
                self.state.delayed = self.state.delayed.saturating_sub(1);
                self.elements.remove_existing(timer(status.until, &Timer::EndWait(id)), 1);
            }
        }
        self.remove_message(id, status).map(|()| true)
    }

    /// Removes a message's body, status and expiry timer. The caller must already have taken the
    /// message out of the ready, delayed or leased messages.
    fn remove_message(&mut self, id: u64, old: Status) -> Result<()> {
        self.vacate(old);
        self.state.grouped = self.state.grouped.saturating_sub((old.group != 0).into());
        self.elements.remove_existing(body(id), old.bytes as usize);
        self.elements.remove_existing(status(id), old.encode().len());
        if old.expires > self.now {
            self.elements.remove(timer(old.expires, &Timer::Expire(id)))?;
        }
        Ok(())
    }

    fn set_status(&mut self, id: u64, old: Option<Status>, new: Status) {
        let element = status(id);
        let value = new.encode();
        match old {
            None => self.elements.insert_new(element, value),
            Some(old) => self.elements.replace(element, old.encode().len(), value),
        }
    }

    /// Makes a message ready, or removes it if it has expired.
    fn make_ready(&mut self, id: u64, old: Status) -> Result<()> {
        if old.has_expired(self.now) {
            return self.remove_message(id, old);
        }
        self.set_status(id, Some(old), Status { state: MessageState::Ready, ..old });
        self.add_ready(old.rank(), id);
        Ok(())
    }

    /// Counts a message as leased or delayed, and sets the timer that ends the lease or delay.
    fn begin_wait(&mut self, id: u64, state: MessageState, until: u64) {
        match state {
            MessageState::Leased => self.state.leased += 1,
            _ => self.state.delayed += 1,
        }
        self.set_timer(until, &Timer::EndWait(id), Bytes::copy_from_slice(&[state as u8]));
    }

    /// Returns a leased message to the queue. The message becomes ready, either immediately or
    /// after a delay, or becomes a dead letter if it has no attempts left.
    fn return_message(&mut self, id: u64, old: Status, delay_ms: u64, reason: &[u8]) -> Result<()> {
        let configured_ms = self.state.settings.retry_delay_ms(old.counted_deliveries());

        // Detect a message that would expire during the configured retry delay.
        let is_too_late =
            delay_ms == 0 && (1..=configured_ms).contains(&old.expires.saturating_sub(self.now));
        if self.is_last_delivery(old) || is_too_late {
            self.vacate(old);
            self.state.dead += 1;
            self.set_status(id, Some(old), Status { state: MessageState::Dead, ..old });
            self.elements.insert_new(dead(id), Bytes::copy_from_slice(reason));
            return Ok(());
        }

        let delay_ms = if delay_ms == 0 { configured_ms } else { delay_ms };
        if delay_ms == 0 || old.has_expired(self.now) {
            return self.make_ready(id, old);
        }

        let until = self.now.saturating_add(delay_ms);
        let state = MessageState::Delayed;
        self.set_status(id, Some(old), Status { state, until, ..old });
        self.begin_wait(id, state, until);
        Ok(())
    }

    fn is_last_delivery(&self, status: Status) -> bool {
        let limit = self.state.settings.get(QueueSetting::MaxDeliveries);
        limit > 0 && u64::from(status.counted_deliveries()) >= limit
    }

    /// Returns the reason to reject `write` on the queue at `key`, if one is known before the write
    /// starts.
    fn check_write(&self, key: &Bytes, write: &QueueWrite) -> Result<Option<Refusal>> {
        let settings = self.state.settings;
        match *write {
            QueueWrite::Push { ref messages, delay_ms, ttl_ms, to_shard, .. } => {
                let own_shard =
                    || if to_shard { split_shard(key).map(|parts| parts.1) } else { Some(0) };
                let is_misplaced = |message: &Message| {
                    message.group.is_some() && message.shard(settings.shards()) != own_shard()
                };
                if (to_shard && settings.shards() == 1) || messages.iter().any(is_misplaced) {
                    return Ok(Some(Refusal::NoShard));
                }

                let ttl_ms = ttl_ms.unwrap_or(settings.get(QueueSetting::RetentionMs));
                let outlasts = self.state.is_format_4 && (1..=delay_ms).contains(&ttl_ms);
                Ok(outlasts.then_some(Refusal::DelayOutlastsTtl))
            }
            QueueWrite::Return { ref receipts, delay_ms: delay_ms @ 1.., .. }
                if self.state.is_format_4 =>
            {
                for receipt in receipts {
                    if let Some(status) = self.leased_status(receipt)?
                        && !self.is_last_delivery(status)
                        && (1..=delay_ms).contains(&status.expires.saturating_sub(self.now))
                    {
                        return Ok(Some(Refusal::DelayOutlastsTtl));
                    }
                }
                Ok(None)
            }
            QueueWrite::RedriveOne { .. } if self.room() == 0 => Ok(Some(Refusal::QueueFull)),
            _ => Ok(None),
        }
    }

    fn change(&mut self, key: &Bytes, write: QueueWrite, ids: &mut UniqueIds<'_>) -> WriteResult {
        if let Some(refusal) = self.check_write(key, &write)? {
            return Err(refusal.into());
        }
        Ok(match write {
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, .. } => {
                let mut pushed = Vec::with_capacity(messages.len());
                for message in messages {
                    pushed.push(match self.push(message, priority, delay_ms, ttl_ms, ids) {
                        // Once any message has been pushed, the reply must include its id, so
                        // report later errors per message.
                        Err(WriteError::Refused(refusal)) if !pushed.is_empty() => refusal.into(),
                        id => Reply::Int(id? as i64),
                    });
                }
                Reply::Array(pushed)
            }
            QueueWrite::Lease { count, visible_ms } => self.lease(count, visible_ms)?,
            QueueWrite::Acknowledge { receipts } => {
                self.for_each_leased(&receipts, Queue::remove_message)?
            }
            QueueWrite::Return { receipts, delay_ms, reason } => {
                let reason = if reason.is_empty() { &b"it was returned"[..] } else { &reason };
                self.for_each_leased(&receipts, |queue, id, status| {
                    queue.return_message(id, status, delay_ms, reason)
                })?
            }
            QueueWrite::Extend { receipts, visible_ms } => {
                let until = self.now.saturating_add(visible_ms.max(1));
                self.for_each_leased(&receipts, |queue, id, status| {
                    queue.set_status(id, Some(status), Status { until, ..status });
                    queue.begin_wait(id, MessageState::Leased, until);
                    Ok(())
                })?
            }
            QueueWrite::Redrive { count, after, reason } => self.redrive(count, after, &reason)?,
            QueueWrite::RedriveOne { id } => self.redrive_one(id)?,
            QueueWrite::RemoveDead { id } => Reply::Int(self.remove_dead(id)?.into()),
            QueueWrite::Remove { ids } => {
                let mut removed = 0;
                for id in ids {
                    let Some(status) = load_status(&self.elements, id)? else { continue };
                    removed += usize::from(self.remove(id, status)?);
                }
                Reply::from_size(removed)
            }
            QueueWrite::Purge => {
                let removed = self.state.live_count() + self.state.dead;
                self.elements.clear();
                let QueueState { settings, is_format_4, .. } = self.state;
                self.state = QueueState { settings, is_format_4, ..QueueState::default() };
                Reply::from_count(removed)
            }
            QueueWrite::Delete => {
                // If the queue has default settings and its last messages have just expired, it
                // counts as not having existed.
                let has_settings = self.state.settings != QueueSettings::default();
                let existed = self.elements.extent.count > 0 || has_settings;
                self.elements.clear();
                self.state = QueueState::default();
                Reply::Int(i64::from(existed))
            }
            QueueWrite::Configure { settings } => self.configure(settings)?,
        })
    }

    fn configure(&mut self, settings: Vec<(QueueSetting, u64)>) -> WriteResult {
        let shards = self.state.settings.get(QueueSetting::Shards);
        let expires = self.elements.record().is_some_and(|record| record.expires.is_some());
        for (_, wanted) in settings.iter().filter(|(setting, _)| *setting == QueueSetting::Shards) {
            if *wanted < shards {
                return Err(Refusal::FewerShards.into());
            }
            if *wanted > 1 && expires {
                return Err(Refusal::SpreadQueue.into());
            }
        }

        for (setting, value) in settings {
            self.state.settings.set(setting, value);
        }
        Ok(Reply::Ok)
    }

    fn push(
        &mut self,
        message: Message,
        priority: u8,
        delay_ms: u64,
        ttl_ms: Option<u64>,
        ids: &mut UniqueIds<'_>,
    ) -> WriteResult<u64> {
        if let Some(deduplication) = &message.deduplication
            && let Some(id) = self.find_duplicate(deduplication)?
        {
            return Ok(id);
        }

        let limit = self.state.settings.get(QueueSetting::MaxLength);
        if limit > 0 && self.state.live_count() >= limit && !self.drop_oldest()? {
            return Err(Refusal::QueueFull.into());
        }

        let id = ids.next().ok_or(Refusal::BatchTooLarge)?;
        let encoded = encode_body(&message);
        let ttl_ms = ttl_ms.unwrap_or(self.state.settings.get(QueueSetting::RetentionMs));
        let expires = if ttl_ms > 0 { self.now.saturating_add(ttl_ms) } else { 0 };
        let new = Status {
            priority,
            state: MessageState::Ready,
            deliveries: 0,
            forgiven: 0,
            until: if delay_ms > 0 { self.now.saturating_add(delay_ms) } else { 0 },
            expires,
            bytes: encoded.len() as u64,
            group: message.group_number(),
        };

        self.state.grouped += u64::from(new.group != 0);
        self.elements.insert_new(body(id), encoded);
        if expires > 0 {
            self.set_timer(expires, &Timer::Expire(id), Bytes::new());
        }
        if let Some(deduplication) = message.deduplication {
            self.remember_deduplication(deduplication, id)?;
        }
        self.enqueue(id, None, new)?;
        Ok(id)
    }

    /// Returns the id of the message that was pushed with this deduplication id, if the queue still
    /// remembers it.
    fn find_duplicate(&mut self, id: &Bytes) -> Result<Option<u64>> {
        let Some(value) = self.elements.get(&deduplication(id))? else { return Ok(None) };
        let Some((until, id)) = value.split_first_chunk::<8>() else { return Ok(None) };
        Ok((u64::from_be_bytes(*until) > self.now).then(|| id_of(id)))
    }

    fn remember_deduplication(&mut self, deduplication_id: Bytes, id: u64) -> Result<()> {
        let window_ms = self.state.settings.get(QueueSetting::DeduplicationMs);
        if window_ms == 0 {
            return Ok(());
        }
        let until = self.now.saturating_add(window_ms);
        let value = [until.to_be_bytes(), id.to_be_bytes()].concat();
        self.elements.put(deduplication(&deduplication_id), value.into())?;
        self.set_timer(until, &Timer::Forget(deduplication_id), Bytes::new());
        Ok(())
    }

    fn lease(&mut self, count: u32, visible_ms: Option<u64>) -> Result<Reply> {
        let visible_ms = visible_ms.unwrap_or(self.state.settings.get(QueueSetting::VisibilityMs));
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

            let until = self.now.saturating_add(visible_ms);
            let deliveries = old.deliveries.saturating_add(1);
            let state = MessageState::Leased;
            let new = Status { state, deliveries, until, ..old };
            let receipt = (visible_ms > 0).then(|| receipt(id, deliveries));
            let reply = message_reply(&self.elements, id, new, receipt)?;
            bytes += reply.value_bytes();
            leased.push(reply);

            // Without a lease duration, the message is acknowledged immediately.
            if visible_ms == 0 {
                self.remove_message(id, old)?;
            } else {
                self.set_status(id, Some(old), new);
                self.begin_wait(id, state, until);
            }
        }
        Ok(Reply::Array(leased))
    }

    /// Returns the status of the message that `receipt` refers to, or `None` if the receipt is no
    /// longer valid.
    fn leased_status(&self, receipt: &Receipt) -> Result<Option<Status>> {
        Ok(load_status(&self.elements, receipt.id)?.filter(|status| {
            let is_leased = status.state == MessageState::Leased && status.until > self.now;
            is_leased && status.deliveries == receipt.delivery
        }))
    }

    /// Ends the lease of each message whose receipt is still valid, and calls `act` with the
    /// message. Returns the number of valid receipts.
    fn for_each_leased(
        &mut self,
        receipts: &[Receipt],
        mut act: impl FnMut(&mut Self, u64, Status) -> Result<()>,
    ) -> Result<Reply> {
        let mut valid = 0;
        for receipt @ Receipt { id, .. } in receipts {
            let Some(status) = self.leased_status(receipt)? else { continue };
            self.state.leased = self.state.leased.saturating_sub(1);
            self.elements.remove_existing(timer(status.until, &Timer::EndWait(*id)), 1);
            act(self, *id, status)?;
            valid += 1;
        }
        Ok(Reply::from_size(valid))
    }
}
