//! Leased messages, and the requests that renew or end their leases.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Queue;
use crate::error::Result;
use crate::request::{Effect, Request, ms};
use crate::worker::JobState;

/// A leased message. It is redelivered when the lease expires, unless [`Message::ack`] has removed
/// it.
#[derive(Clone, Debug)]
pub struct Message {
    /// The message's id within the queue.
    pub id: u64,
    /// The message body.
    pub payload: Bytes,
    /// The name-value pairs that were sent alongside the payload.
    pub headers: Vec<(Bytes, Bytes)>,
    /// The number of times that the message has been delivered.
    pub deliveries: u32,
    pub(crate) receipt: String,
    queue: Queue,
    pub(crate) job: Arc<JobState>,
}

/// A message in the reply to `Q.TAKE`: its id, receipt, payload, deliveries and headers.
pub(crate) type MessageFields = (u64, String, Bytes, u32, Vec<(Bytes, Bytes)>);

/// A way to end a lease.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Settlement<'a> {
    Ack,
    Nack { delay: Duration, reason: &'a str },
    Postpone { delay: Duration },
    Reject { reason: &'a str },
}

impl Message {
    pub(crate) fn new(queue: Queue, fields: MessageFields, job: Arc<JobState>) -> Message {
        let (id, receipt, payload, deliveries, headers) = fields;
        Message { id, payload, headers, deliveries, receipt, queue, job }
    }

    async fn settle(&self, settlement: Settlement<'_>) -> Result<bool> {
        // A retry could not tell whether the first attempt or an expiry had ended the lease.
        let request = self.queue.settle_request(settlement, Effect::NotIdempotent);
        let was_leased = self.queue.client.ask(request.arg(&self.receipt)).await?;
        if was_leased {
            self.job.mark_settled();
        }
        Ok(was_leased)
    }
}

/// Each of these methods returns false if the lease has already ended. In that case, another
/// consumer has received the message or will receive it.
impl Message {
    /// Acknowledges that the message has been processed, which removes it from the queue.
    pub async fn ack(&self) -> Result<bool> {
        self.settle(Settlement::Ack).await
    }

    /// Returns the message to the queue, to be redelivered after `delay`. If `delay` is zero, the
    /// queue's retry delay applies. A message that has been delivered too many times becomes a dead
    /// letter with the given `reason`.
    pub async fn nack(&self, delay: Duration, reason: &str) -> Result<bool> {
        self.settle(Settlement::Nack { delay, reason }).await
    }

    /// Returns the message to the queue, to be redelivered after `delay`, without counting this
    /// delivery as an attempt. A worker's job uses [`Message::retry_after`] instead.
    pub async fn postpone(&self, delay: Duration) -> Result<bool> {
        self.settle(Settlement::Postpone { delay }).await
    }

    /// Turns the message into a dead letter, even if it has attempts left. A worker's job uses
    /// [`Message::permanent`] instead.
    pub async fn reject(&self, reason: &str) -> Result<bool> {
        self.settle(Settlement::Reject { reason }).await
    }

    /// Extends the lease to `lease` from now, but not beyond the delivery's time limit.
    pub async fn extend(&self, lease: Duration) -> Result<bool> {
        self.queue.client.ask(self.queue.extend_request(lease).arg(&self.receipt)).await
    }
}

/// The caller appends receipts to these requests. The reply is the number of valid receipts.
impl Queue {
    pub(crate) fn settle_request(&self, settlement: Settlement<'_>, effect: Effect) -> Request {
        let nack = || self.request("Q.NACK", effect);
        match settlement {
            Settlement::Ack => self.request("Q.ACK", effect),
            Settlement::Nack { delay, reason } => {
                nack().arg(("DELAY", ms(delay), "REASON", reason, "RECEIPTS"))
            }
            Settlement::Postpone { delay } => nack().arg(("POSTPONE", ms(delay), "RECEIPTS")),
            Settlement::Reject { reason } => nack().arg(("DEAD", "REASON", reason, "RECEIPTS")),
        }
    }

    pub(crate) fn extend_request(&self, lease: Duration) -> Request {
        self.request("Q.EXTEND", Effect::Idempotent).arg(ms(lease))
    }
}
