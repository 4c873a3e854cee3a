//! Writes of queues. Each one first fires the timers that are due: delays and leases end, messages expire, deduplication ids are
//! forgotten.
//!
//! A write may come at an earlier time than the one before: an optimistic transaction runs by the clock of its coordinator, and a
//! backup may be restored where the clocks are behind. So the time alone never proves that a timer has not fired.

mod dead_messages;

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::ApplyContext;
use crate::apply::unique_ids::UniqueIds;
use crate::collection::Elements;
use crate::keys::Kind;
use crate::limits::RUN_REPLY_BYTES;
use crate::queue::inspection::MessageState;
use crate::queue::layout::{
    Status, Timer, body, dead, deduplication, encode_body, first_behind_head, id_of, load_status,
    message_reply, next_ready, parse_timer, ready, receipt, status, timer,
};
use crate::queue::operation::{Message, QueueWrite, Receipt};
use crate::queue::settings::{QueueSetting, QueueSettings};
use crate::queue::state::{HEAD_MAX, QueueState};
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::{EngineError, Result};

/// The most timers that fire before one write; the others fire before the next ones.
const TIMERS_MAX: usize = 1_000;

/// The reply, or why nothing was done; the outer error is that of the engine.
type WriteResult<T = Reply> = Result<std::result::Result<T, Refusal>>;

struct Queue<'o> {
    elements: Collection<'o>,
    state: QueueState,
    now: u64,
}

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    write: QueueWrite,
) -> Result<Reply> {
    let now = context.now().0;
    let Some((elements, mut ids)) = context.collection_with_ids(key, Kind::Queue)? else {
        return Ok(Refusal::WrongType.into());
    };
    let state = QueueState::decode(&elements.metadata)?;
    let mut queue = Queue { elements, state, now };
    queue.fire_timers()?;
    let result = queue.change(write, &mut ids)?;
    let is_empty = queue.elements.extent().count == 0;
    queue.elements.metadata = queue.state.encode(is_empty);
    queue.elements.finish();
    let reply = result.unwrap_or_else(Reply::Refused);
    context.count_value_bytes(reply.value_bytes());
    Ok(reply)
}

impl Queue<'_> {
    fn fire_timers(&mut self) -> Result<()> {
        if self.now < self.state.next_timer {
            return Ok(());
        }
        let (mut due, mut next) = (Vec::new(), u64::MAX);
        let from = timer(self.state.timers_done_until, &Timer::EndWait(0));
        self.elements.visit_prefix(b"T", &from, &mut |element, _| {
            let Some((time, timer)) = parse_timer(element) else { return ControlFlow::Break(()) };
            if time > self.now || due.len() >= TIMERS_MAX {
                next = time;
                return ControlFlow::Break(());
            }
            due.push((Bytes::copy_from_slice(element), timer));
            ControlFlow::Continue(())
        })?;
        self.state.next_timer = next;
        self.state.timers_done_until = next.min(self.now);
        for (element, timer) in due {
            // A timer that fired before may have removed this one.
            if self.elements.remove(element)?.is_none() {
                continue;
            }
            match timer {
                Timer::EndWait(id) => self.end_wait(id)?,
                Timer::Expire(id) => self.expire(id)?,
                Timer::Forget(id) => self.forget_deduplication(&id)?,
            }
        }
        Ok(())
    }

    /// Ends the delay or the lease of a message.
    fn end_wait(&mut self, id: u64) -> Result<()> {
        let Some(status) = load_status(&self.elements, id)? else { return Ok(()) };
        match status.state {
            MessageState::Delayed => {
                self.state.delayed = self.state.delayed.saturating_sub(1);
                self.make_ready(id, status)?;
            }
            MessageState::Leased => {
                self.state.leased = self.state.leased.saturating_sub(1);
                self.return_message(id, status, 0, b"its lease ended")?;
            }
            MessageState::Ready | MessageState::Dead => {}
        }
        Ok(())
    }

    /// Removes a message whose time to live is over. Leased and dead ones are kept.
    fn expire(&mut self, id: u64) -> Result<()> {
        match load_status(&self.elements, id)? {
            Some(status) if status.state == MessageState::Ready => {
                self.remove_ready(status.rank(), id);
                self.remove_message(id, status)?;
            }
            Some(status) if status.state == MessageState::Delayed => {
                self.state.delayed = self.state.delayed.saturating_sub(1);
                self.elements.remove_existing(timer(status.until, &Timer::EndWait(id)), 1);
                self.remove_message(id, status)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Forgets a deduplication id, unless it was used again meanwhile.
    fn forget_deduplication(&mut self, id: &Bytes) -> Result<()> {
        if self.message_pushed_with(id)?.is_none() {
            self.elements.remove(deduplication(id))?;
        }
        Ok(())
    }

    /// Removes a message from the ready ones.
    fn remove_ready(&mut self, rank: usize, id: u64) {
        let messages = &mut self.state.ready[rank];
        messages.count = messages.count.saturating_sub(1);
        match messages.head.binary_search(&id) {
            Ok(index) => drop(messages.head.remove(index)),
            Err(_) => self.elements.remove_existing(ready(rank, id), 0),
        }
    }

    /// As [`Queue::remove_ready`] for the first message of a rank: later scans begin behind it.
    fn remove_first_ready(&mut self, rank: usize, id: u64) {
        self.remove_ready(rank, id);
        let first = &mut self.state.ready[rank].first;
        *first = (*first).max(id + 1);
    }

    /// Removes the body, the status and the expiry of a message that is not ready, delayed or leased any more.
    fn remove_message(&mut self, id: u64, old: Status) -> Result<()> {
        self.elements.remove_existing(body(id), old.bytes as usize);
        self.elements.remove_existing(status(id), old.encode().len());
        if old.expires > self.now {
            self.elements.remove(timer(old.expires, &Timer::Expire(id)))?;
        }
        Ok(())
    }

    fn set_status(&mut self, id: u64, old: Option<Status>, new: Status) {
        let (element, value) = (status(id), new.encode());
        match old {
            None => self.elements.insert_new(element, value),
            Some(old) => self.elements.replace(element, old.encode().len(), value),
        }
    }

    fn set_timer(&mut self, time: u64, what: &Timer, value: Bytes) {
        let done_until = &mut self.state.timers_done_until;
        if self.state.next_timer == u64::MAX {
            *done_until = (*done_until).max(self.now);
        }
        *done_until = (*done_until).min(time);
        self.state.next_timer = self.state.next_timer.min(time);
        self.elements.insert_new(timer(time, what), value);
    }

    /// Makes a message ready, or removes it if its time to live is over.
    fn make_ready(&mut self, id: u64, old: Status) -> Result<()> {
        if old.has_expired(self.now) {
            return self.remove_message(id, old);
        }
        self.set_status(id, Some(old), Status { state: MessageState::Ready, ..old });
        self.add_ready(old.rank(), id);
        Ok(())
    }

    fn add_ready(&mut self, rank: usize, id: u64) {
        let messages = &mut self.state.ready[rank];
        let behind_head = messages.behind_head();
        messages.count += 1;
        // The id that needs an element, because it is not in the head.
        let mut behind = Some(id);
        if behind_head == 0 || messages.head.last().is_some_and(|last| id < *last) {
            let index = messages.head.partition_point(|other| *other < id);
            messages.head.insert(index, id);
            behind = if messages.head.len() > HEAD_MAX { messages.head.pop() } else { None };
        }
        if let Some(id) = behind {
            // If it is the only one behind the head, scans can skip every tombstone before it.
            messages.first = if behind_head == 0 { id } else { messages.first.min(id) };
            self.elements.insert_new(ready(rank, id), Bytes::new());
        }
    }

    /// Moves the first ids into the head of the highest priority that has ready messages, if that head is empty.
    fn refill_head(&mut self) -> Result<()> {
        let Some(rank) = self.state.ready.iter().position(|ready| ready.count > 0) else {
            return Ok(());
        };
        let messages = &self.state.ready[rank];
        if !messages.head.is_empty() {
            return Ok(());
        }
        let count = messages.count.min(HEAD_MAX as u64) as usize;
        let head = first_behind_head(&self.elements, &self.state, rank, count)?;
        for id in &head {
            self.elements.remove_existing(ready(rank, *id), 0);
        }
        let messages = &mut self.state.ready[rank];
        messages.first = head.last().map_or(messages.first, |last| last + 1);
        messages.head = head;
        Ok(())
    }

    /// Counts a message as leased or delayed, and sets the timer that ends it.
    fn begin_wait(&mut self, id: u64, state: MessageState, until: u64) {
        match state {
            MessageState::Leased => self.state.leased += 1,
            _ => self.state.delayed += 1,
        }
        self.set_timer(until, &Timer::EndWait(id), Bytes::copy_from_slice(&[state as u8]));
    }

    /// Returns a leased message to the queue: ready at once or after a delay, or dead after too many deliveries.
    fn return_message(&mut self, id: u64, old: Status, delay_ms: u64, reason: &[u8]) -> Result<()> {
        let limit = self.state.settings.get(QueueSetting::MaxDeliveries);
        let deliveries = old.deliveries.saturating_sub(old.forgiven);
        if limit > 0 && u64::from(deliveries) >= limit {
            self.state.dead += 1;
            self.set_status(id, Some(old), Status { state: MessageState::Dead, ..old });
            self.elements.insert_new(dead(id), Bytes::copy_from_slice(reason));
            return Ok(());
        }
        if delay_ms == 0 || old.has_expired(self.now) {
            return self.make_ready(id, old);
        }
        let until = self.now.saturating_add(delay_ms);
        let state = MessageState::Delayed;
        self.set_status(id, Some(old), Status { state, until, ..old });
        self.begin_wait(id, state, until);
        Ok(())
    }

    fn change(&mut self, write: QueueWrite, ids: &mut UniqueIds<'_>) -> WriteResult {
        Ok(Ok(match write {
            QueueWrite::Push { to_shard: true, .. }
                if self.state.settings.get(QueueSetting::Shards) == 1 =>
            {
                return Ok(Err(Refusal::NoShard));
            }
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, .. } => {
                let mut pushed = Vec::with_capacity(messages.len());
                for message in messages {
                    match self.push(message, priority, delay_ms, ttl_ms, ids)? {
                        Ok(id) => pushed.push(Reply::Int(id as i64)),
                        // Once a message is pushed, the reply has to contain its id.
                        Err(refusal) if pushed.is_empty() => return Ok(Err(refusal)),
                        Err(refusal) => pushed.push(refusal.into()),
                    }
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
            QueueWrite::Purge => {
                let removed = self.state.live_count() + self.state.dead;
                self.elements.clear();
                self.state = QueueState { settings: self.state.settings, ..QueueState::default() };
                Reply::of_count(removed)
            }
            QueueWrite::Delete => {
                // A queue without settings whose last messages have just expired does not exist any more.
                let has_settings = self.state.settings != QueueSettings::default();
                let existed = self.elements.extent.count > 0 || has_settings;
                self.elements.clear();
                self.state = QueueState::default();
                Reply::Int(i64::from(existed))
            }
            QueueWrite::Configure { settings } => return Ok(self.configure(settings)),
        }))
    }

    fn configure(
        &mut self,
        settings: Vec<(QueueSetting, u64)>,
    ) -> std::result::Result<Reply, Refusal> {
        let shards = self.state.settings.get(QueueSetting::Shards);
        let expires = self.elements.record().is_some_and(|record| record.expires.is_some());
        for (_, wanted) in settings.iter().filter(|(it, _)| *it == QueueSetting::Shards) {
            if *wanted < shards {
                return Err(Refusal::FewerShards);
            }
            if *wanted > 1 && expires {
                return Err(Refusal::SpreadQueue);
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
            && let Some(id) = self.message_pushed_with(deduplication)?
        {
            return Ok(Ok(id));
        }
        let limit = self.state.settings.get(QueueSetting::MaxLength);
        if limit > 0 && self.state.live_count() >= limit && !self.drop_oldest()? {
            return Ok(Err(Refusal::QueueFull));
        }
        let Some(id) = ids.next() else { return Ok(Err(Refusal::BatchTooLarge)) };
        let encoded = encode_body(&message);
        let ttl_ms = ttl_ms.unwrap_or(self.state.settings.get(QueueSetting::RetentionMs));
        let expires = if ttl_ms > 0 { self.now.saturating_add(ttl_ms) } else { 0 };
        let mut new = Status {
            priority,
            state: MessageState::Ready,
            deliveries: 0,
            forgiven: 0,
            until: 0,
            expires,
            bytes: encoded.len() as u64,
        };
        self.elements.insert_new(body(id), encoded);
        if expires > 0 {
            self.set_timer(expires, &Timer::Expire(id), Bytes::new());
        }
        if let Some(deduplication) = message.deduplication {
            self.remember_deduplication(deduplication, id)?;
        }
        if delay_ms > 0 {
            new.state = MessageState::Delayed;
            new.until = self.now.saturating_add(delay_ms);
            self.begin_wait(id, new.state, new.until);
        } else {
            self.add_ready(new.rank(), id);
        }
        self.set_status(id, None, new);
        Ok(Ok(id))
    }

    /// The message that was pushed with this deduplication id, as long as it is remembered.
    fn message_pushed_with(&mut self, id: &Bytes) -> Result<Option<u64>> {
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

    /// Removes the oldest ready message of the lowest priority, if the queue is configured to. Returns whether there is room now.
    fn drop_oldest(&mut self) -> Result<bool> {
        if self.state.settings.get(QueueSetting::DropOldest) == 0 {
            return Ok(false);
        }
        let Some(rank) = self.state.ready.iter().rposition(|ready| ready.count > 0) else {
            return Ok(false);
        };
        let id = match self.state.ready[rank].head.first() {
            Some(id) => Some(*id),
            None => first_behind_head(&self.elements, &self.state, rank, 1)?.pop(),
        };
        let Some(id) = id else { return Ok(false) };
        let Some(status) = load_status(&self.elements, id)? else { return Ok(false) };
        self.remove_first_ready(rank, id);
        self.remove_message(id, status)?;
        Ok(true)
    }

    fn lease(&mut self, count: u32, visible_ms: Option<u64>) -> Result<Reply> {
        let visible_ms = visible_ms.unwrap_or(self.state.settings.get(QueueSetting::VisibilityMs));
        let (mut leased, mut bytes) = (Vec::new(), 0);
        self.refill_head()?;
        for (rank, id) in next_ready(&self.elements, &self.state, count)? {
            // Messages that do not fit into the reply stay ready.
            if bytes > RUN_REPLY_BYTES {
                break;
            }
            let Some(old) = load_status(&self.elements, id)? else {
                return Err(EngineError::new("lease a message", "its status is missing"));
            };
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
            if visible_ms == 0 {
                self.remove_message(id, old)?;
            } else {
                self.set_status(id, Some(old), new);
                self.begin_wait(id, state, until);
            }
        }
        Ok(Reply::Array(leased))
    }

    /// Ends the lease of each message whose receipt is still valid, and calls `act` with it. Returns how many there were.
    fn for_each_leased(
        &mut self,
        receipts: &[Receipt],
        mut act: impl FnMut(&mut Self, u64, Status) -> Result<()>,
    ) -> Result<Reply> {
        let mut valid = 0;
        for Receipt { id, delivery } in receipts {
            let Some(status) = load_status(&self.elements, *id)? else { continue };
            let is_leased = status.state == MessageState::Leased && status.until > self.now;
            if !is_leased || status.deliveries != *delivery {
                continue;
            }
            self.state.leased = self.state.leased.saturating_sub(1);
            self.elements.remove_existing(timer(status.until, &Timer::EndWait(*id)), 1);
            act(self, *id, status)?;
            valid += 1;
        }
        Ok(Reply::of_size(valid))
    }
}
