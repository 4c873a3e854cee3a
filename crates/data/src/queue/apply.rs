//! Applies writes to queues. Every write first fires the timers that are due.

mod dead_letters;
mod groups;
mod id_index;
mod leases;
mod push;
mod ready;
mod recent;
mod schedule;
mod timers;

use bytes::Bytes;
use flin_storage::ids::FeatureLevel;

use crate::apply::collection::Collection;
use crate::apply::context::{ApplyContext, WriteResult, result_to_reply};
use crate::apply::unique_ids::UniqueIds;
use crate::collection::{Elements, Stored};
use crate::keys::Kind;
use crate::queue::inspection::MessageState;
use crate::queue::job::{Job, ScheduleChange};
use crate::queue::layout::{Status, Timer, body, load_schedule, load_status, status, timer};
use crate::queue::operation::QueueWrite;
use crate::queue::settings::QueueSetting;
use crate::queue::state::{DeadLetterSweep, QueueState};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::timers::record::indexed_time;
use crate::topic::operation::split_shard;
use flin_storage::engine::Result;

/// The maximum number of timers that fire before a write. Any remaining timers fire before
/// subsequent writes.
const TIMERS_MAX: usize = 1_000;

struct Queue<'o> {
    elements: Collection<'o>,
    state: QueueState,
    now: u64,
    /// Whether the queue belongs to an embedded database, whose library documents its own rules for
    /// failed messages.
    is_embedded: bool,
    /// The number of timers that may still fire, or of messages that may still be dropped or
    /// examined.
    budget: usize,
    /// The FIFO groups that have lost their active message.
    vacated: Vec<u64>,
    /// The number of waiting workers to wake, in addition to the number that the write implies.
    wakeups: usize,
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
    let allows_format_5 = context.allows_format_5();
    let allows_format_6 = context.allows_format_6();
    let is_embedded = context.buffer.ledger.is_embedded;
    let Some((elements, mut ids)) = context.collection_with_ids(key, Kind::Queue)? else {
        return Ok(None);
    };

    let mut state = QueueState::decode(&elements.metadata)?;
    if allows_format_4 {
        state.level = state.level.max(FeatureLevel::FOURTH);
    }
    if allows_format_5 {
        state.upgrade_to_format_5();
    }
    if allows_format_6 {
        state.level = FeatureLevel::SIXTH;
    }
    let leasable_before = state.leasable_count();
    let mut queue =
        Queue { elements, state, now, is_embedded, budget, vacated: Vec::new(), wakeups: 0 };

    queue.fire_timers(&mut ids)?;
    let result = change(&mut queue, &mut ids)?;
    queue.activate_successors()?;
    if queue.state.is_format_4() {
        queue.shrink()?;
    }
    queue.expire_dead_letters()?;

    let Queue { mut elements, mut state, budget: left, mut wakeups, .. } = queue;
    // Under a lease limit, each lease that ends lets a waiting worker proceed.
    if state.settings.get(QueueSetting::MaxLeased) > 0 {
        wakeups += state.leasable_count().saturating_sub(leasable_before) as usize;
    }

    let is_empty = elements.extent().count == 0;
    if is_empty && state.is_format_4() {
        state.next_timer = u64::MAX;
    }

    elements.metadata = state.encode(is_empty);
    elements.finish();

    context.note_timer(indexed_time(state.next_timer).filter(|_| state.is_format_4()));
    context.command.effects.filled.extend((wakeups > 0).then(|| (key.clone(), wakeups)));
    Ok(Some((result, budget - left)))
}

impl Queue<'_> {
    fn setting(&self, setting: QueueSetting) -> u64 {
        self.state.settings.get(setting)
    }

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
        self.state.pinned = self.state.pinned.saturating_sub(old.is_pinned().into());
        self.release_name(id, old)?;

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

    /// Rejects messages that belong in another shard than the one at `key`. `required_shards` has
    /// the shard of each message that must go to a specific one.
    fn check_shard(
        &self,
        key: &Bytes,
        to_shard: bool,
        mut required_shards: impl Iterator<Item = u32>,
    ) -> WriteResult<()> {
        let own_shard = || if to_shard { split_shard(key).map(|parts| parts.1) } else { Some(0) };
        let is_orphaned = to_shard && self.state.settings.shards() == 1;
        if is_orphaned || required_shards.any(|shard| Some(shard) != own_shard()) {
            return Err(Refusal::NoShard.into());
        }
        Ok(())
    }

    fn change(&mut self, key: &Bytes, write: QueueWrite, ids: &mut UniqueIds<'_>) -> WriteResult {
        let shards = self.state.settings.shards();
        Ok(match write {
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard } => {
                let grouped = messages.iter().filter(|message| message.group.is_some());
                self.check_shard(
                    key,
                    to_shard,
                    grouped.filter_map(|message| message.shard(shards)),
                )?;
                self.check_delay(delay_ms, ttl_ms)?;

                let job = |message| Job { message, priority, delay_ms, ttl_ms, ..Job::default() };
                self.push_all(messages.into_iter().map(job), ids)?
            }
            QueueWrite::Add { jobs, to_shard } => {
                self.check_shard(key, to_shard, jobs.iter().filter_map(|job| job.shard(shards)))?;
                self.add_all(jobs, ids)?
            }
            QueueWrite::Cancel { job_id } => Reply::from_size(self.cancel(&job_id, None)?),
            QueueWrite::CancelOne { job_id, id } => {
                Reply::from_size(self.cancel(&job_id, Some(id))?)
            }
            QueueWrite::Lease { count, visible_ms, taker: None } => {
                self.lease(count, visible_ms)?
            }
            QueueWrite::Lease { count, visible_ms, taker: Some(taker) } => {
                self.lease_once(count, visible_ms, taker)?
            }
            QueueWrite::Acknowledge { receipts } => {
                self.for_each_leased(&receipts, Queue::remove_message)?
            }
            QueueWrite::Return { receipts, delay_ms, reason } => {
                self.fail(&receipts, delay_ms, &reason)?
            }
            QueueWrite::Postpone { receipts, delay_ms } => self.postpone(&receipts, delay_ms)?,
            QueueWrite::Reject { receipts, reason } => self.reject(&receipts, &reason)?,
            QueueWrite::Extend { receipts, visible_ms } => self.extend(&receipts, visible_ms)?,
            QueueWrite::Redrive { count, after, reason } => self.redrive(count, after, &reason)?,
            QueueWrite::RedriveOne { .. } if self.room() == 0 => {
                return Err(Refusal::QueueFull.into());
            }
            QueueWrite::RedriveOne { id } => self.redrive_one(id)?,
            QueueWrite::RemoveDead { id } => match load_status(&self.elements, id)? {
                Some(status) if status.state == MessageState::Dead => {
                    Reply::Int(self.remove_on_request(id, status)?.into())
                }
                _ => Reply::Int(0),
            },
            QueueWrite::Remove { ids } => {
                let mut removed = 0;
                for id in ids {
                    let Some(status) = load_status(&self.elements, id)? else { continue };
                    removed += usize::from(self.remove_on_request(id, status)?);
                }
                Reply::from_size(removed)
            }
            QueueWrite::Purge => Reply::from_count(self.purge()?),
            QueueWrite::Delete => {
                // If the queue has default settings and its last messages have just expired, it
                // counts as not having existed.
                let existed = self.elements.extent.count > 0 || self.state.has_custom_settings();
                self.elements.clear();
                self.state = QueueState::default();
                Reply::Int(i64::from(existed))
            }
            QueueWrite::Configure { settings, schedule } => self.configure(settings, schedule)?,
        })
    }

    /// Removes everything but the settings and the schedule. Returns the number of messages.
    fn purge(&mut self) -> Result<u64> {
        let removed = self.state.live_count() + self.state.dead;
        let schedule = load_schedule(&self.elements)?;

        self.elements.clear();
        let QueueState { settings, level, .. } = self.state;
        self.state = QueueState { settings, level, ..QueueState::default() };

        if self.state.is_format_5() {
            self.store_schedule(&schedule)?;
        }
        Ok(removed)
    }

    fn configure(
        &mut self,
        changes: Vec<(QueueSetting, u64)>,
        schedule: Option<Box<ScheduleChange>>,
    ) -> WriteResult {
        let expires = self.elements.record().is_some_and(|record| record.expires.is_some());
        let mut settings = self.state.settings;
        for (setting, value) in changes {
            if setting == QueueSetting::Shards && value < self.setting(setting) {
                return Err(Refusal::FewerShards.into());
            }
            if setting == QueueSetting::Shards && value > 1 && expires {
                return Err(Refusal::SpreadQueue.into());
            }
            settings.set(setting, value);
        }
        settings.check()?;

        if settings.get(QueueSetting::DeadRetentionMs)
            != self.setting(QueueSetting::DeadRetentionMs)
        {
            self.state.sweep = DeadLetterSweep::default();
        }
        self.state.settings = settings;
        if let Some(schedule) = schedule {
            self.change_schedule(*schedule)?;
        }
        Ok(Reply::Ok)
    }
}
