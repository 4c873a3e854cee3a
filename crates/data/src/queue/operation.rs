//! The reads and writes of queues.
//!
//! A message is ready, delayed, leased or dead. A lease belongs to one consumer; if the message is
//! not acknowledged before it ends, the message is ready again, or dead after too many deliveries.
//! Ready messages are leased in the order of their priority, the highest first, and within a
//! priority in the order in which they were pushed. Of a FIFO group, only the first message that is
//! not dead can be ready or leased (ADR 64).

use std::str::FromStr;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::queue::inspection::Inspection;
use crate::queue::settings::{QUEUE_MS_MAX, QueueSetting};
use crate::refusal::{Refusal, check_key, check_name, check_value};

/// The highest priority; 0 is the lowest and the default.
pub const PRIORITY_MAX: u8 = 9;

/// The most messages that one operation leases, returns or redrives, whatever count it has.
pub const MESSAGES_MAX: u32 = 1_000;

/// A message as it is pushed.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// Its content.
    pub payload: Bytes,
    /// Names and values in turn, for the consumer.
    pub headers: Vec<Bytes>,
    /// The deduplication id: while the queue remembers a message that was pushed with the same one,
    /// this message is not pushed.
    #[wire(OptionalNames)]
    pub deduplication: Option<Bytes>,
    /// The name of its FIFO group, whose messages are leased one at a time and in order.
    #[wire(joined)]
    pub group: Option<Bytes>,
}

/// Identifies one delivery of a message, so that only the consumer that has it now can acknowledge,
/// return or extend it.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{id}-{delivery}")]
pub struct Receipt {
    /// The message.
    pub id: u64,
    /// How often the message had been delivered then, this time included.
    pub delivery: u32,
}

/// A write of a queue, which is created with its first message, and removed with its last unless it
/// has settings.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueWrite {
    /// Pushes messages. Returns an `Array` of `Int`, their ids; for a duplicate, the id of the
    /// first message.
    Push {
        messages: Vec<Message>,
        /// From 0 to [`PRIORITY_MAX`].
        priority: u8,
        /// The delay until they are ready, in milliseconds.
        delay_ms: u64,
        /// Their time to live in milliseconds; `None`: as configured.
        #[wire(OptionalMs)]
        ttl_ms: Option<u64>,
        /// Refuse the messages if the queue has only one shard. Otherwise a push to a shard of a
        /// queue that was deleted meanwhile would create it again.
        to_shard: bool,
    } = 1 | 9,
    /// Leases at most `count` ready messages. Returns an `Array` of them as [`QueueRead::Peek`]
    /// does; it may be empty.
    Lease {
        count: u32,
        /// The duration of the lease in milliseconds; `None`: as configured; 0: the messages are
        /// acknowledged at once.
        #[wire(OptionalMs)]
        visible_ms: Option<u64>,
    } = 2,
    /// Removes messages that are done. Returns `Int`: how many receipts were still valid.
    Acknowledge { receipts: Vec<Receipt> } = 3,
    /// Returns leased messages to the queue, where they are ready after `delay_ms`; 0: as
    /// configured. Those that are dead after this keep the `reason`. Returns `Int`: how many
    /// receipts were still valid.
    Return { receipts: Vec<Receipt>, delay_ms: u64, reason: Bytes } = 4,
    /// Makes leases end in `visible_ms` from now. Returns `Int`: how many receipts were still
    /// valid.
    Extend { receipts: Vec<Receipt>, visible_ms: u64 } = 5,
    /// Makes dead messages ready again, the oldest first, as if they had never been delivered.
    /// Returns an `Array` of `Int`: how many, and the id of the last one examined, or 0 if there
    /// are no more dead messages.
    Redrive {
        /// The most messages.
        count: u32,
        /// Only messages with greater ids.
        after: u64,
        /// Only messages whose reason contains this.
        reason: Bytes,
    } = 6,
    /// As [`QueueWrite::Redrive`] for one message. Returns `Int`: 1; 0 if it is not dead; below
    /// feature level 4, -1 if it stays dead, because its time to live is over and it would be
    /// removed.
    RedriveOne { id: u64 } = 11,
    /// Removes a dead message. Returns `Int`: 1, or 0 if it is not dead.
    RemoveDead { id: u64 } = 12,
    /// Removes messages unless they are leased. Returns `Int`: how many.
    Remove { ids: Vec<u64> } = 13,
    /// Removes every message, but not the settings. Returns `Int`: how many.
    Purge = 7,
    /// Removes the queue with its messages and settings. Returns `Int`: 1, or 0 if there was none.
    Delete = 10,
    /// Gives settings new values. Returns `Ok`.
    Configure { settings: Vec<(QueueSetting, u64)> } = 8,
}

/// A read of a queue. A missing queue is read as an empty one.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueRead {
    /// Returns an `Array` of at most `count` messages that would be leased next. Each is an `Array`
    /// of the id (`Int`), the receipt (`Bytes`, or `Nil` without a lease), the payload (`Bytes`),
    /// the number of deliveries (`Int`) and the headers (`Array`).
    Peek { count: u32 } = 1,
    /// Returns an `Array` of dead messages, the oldest first, as [`QueueRead::Peek`] does, but with
    /// the reason in place of the receipt.
    Dead { count: u32 } = 2,
    /// Returns an `Array` of `Int`: how many messages are ready, leased, delayed and dead.
    Lengths = 3,
    /// Returns an `Array` of `Int`: the value of each [`QueueSetting`], in their order.
    Settings = 4,
    /// A read for people, which defines the reply.
    Inspect(Inspection) = 5,
    /// Returns `Int`: how many messages belong to FIFO groups.
    Grouped = 6,
    /// Returns an `Array` of `Int`: those of these ids that messages have.
    Existing { ids: Vec<u64> } = 7,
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
    /// The one among so many `shards` that has to get it: that of its group, or else the one that
    /// remembers its deduplication id.
    pub fn shard(&self, shards: u32) -> Option<u32> {
        let name = self.group.as_ref().or(self.deduplication.as_ref())?;
        Some((xxh3_64(name) % u64::from(shards)) as u32)
    }

    /// The number of its group, which is greater than any time and fits into a reply; 0 without
    /// one.
    pub(super) fn group_number(&self) -> u64 {
        self.group.as_ref().map_or(0, |name| xxh3_64(name) >> 2 | 1 << 62)
    }

    fn check(&self) -> Result<(), Refusal> {
        check_value(&self.payload)?;
        self.group.iter().try_for_each(check_name)?;
        self.headers.iter().chain(&self.deduplication).try_for_each(check_key)
    }
}

/// The form of the deduplication id and the group of a message: one byte with a bit for each, then
/// those that it has.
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

/// The form of an optional time: one more than its milliseconds, or 0 for none.
struct OptionalMs;

impl OptionalMs {
    fn put(ms: &Option<u64>, out: &mut impl Encoder) {
        ms.map_or(0, |ms| ms.saturating_add(1)).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Option<u64>, Malformed> {
        Ok(input.varint()?.checked_sub(1))
    }
}

fn check_ms(ms: u64) -> Result<(), Refusal> {
    if ms > QUEUE_MS_MAX { Err(Refusal::QueueSettingOutOfRange) } else { Ok(()) }
}

impl QueueWrite {
    pub(crate) fn is_of_level_4(&self) -> bool {
        match self {
            QueueWrite::Push { messages, .. } => messages.iter().any(|it| it.group.is_some()),
            QueueWrite::Configure { settings } => settings.iter().any(|it| it.0.is_of_level_4()),
            QueueWrite::Remove { .. } => true,
            _ => false,
        }
    }

    pub(crate) fn grows(&self) -> bool {
        matches!(self, QueueWrite::Push { .. })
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
            QueueWrite::Lease { visible_ms, .. } => check_ms(visible_ms.unwrap_or(0)),
            QueueWrite::Return { delay_ms, reason, .. } => {
                check_ms(*delay_ms).and_then(|()| check_key(reason))
            }
            QueueWrite::Extend { visible_ms, .. } => check_ms(*visible_ms),
            QueueWrite::Configure { settings } => {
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
