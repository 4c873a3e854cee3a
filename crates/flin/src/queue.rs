//! Queues, whose messages are leased and then redelivered if they are not acknowledged in time.

use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{
    Inspection, MESSAGES_MAX, Message as Pushed, MessagePage, MessagePosition, MessageState,
    QueueLengths, QueueMessage, QueueRead, QueueSetting, QueueWrite, Read, Receipt, Refusal, Reply,
    Write,
};

use crate::batch::{bytes, ttl_ms};
use crate::error::Result;
use crate::handle::{Flin, parse};

/// A queue in a database. It is a key like any other: deleting the key deletes the queue.
///
/// ```
/// use std::time::Duration;
/// # fn main() -> flin::Result<()> {
/// # let directory = tempfile::tempdir().expect("a directory");
/// # let db = flin::Flin::open(directory.path())?;
/// let mails = db.queue("mails");
/// mails.push("welcome ada")?;
/// while let Some(mail) = mails.take(Duration::from_secs(30))? {
///     println!("sending {:?}", mail.payload);
///     // Without this, the message is redelivered after 30 seconds.
///     mails.ack(&mail)?;
/// }
/// assert_eq!(mails.lengths()?.leased, 0);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Queue {
    db: Flin,
    key: Bytes,
}

/// The options for pushing a message.
#[derive(Clone, Debug, Default)]
pub struct Push {
    /// The priority, from 0 to 9. Messages with a higher priority are delivered first.
    pub priority: u8,
    /// The delay before the message can be delivered.
    pub delay: Duration,
    /// The time after which the message is deleted.
    pub ttl: Option<Duration>,
    /// The deduplication id. For the next five minutes, other messages with the same id are not
    /// added.
    pub deduplication: Option<Bytes>,
}

/// A message in a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The payload, as it was pushed.
    pub payload: Bytes,
    /// The number of times that the message has been delivered.
    pub deliveries: u32,
    /// The reason given in the message's last [`Queue::nack`], if the message is a dead letter.
    pub reason: Option<Bytes>,
    receipt: Receipt,
}

/// The number of messages in a queue, by state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lengths {
    /// Messages that can be delivered now.
    pub ready: u64,
    /// Messages that have been delivered and whose lease has not expired.
    pub leased: u64,
    /// Messages whose delay has not elapsed yet.
    pub delayed: u64,
    /// Dead letters, which are messages that have reached the delivery limit.
    pub dead: u64,
}

impl Flin {
    /// Returns the queue at `key`. The queue is created when the first message is pushed.
    pub fn queue(&self, key: impl AsRef<[u8]>) -> Queue {
        Queue { db: self.clone(), key: bytes(key) }
    }
}

impl Queue {
    fn write(&self, write: QueueWrite) -> Result<Reply> {
        self.db.database.write(Write::Queue { key: self.key.clone(), write })
    }

    fn read(&self, read: QueueRead) -> Result<Reply> {
        self.db.database.read(&Read::Queue { key: self.key.clone(), read })
    }

    /// Adds a message and returns its id.
    pub fn push(&self, payload: impl AsRef<[u8]>) -> Result<u64> {
        self.push_with(payload, Push::default())
    }

    /// Adds a message with options, and returns its id.
    pub fn push_with(&self, payload: impl AsRef<[u8]>, push: Push) -> Result<u64> {
        let Push { priority, delay, ttl, deduplication } = push;
        if ttl.is_some_and(|ttl| !delay.is_zero() && ttl <= delay) {
            return Err(Refusal::DelayOutlastsTtl.into());
        }

        let message = Pushed { payload: bytes(payload), deduplication, ..Pushed::default() };
        let ms = |duration| ttl_ms(duration).unsigned_abs();
        let write = QueueWrite::Push {
            messages: vec![message],
            priority,
            delay_ms: if delay.is_zero() { 0 } else { ms(delay) },
            ttl_ms: ttl.map(ms),
            to_shard: false,
        };
        Ok(parse::<Vec<u64>>(self.write(write)?).pop().unwrap_or(0))
    }

    /// Leases the next message, if there is one. The message is not redelivered until `lease` has
    /// elapsed.
    pub fn take(&self, lease: Duration) -> Result<Option<Message>> {
        let visible_ms = Some(ttl_ms(lease).unsigned_abs());
        let taken = self.write(QueueWrite::Lease { count: 1, visible_ms, taker: None })?;
        Ok(messages(taken, false).next())
    }

    /// Acknowledges a message, which removes it from the queue. Returns false if the lease has
    /// already expired, in which case the message has been or will be redelivered.
    pub fn ack(&self, message: &Message) -> Result<bool> {
        self.write(QueueWrite::Acknowledge { receipts: vec![message.receipt] }).map(parse)
    }

    /// Ends the lease of a message that could not be processed, so that it is redelivered after
    /// `delay`. Returns false if the lease has already expired.
    pub fn nack(
        &self,
        message: &Message,
        delay: Duration,
        reason: impl AsRef<[u8]>,
    ) -> Result<bool> {
        let delay_ms = if delay.is_zero() { 0 } else { ttl_ms(delay).unsigned_abs() };
        let receipts = vec![message.receipt];
        self.write(QueueWrite::Return { receipts, delay_ms, reason: bytes(reason) }).map(parse)
    }

    /// Extends the lease of a message so that it expires `lease` from now. Returns false if the
    /// lease has already expired.
    pub fn extend(&self, message: &Message, lease: Duration) -> Result<bool> {
        let visible_ms = ttl_ms(lease).unsigned_abs();
        self.write(QueueWrite::Extend { receipts: vec![message.receipt], visible_ms }).map(parse)
    }

    /// Sets the number of unacknowledged deliveries after which a message becomes a dead letter.
    /// The default is 16, and 0 means no limit.
    pub fn set_max_deliveries(&self, deliveries: u32) -> Result<()> {
        let settings = vec![(QueueSetting::MaxDeliveries, u64::from(deliveries))];
        self.write(QueueWrite::Configure { settings, schedule: None }).map(drop)
    }

    /// Returns up to 1,000 dead letters, oldest first.
    pub fn dead(&self) -> Result<Vec<Message>> {
        Ok(messages(self.read(QueueRead::Dead { count: u32::MAX })?, true).collect())
    }

    /// Makes up to 1,000 dead letters ready for delivery again. Returns the number of redriven
    /// messages.
    pub fn redrive(&self) -> Result<u64> {
        self.redrive_some(u32::MAX, "")
    }

    /// Makes up to `count` dead letters whose reason contains `reason` ready for delivery again.
    /// Returns the number of redriven messages. Messages whose time to live has expired remain dead
    /// letters.
    pub fn redrive_some(&self, count: u32, reason: impl AsRef<[u8]>) -> Result<u64> {
        let limit = count.min(MESSAGES_MAX);
        let reason = bytes(reason);
        let mut next = Some(MessagePosition::default());
        let mut redriven = 0;

        while let Some(from) = next.filter(|_| redriven < limit) {
            let state = MessageState::Dead;
            let count = limit - redriven;
            let reason = reason.clone();
            let list = QueueRead::Inspect(Inspection::List { state, from, count, reason });
            let page: MessagePage = parse(self.read(list)?);

            let writes = page.messages.iter().map(|message| Write::Queue {
                key: self.key.clone(),
                write: QueueWrite::RedriveOne { id: message.id },
            });
            let replies = self.db.database.write(Write::Atomic(writes.collect()))?.into_array();
            redriven +=
                replies.iter().flatten().filter(|reply| **reply == Reply::Int(1)).count() as u32;
            next = page.next;
        }
        Ok(redriven.into())
    }

    /// Returns the number of messages, by state.
    pub fn lengths(&self) -> Result<Lengths> {
        let QueueLengths { ready, leased, delayed, dead } = parse(self.read(QueueRead::Lengths)?);
        Ok(Lengths { ready, leased, delayed, dead })
    }
}

/// Extracts the messages from a reply. For dead letters, the reply contains a reason instead of a
/// receipt.
fn messages(reply: Reply, dead: bool) -> impl Iterator<Item = Message> {
    parse::<Vec<QueueMessage>>(reply).into_iter().map(move |message| {
        let QueueMessage { id, note, payload, deliveries, .. } = message;
        let receipt = Receipt { id, delivery: deliveries };
        Message { payload, deliveries, reason: note.filter(|_| dead), receipt }
    })
}
