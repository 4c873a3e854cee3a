//! Queues: messages are leased, and delivered again if they are not acknowledged in time.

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
///     // Without this the message is delivered again after 30 seconds.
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

/// The options of a message that is pushed.
#[derive(Clone, Debug, Default)]
pub struct Push {
    /// From 0 to 9. Messages of the highest priority are delivered first.
    pub priority: u8,
    /// The time until the message can be delivered.
    pub delay: Duration,
    /// The time after which the message is deleted.
    pub ttl: Option<Duration>,
    /// The deduplication id: for five minutes no other message with the same id is added.
    pub deduplication: Option<Bytes>,
}

/// A message of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The payload, as it was pushed.
    pub payload: Bytes,
    /// How often it has been delivered.
    pub deliveries: u32,
    /// The reason of its last [`Queue::nack`], if it is a dead letter.
    pub reason: Option<Bytes>,
    receipt: Receipt,
}

/// The number of messages in a queue, by state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lengths {
    /// Messages that can be delivered now.
    pub ready: u64,
    /// Messages that were delivered, and whose lease is not over.
    pub leased: u64,
    /// Messages whose delay is not over.
    pub delayed: u64,
    /// Dead letters: messages that were delivered too often.
    pub dead: u64,
}

impl Flin {
    /// Returns the queue at `key`. The first message creates it.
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

    /// Leases the next message, if there is one. It is not delivered again before `lease` is over.
    pub fn take(&self, lease: Duration) -> Result<Option<Message>> {
        let visible_ms = Some(ttl_ms(lease).unsigned_abs());
        let taken = self.write(QueueWrite::Lease { count: 1, visible_ms })?;
        Ok(messages(taken, false).next())
    }

    /// Acknowledges a message, which removes it. Returns false if its lease was over: then it is or
    /// will be delivered again.
    pub fn ack(&self, message: &Message) -> Result<bool> {
        self.write(QueueWrite::Acknowledge { receipts: vec![message.receipt] }).map(parse)
    }

    /// The older name of [`Queue::ack`].
    pub fn acknowledge(&self, message: &Message) -> Result<bool> {
        self.ack(message)
    }

    /// Ends the lease of a message that failed, so that it is delivered again after `delay`.
    /// Returns false if its lease was over.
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

    /// The older name of [`Queue::nack`].
    pub fn give_back(
        &self,
        message: &Message,
        delay: Duration,
        reason: impl AsRef<[u8]>,
    ) -> Result<bool> {
        self.nack(message, delay, reason)
    }

    /// Extends the lease of a message: it ends after `lease`, counted from now. Returns false if it
    /// was over.
    pub fn extend(&self, message: &Message, lease: Duration) -> Result<bool> {
        let visible_ms = ttl_ms(lease).unsigned_abs();
        self.write(QueueWrite::Extend { receipts: vec![message.receipt], visible_ms }).map(parse)
    }

    /// Sets after how many deliveries without an acknowledgement a message becomes a dead letter.
    /// The default is 16; 0 is no limit.
    pub fn set_max_deliveries(&self, deliveries: u32) -> Result<()> {
        let settings = vec![(QueueSetting::MaxDeliveries, u64::from(deliveries))];
        self.write(QueueWrite::Configure { settings }).map(drop)
    }

    /// Returns up to 1,000 dead letters, the oldest first.
    pub fn dead(&self) -> Result<Vec<Message>> {
        Ok(messages(self.read(QueueRead::Dead { count: u32::MAX })?, true).collect())
    }

    /// Makes up to 1,000 dead letters ready again, and returns how many.
    pub fn redrive(&self) -> Result<u64> {
        self.redrive_some(u32::MAX, "")
    }

    /// Makes up to `count` dead letters ready again whose reason contains `reason`, and returns how
    /// many. Those whose time to live is over stay dead.
    pub fn redrive_some(&self, count: u32, reason: impl AsRef<[u8]>) -> Result<u64> {
        let most = count.min(MESSAGES_MAX);
        let reason = bytes(reason);
        let mut next = Some(MessagePosition::default());
        let mut redriven = 0;
        while let Some(from) = next.filter(|_| redriven < most) {
            let state = MessageState::Dead;
            let count = most - redriven;
            let reason = reason.clone();
            let list = QueueRead::Inspect(Inspection::List { state, from, count, reason });
            let page: MessagePage = parse(self.read(list)?);
            let writes = page.messages.iter().map(|message| Write::Queue {
                key: self.key.clone(),
                write: QueueWrite::RedriveOne { id: message.id },
            });
            let replies = self.db.database.write(Write::Atomic(writes.collect()))?.into_array();
            redriven += replies.iter().flatten().filter(|it| **it == Reply::Int(1)).count() as u32;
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

/// The messages in a reply. Dead letters have a reason in place of a receipt.
fn messages(reply: Reply, dead: bool) -> impl Iterator<Item = Message> {
    parse::<Vec<QueueMessage>>(reply).into_iter().map(move |message| {
        let QueueMessage { id, note, payload, deliveries, .. } = message;
        let receipt = Receipt { id, delivery: deliveries };
        Message { payload, deliveries, reason: note.filter(|_| dead), receipt }
    })
}
