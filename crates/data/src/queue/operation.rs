//! The reads and writes of queues.
//!
//! A message is ready, delayed, leased or dead. A lease belongs to one consumer; if the message is not acknowledged before it
//! ends, the message is ready again, or dead after too many deliveries. Ready messages are leased in the order of their priority, the
//! highest first, and within a priority in the order in which they were pushed.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_byte_strings, put_bytes, put_optional, put_varint};
use crate::queue::inspection::Inspection;
use crate::queue::settings::{QUEUE_MS_MAX, QueueSetting};
use crate::refusal::{Refusal, check_key, check_name, check_value};

/// The highest priority; 0 is the lowest and the default.
pub const PRIORITY_MAX: u8 = 9;

/// The most messages that one operation leases, returns or redrives, whatever count it has.
pub const MESSAGES_MAX: u32 = 1_000;

/// A message as it is pushed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// Its content.
    pub payload: Bytes,
    /// Names and values in turn, for the consumer.
    pub headers: Vec<Bytes>,
    /// The deduplication id: while the queue remembers a message that was pushed with the same one, this message is not pushed.
    pub deduplication: Option<Bytes>,
}

/// Identifies one delivery of a message, so that only the consumer that has it now can acknowledge, return or extend it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    /// The message.
    pub id: u64,
    /// How often the message had been delivered then, this time included.
    pub delivery: u32,
}

/// A write of a queue, which is created with its first message, and removed with its last unless it has settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueWrite {
    /// Pushes messages. Returns an `Array` of `Int`, their ids; for a duplicate, the id of the first message.
    Push {
        /// The messages.
        messages: Vec<Message>,
        /// From 0 to [`PRIORITY_MAX`].
        priority: u8,
        /// The delay until they are ready, in milliseconds.
        delay_ms: u64,
        /// Their time to live in milliseconds; `None`: as configured.
        ttl_ms: Option<u64>,
        /// Refuse the messages if the queue has only one shard. Otherwise a push to a shard of a queue that was deleted meanwhile would
        /// create it again.
        to_shard: bool,
    },
    /// Leases ready messages. Returns an `Array` of them as [`QueueRead::Peek`] does; it may be empty.
    Lease {
        /// The most messages.
        count: u32,
        /// The duration of the lease in milliseconds; `None`: as configured; 0: the messages are acknowledged at once.
        visible_ms: Option<u64>,
    },
    /// Removes messages that are done. Returns `Int`: how many receipts were still valid.
    Acknowledge {
        /// The receipts of the leased messages.
        receipts: Vec<Receipt>,
    },
    /// Returns leased messages to the queue. Returns `Int`: how many receipts were still valid.
    Return {
        /// The receipts of the leased messages.
        receipts: Vec<Receipt>,
        /// The delay until they are ready again, in milliseconds.
        delay_ms: u64,
        /// The reason, kept with messages that are dead after this.
        reason: Bytes,
    },
    /// Changes the end of leases. Returns `Int`: how many receipts were still valid.
    Extend {
        /// The receipts of the leased messages.
        receipts: Vec<Receipt>,
        /// The time from now until the leases end, in milliseconds.
        visible_ms: u64,
    },
    /// Makes dead messages ready again, the oldest first, as if they had never been delivered. Returns an `Array` of `Int`: how many, and
    /// the id of the last one examined, or 0 if there are no more dead messages.
    Redrive {
        /// The most messages.
        count: u32,
        /// Only messages with greater ids.
        after: u64,
        /// Only messages whose reason contains this.
        reason: Bytes,
    },
    /// As [`QueueWrite::Redrive`] for one message. Returns `Int`: 1; 0 if it is not dead; -1 if it stays dead, because its time to
    /// live is over and it would be removed.
    RedriveOne {
        /// The message.
        id: u64,
    },
    /// Removes a dead message. Returns `Int`: 1, or 0 if it is not dead.
    RemoveDead {
        /// The message.
        id: u64,
    },
    /// Removes every message, but not the settings. Returns `Int`: how many.
    Purge,
    /// Removes the queue with its messages and settings. Returns `Int`: 1, or 0 if there was none.
    Delete,
    /// Changes settings. Returns `Ok`.
    Configure {
        /// The settings to change, with their new values.
        settings: Vec<(QueueSetting, u64)>,
    },
}

/// A read of a queue. A missing queue is read as an empty one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueRead {
    /// Returns an `Array` of the messages that would be leased next. Each is an `Array` of the id (`Int`), the receipt (`Bytes`, or `Nil`
    /// without a lease), the payload (`Bytes`), the number of deliveries (`Int`) and the headers (`Array`).
    Peek {
        /// The most messages.
        count: u32,
    },
    /// Returns an `Array` of dead messages, the oldest first, as [`QueueRead::Peek`] does, but with the reason in place of the receipt.
    Dead {
        /// The most messages.
        count: u32,
    },
    /// Returns an `Array` of `Int`: how many messages are ready, leased, delayed and dead.
    Lengths,
    /// Returns an `Array` of `Int`: the value of each [`QueueSetting`], in their order.
    Settings,
    /// A read for people, which defines the reply.
    Inspect(Inspection),
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.id, self.delivery)
    }
}

impl FromStr for Receipt {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        let (id, delivery) = text.split_once('-').ok_or(Refusal::MalformedReceipt)?;
        let (id, delivery) = (id.parse(), delivery.parse());
        let (Ok(id), Ok(delivery)) = (id, delivery) else { return Err(Refusal::MalformedReceipt) };
        Ok(Receipt { id, delivery })
    }
}

impl Message {
    fn check(&self) -> Result<(), Refusal> {
        check_value(&self.payload)?;
        self.headers.iter().chain(&self.deduplication).try_for_each(check_key)
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.payload);
        put_byte_strings(out, &self.headers);
        put_optional(out, self.deduplication.as_ref());
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let (payload, headers) = (input.bytes()?, input.byte_strings()?);
        Ok(Message { payload, headers, deduplication: input.optional()? })
    }

    fn size_hint(&self) -> usize {
        let others = self.headers.iter().chain(&self.deduplication);
        self.payload.len() + 8 + others.map(|bytes| bytes.len() + 4).sum::<usize>()
    }
}

/// The most bytes that a receipt takes in a command, and a setting.
const RECEIPT_BYTES: usize = 15;
const SETTING_BYTES: usize = 11;

fn put_receipts(out: &mut Vec<u8>, receipts: &[Receipt]) {
    put_varint(out, receipts.len() as u64);
    for receipt in receipts {
        put_varint(out, receipt.id);
        put_varint(out, u64::from(receipt.delivery));
    }
}

fn take_receipts(input: &mut Decoder) -> Result<Vec<Receipt>, Malformed> {
    input.items(|input| Ok(Receipt { id: input.varint()?, delivery: input.small()? }))
}

fn check_ms(ms: u64) -> Result<(), Refusal> {
    if ms > QUEUE_MS_MAX { Err(Refusal::QueueSettingOutOfRange) } else { Ok(()) }
}

impl QueueWrite {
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
            | QueueWrite::Purge
            | QueueWrite::Delete => Ok(()),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard } => {
                out.push(if *to_shard { 9 } else { 1 });
                put_varint(out, messages.len() as u64);
                messages.iter().for_each(|message| message.put(out));
                out.push(*priority);
                put_varint(out, *delay_ms);
                put_varint(out, ttl_ms.map_or(0, |ms| ms.saturating_add(1)));
            }
            QueueWrite::Lease { count, visible_ms } => {
                out.push(2);
                put_varint(out, u64::from(*count));
                put_varint(out, visible_ms.map_or(0, |ms| ms.saturating_add(1)));
            }
            QueueWrite::Acknowledge { receipts } => {
                out.push(3);
                put_receipts(out, receipts);
            }
            QueueWrite::Return { receipts, delay_ms, reason } => {
                out.push(4);
                put_receipts(out, receipts);
                put_varint(out, *delay_ms);
                put_bytes(out, reason);
            }
            QueueWrite::Extend { receipts, visible_ms } => {
                out.push(5);
                put_receipts(out, receipts);
                put_varint(out, *visible_ms);
            }
            QueueWrite::Redrive { count, after, reason } => {
                out.push(6);
                put_varint(out, u64::from(*count));
                put_varint(out, *after);
                put_bytes(out, reason);
            }
            QueueWrite::RedriveOne { id } => {
                out.push(11);
                put_varint(out, *id);
            }
            QueueWrite::RemoveDead { id } => {
                out.push(12);
                put_varint(out, *id);
            }
            QueueWrite::Purge => out.push(7),
            QueueWrite::Delete => out.push(10),
            QueueWrite::Configure { settings } => {
                out.push(8);
                put_varint(out, settings.len() as u64);
                for (setting, value) in settings {
                    out.push(*setting as u8);
                    put_varint(out, *value);
                }
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a queue");
        Ok(match input.byte()? {
            number @ (1 | 9) => {
                let messages = input.items(Message::take)?;
                let (priority, delay_ms) = (input.byte()?, input.varint()?);
                QueueWrite::Push {
                    messages,
                    priority,
                    delay_ms,
                    ttl_ms: input.varint()?.checked_sub(1),
                    to_shard: number == 9,
                }
            }
            2 => {
                let count = input.small()?;
                QueueWrite::Lease { count, visible_ms: input.varint()?.checked_sub(1) }
            }
            3 => QueueWrite::Acknowledge { receipts: take_receipts(input)? },
            4 => {
                let (receipts, delay_ms) = (take_receipts(input)?, input.varint()?);
                QueueWrite::Return { receipts, delay_ms, reason: input.bytes()? }
            }
            5 => {
                QueueWrite::Extend { receipts: take_receipts(input)?, visible_ms: input.varint()? }
            }
            6 => {
                let (count, after) = (input.small()?, input.varint()?);
                QueueWrite::Redrive { count, after, reason: input.bytes()? }
            }
            11 => QueueWrite::RedriveOne { id: input.varint()? },
            12 => QueueWrite::RemoveDead { id: input.varint()? },
            7 => QueueWrite::Purge,
            10 => QueueWrite::Delete,
            8 => QueueWrite::Configure {
                settings: input.items(|input| {
                    let error = input.expected("setting of a queue");
                    let setting = QueueSetting::ALL.get(usize::from(input.byte()?)).copied();
                    Ok((setting.ok_or(error)?, input.varint()?))
                })?,
            },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        20 + match self {
            QueueWrite::Push { messages, .. } => messages.iter().map(Message::size_hint).sum(),
            QueueWrite::Acknowledge { receipts } | QueueWrite::Extend { receipts, .. } => {
                receipts.len() * RECEIPT_BYTES
            }
            QueueWrite::Return { receipts, reason, .. } => {
                receipts.len() * RECEIPT_BYTES + reason.len()
            }
            QueueWrite::Configure { settings } => settings.len() * SETTING_BYTES,
            QueueWrite::Redrive { reason, .. } => reason.len(),
            QueueWrite::Lease { .. }
            | QueueWrite::RedriveOne { .. }
            | QueueWrite::RemoveDead { .. }
            | QueueWrite::Purge
            | QueueWrite::Delete => 0,
        }
    }
}

impl QueueRead {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            QueueRead::Peek { count } => {
                out.push(1);
                put_varint(out, u64::from(*count));
            }
            QueueRead::Dead { count } => {
                out.push(2);
                put_varint(out, u64::from(*count));
            }
            QueueRead::Lengths => out.push(3),
            QueueRead::Settings => out.push(4),
            QueueRead::Inspect(inspection) => {
                out.push(5);
                inspection.put(out);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of a queue");
        Ok(match input.byte()? {
            1 => QueueRead::Peek { count: input.small()? },
            2 => QueueRead::Dead { count: input.small()? },
            3 => QueueRead::Lengths,
            4 => QueueRead::Settings,
            5 => QueueRead::Inspect(Inspection::take(input)?),
            _ => return Err(error),
        })
    }
}
