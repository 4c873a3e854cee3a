//! Defines the read and write operations on queues.
//!
//! A message is ready, delayed, leased or dead. A lease belongs to one consumer. If the lease ends
//! before the message is acknowledged, the message becomes ready again, or becomes a dead letter
//! after too many deliveries. Ready messages are leased in priority order, highest first, and in
//! push order within a priority. In a FIFO group, only the first message that is not a dead letter
//! can be ready or leased (docs/internals/queues.md).

use std::str::FromStr;

use bytes::Bytes;
use flin_storage::ids::FeatureLevel;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::queue::inspection::Inspection;
use crate::queue::job::{Job, ScheduleChange, Taker};
use crate::queue::settings::{QUEUE_MS_MAX, QueueSetting};
use crate::refusal::{Refusal, check_key, check_name, check_value};

/// The highest priority. The lowest priority is 0, which is also the default.
pub const PRIORITY_MAX: u8 = 9;

/// The maximum number of messages that one operation leases, returns or redrives, regardless of the
/// requested count.
pub const MESSAGES_MAX: u32 = 1_000;

/// A message to push to a queue.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The message's content.
    pub payload: Bytes,
    /// Alternating header names and values, which are passed on to the consumer.
    pub headers: Vec<Bytes>,
    /// The deduplication id. The message is not pushed if the queue still remembers an earlier
    /// message with the same deduplication id.
    #[wire(OptionalNames)]
    pub deduplication: Option<Bytes>,
    /// The name of the message's FIFO group. Messages in a FIFO group are leased one at a time, in
    /// order.
    #[wire(joined)]
    pub group: Option<Bytes>,
}

/// The identifier of one delivery of a message. It ensures that only the consumer holding the
/// current lease can acknowledge the message, return it or extend the lease.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{id}-{delivery}")]
pub struct Receipt {
    /// The id of the message.
    pub id: u64,
    /// The message's delivery count at the time, including this delivery.
    pub delivery: u32,
}

/// A write operation on a queue. A queue is created with its first message, and is removed with its
/// last message unless it has custom settings.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueWrite {
    /// Pushes messages. Returns an `Array` of their ids (`Int`). For a duplicate, the array
    /// contains the id of the original message.
    Push {
        messages: Vec<Message>,
        /// The messages' priority, from 0 to [`PRIORITY_MAX`].
        priority: u8,
        /// The delay before the messages become ready, in milliseconds.
        delay_ms: u64,
        /// The messages' time to live in milliseconds, or `None` to use the queue's setting.
        #[wire(OptionalMs)]
        ttl_ms: Option<u64>,
        /// Whether to reject the messages if the queue has only one shard. Without this check, a
        /// push to a shard of a queue that has since been deleted would recreate the shard.
        to_shard: bool,
    } = 1 | 9,
    /// Adds jobs. Returns an `Array` with an [`Added`](crate::operation::Added) or a rejection for
    /// each job. `to_shard` is the same as for [`QueueWrite::Push`].
    Add { jobs: Vec<Job>, to_shard: bool } = 14,
    /// Removes the messages that have this deduplication id. A leased message is removed when its
    /// lease ends. Returns `Int`: the number of messages. If that exceeds [`MESSAGES_MAX`], more
    /// may be left.
    Cancel { job_id: Bytes } = 15,
    /// Like [`QueueWrite::Cancel`], but leaves every message other than `id` alone.
    CancelOne { job_id: Bytes, id: u64 } = 20,
    /// Leases up to `count` ready messages. Returns a possibly empty `Array` of messages in the
    /// same format as [`QueueRead::Peek`].
    Lease {
        count: u32,
        /// The lease duration in milliseconds, or `None` to use the queue's setting. With 0, the
        /// messages are acknowledged immediately.
        #[wire(OptionalMs)]
        visible_ms: Option<u64>,
        /// The worker, if the request may be retried. Each message in the reply then ends with its
        /// [`LeaseTerms`](crate::operation::LeaseTerms).
        taker: Option<Taker>,
    } = 2 | 19,
    /// Removes messages that have been processed. Returns `Int`: the number of receipts that were
    /// still valid.
    Acknowledge { receipts: Vec<Receipt> } = 3,
    /// Returns leased messages to the queue, where they become ready after `delay_ms`, or after the
    /// configured retry delay if `delay_ms` is 0. Messages that become dead letters as a result
    /// store `reason`. Returns `Int`: the number of receipts that were still valid.
    Return { receipts: Vec<Receipt>, delay_ms: u64, reason: Bytes } = 4,
    /// Like [`QueueWrite::Return`], but the delivery does not count as an attempt, and the messages
    /// are ready immediately if `delay_ms` is 0.
    Postpone { receipts: Vec<Receipt>, delay_ms: u64 } = 16,
    /// Like [`QueueWrite::Return`], but the messages become dead letters immediately.
    Reject { receipts: Vec<Receipt>, reason: Bytes } = 17,
    /// Sets leases to end `visible_ms` from now. Returns `Int`: the number of receipts that were
    /// still valid.
    Extend { receipts: Vec<Receipt>, visible_ms: u64 } = 5,
    /// Makes dead letters ready again, oldest first, as if they had never been delivered. Returns
    /// an `Array` of two `Int`s: the number of messages redriven, and the id of the last message
    /// examined (0 if there are no more dead letters).
    Redrive {
        /// The maximum number of messages.
        count: u32,
        /// An exclusive lower bound on the message ids.
        after: u64,
        /// A substring that a dead letter's reason must contain.
        reason: Bytes,
    } = 6,
    /// Like [`QueueWrite::Redrive`], but for a single message. Returns `Int`: 1, or 0 if the
    /// message is not a dead letter. Below feature level 4 and in embedded databases, an expired
    /// message stays a dead letter and the result is -1. From feature level 6, no redrive lets a
    /// unique message run alongside another one with its id, and the result is then -2.
    RedriveOne { id: u64 } = 11,
    /// Removes a dead letter. Returns `Int`: 1, or 0 if the message is not a dead letter.
    RemoveDead { id: u64 } = 12,
    /// Removes messages unless they are leased. Returns `Int`: the number of messages removed.
    Remove { ids: Vec<u64> } = 13,
    /// Removes all messages but keeps the settings and the schedule. Returns `Int`: the number of
    /// messages removed.
    Purge = 7,
    /// Removes the queue along with its messages and settings. Returns `Int`: 1, or 0 if the queue
    /// did not exist.
    Delete = 10,
    /// Changes the given settings, and optionally the schedule. Returns `Ok`.
    Configure { settings: Vec<(QueueSetting, u64)>, schedule: Option<Box<ScheduleChange>> } =
        8 | 18,
}

/// A read operation on a queue. A missing queue is treated as empty.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueRead {
    /// Returns an `Array` of at most `count` messages that would be leased next. Each is an `Array`
    /// of the id (`Int`), the receipt (`Bytes`, or `Nil` without a lease), the payload (`Bytes`),
    /// the number of deliveries (`Int`) and the headers (`Array`).
    Peek { count: u32 } = 1,
    /// Returns an `Array` of dead letters, oldest first. The format is the same as for
    /// [`QueueRead::Peek`], but with the reason in place of the receipt.
    Dead { count: u32 } = 2,
    /// Returns an `Array` of `Int`: the numbers of ready, leased, delayed and dead-lettered
    /// messages.
    Lengths = 3,
    /// Returns an `Array` of `Int`: the value of each [`QueueSetting`], in declaration order.
    Settings = 4,
    /// A read for administrators. The inspection defines the reply.
    Inspect(Inspection) = 5,
    /// Returns `Int`: the number of messages that must stay in their shard, because they belong to
    /// a FIFO group or have a unique id. From feature level 6, the number is at least 1 if a
    /// message may have any other deduplication id.
    Pinned = 6,
    /// Returns an `Array` of `Int`: the subset of `ids` that refer to existing messages.
    Existing { ids: Vec<u64> } = 7,
    /// Returns the [`QueueConfiguration`](crate::operation::QueueConfiguration) that applies at
    /// feature level 5.
    Configuration = 8,
    /// Returns the [description](crate::operation::MessageDescription) of the newest message with
    /// this deduplication id, or `Nil`. A message that can still run is preferred to a dead letter.
    Find { job_id: Bytes } = 9,
}

impl FromStr for Receipt {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        let (id, delivery) = text.split_once('-').ok_or(Refusal::MalformedReceipt)?;
        let id = id.parse();
        let delivery = delivery.parse();
        let (Ok(id), Ok(delivery)) = (id, delivery) else { return Err(Refusal::MalformedReceipt) };
        Ok(Receipt { id, delivery })
    }
}

impl Message {
    /// Returns the shard that must receive this message in a queue with `shards` shards: the shard
    /// of its FIFO group, or otherwise the shard that remembers its deduplication id.
    pub fn shard(&self, shards: u32) -> Option<u32> {
        self.group.as_ref().or(self.deduplication.as_ref()).map(|name| shard_of(name, shards))
    }

    /// Returns the number that identifies the message's FIFO group, or 0 if it has none. The number
    /// is greater than any timestamp but still fits in an integer reply.
    pub(super) fn group_number(&self) -> u64 {
        self.group.as_ref().map_or(0, |name| xxh3_64(name) >> 2 | 1 << 62)
    }

    pub(super) fn check(&self) -> Result<(), Refusal> {
        check_value(&self.payload)?;
        self.group.iter().try_for_each(check_name)?;
        self.headers.iter().chain(&self.deduplication).try_for_each(check_key)
    }
}

/// Returns the shard that is responsible for `name` in a queue with `shards` shards.
pub(super) fn shard_of(name: &[u8], shards: u32) -> u32 {
    (xxh3_64(name) % u64::from(shards)) as u32
}

/// The encoding of a message's deduplication id and FIFO group: one byte with a presence bit for
/// each, followed by the values that are present.
struct OptionalNames;

impl OptionalNames {
    fn put(deduplication: &Option<Bytes>, group: &Option<Bytes>, out: &mut impl Encoder) {
        (u8::from(deduplication.is_some()) | u8::from(group.is_some()) << 1).put(out);
        deduplication.iter().chain(group).for_each(|name| name.put(out));
    }

    fn take(input: &mut Decoder) -> Result<(Option<Bytes>, Option<Bytes>), Malformed> {
        let bits = input.take_as("flag", |bits: u8| (bits < 4).then_some(bits))?;
        let mut name = |bit: u8| (bits & bit != 0).then(|| input.take()).transpose();
        Ok((name(1)?, name(2)?))
    }
}

/// The encoding of an optional duration: its milliseconds plus one, or 0 for `None`.
struct OptionalMs;

impl OptionalMs {
    fn put(ms: &Option<u64>, out: &mut impl Encoder) {
        ms.map_or(0, |ms| ms.saturating_add(1)).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Option<u64>, Malformed> {
        Ok(input.varint()?.checked_sub(1))
    }
}

pub(super) fn check_ms(ms: u64) -> Result<(), Refusal> {
    if ms > QUEUE_MS_MAX { Err(Refusal::QueueSettingOutOfRange) } else { Ok(()) }
}

impl QueueWrite {
    /// Returns the lowest feature level of a log entry that may contain this write.
    pub fn required_level(&self) -> FeatureLevel {
        match self {
            QueueWrite::Push { messages, .. }
                if messages.iter().any(|message| message.group.is_some()) =>
            {
                FeatureLevel::FOURTH
            }
            QueueWrite::Configure { settings, schedule: None } => {
                let levels = settings.iter().map(|(setting, _)| setting.required_level());
                levels.max().unwrap_or(FeatureLevel::FIRST)
            }
            QueueWrite::Remove { .. } => FeatureLevel::FOURTH,
            QueueWrite::Add { .. }
            | QueueWrite::Cancel { .. }
            | QueueWrite::Lease { taker: Some(_), .. }
            | QueueWrite::Postpone { .. }
            | QueueWrite::Reject { .. }
            | QueueWrite::Configure { .. } => FeatureLevel::FIFTH,
            QueueWrite::CancelOne { .. } => FeatureLevel::SIXTH,
            _ => FeatureLevel::FIRST,
        }
    }

    pub(crate) fn grows(&self) -> bool {
        matches!(self, QueueWrite::Push { .. } | QueueWrite::Add { .. })
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, .. } => {
                if *priority > PRIORITY_MAX {
                    return Err(Refusal::QueueSettingOutOfRange);
                }
                check_ms(*delay_ms)?;
                check_ms(ttl_ms.unwrap_or(0))?;
                messages.iter().try_for_each(Message::check)
            }
            QueueWrite::Add { jobs, .. } => Job::check_all(jobs),
            QueueWrite::Cancel { job_id } | QueueWrite::CancelOne { job_id, .. } => {
                check_key(job_id)
            }
            QueueWrite::Lease { visible_ms: Some(0), taker: Some(_), .. } => {
                Err(Refusal::QueueSettingOutOfRange)
            }
            QueueWrite::Lease { visible_ms, taker, .. } => {
                taker.iter().try_for_each(|taker| check_name(&taker.name))?;
                check_ms(visible_ms.unwrap_or(0))
            }
            QueueWrite::Postpone { delay_ms, .. } => check_ms(*delay_ms),
            QueueWrite::Reject { reason, .. } => check_key(reason),
            QueueWrite::Return { delay_ms, reason, .. } => {
                check_ms(*delay_ms).and_then(|()| check_key(reason))
            }
            QueueWrite::Extend { visible_ms, .. } => check_ms(*visible_ms),
            QueueWrite::Configure { settings, schedule } => {
                schedule.as_deref().map_or(Ok(()), ScheduleChange::check)?;
                let allowed = settings.iter().all(|(setting, value)| setting.allows(*value));
                if allowed { Ok(()) } else { Err(Refusal::QueueSettingOutOfRange) }
            }
            QueueWrite::Redrive { reason, .. } => check_name(reason),
            QueueWrite::Acknowledge { .. }
            | QueueWrite::RedriveOne { .. }
            | QueueWrite::RemoveDead { .. }
            | QueueWrite::Remove { .. }
            | QueueWrite::Purge
            | QueueWrite::Delete => Ok(()),
        }
    }
}
