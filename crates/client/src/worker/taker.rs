//! Leases messages for a worker, and recovers them if a reply is lost.

use std::time::Duration;

use redis::{Value, from_redis_value};
use tokio::time::{Instant, timeout};

use crate::error::{Error, Result};
use crate::queue::{MESSAGES_MAX, MessageFields, Queue, Take};
use crate::request::{DURATION_MAX, Effect, Request};

/// How long to wait for a reply beyond the request's wait time. This leaves the client enough time
/// to notice a frozen node and find another one.
const REPLY_TIMEOUT_MIN: Duration = Duration::from_millis(3_500);
/// The timeout doubles up to this limit while replies are late, so that large messages still arrive
/// over a slow network.
const REPLY_TIMEOUT_MAX: Duration = Duration::from_secs(20);

/// The lease of a message that has just arrived.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) duration: Duration,
    /// The time at which the request was sent, which is the earliest that the lease can have begun.
    pub(super) requested_at: Instant,
    pub(super) received_at: Instant,
    /// The job's time limit, if it has one.
    pub(super) timeout: Option<Duration>,
}

/// Sends one `Q.TAKE ... ONCE` at a time.
pub(super) struct Taker {
    queue: Queue,
    lease: Option<Duration>,
    timeout: Option<Duration>,
    name: String,
    sequence: u64,
    has_lost_reply: bool,
    reply_timeout: Duration,
}

impl Taker {
    /// Creates a taker from the worker's `lease` and `timeout` options.
    pub(super) fn new(queue: Queue, lease: Option<Duration>, timeout: Option<Duration>) -> Taker {
        Taker {
            queue,
            lease,
            timeout,
            name: format!("{:032x}", rand::random::<u128>()),
            sequence: 1,
            has_lost_reply: false,
            reply_timeout: REPLY_TIMEOUT_MIN,
        }
    }

    /// Returns whether the next request may recover messages that are already leased.
    pub(super) fn has_lost_reply(&self) -> bool {
        self.has_lost_reply
    }

    /// Leases up to `count` messages, waiting for at most `wait` if none is ready.
    pub(super) async fn take(
        &mut self,
        count: usize,
        wait: Duration,
    ) -> Result<Vec<(MessageFields, Lease)>> {
        // The client must not retry these requests automatically, because a retry needs `RETRY`.
        let count = count.min(MESSAGES_MAX);
        let take = Take { lease: self.lease, wait };
        let once = ("ONCE", &self.name, self.sequence, self.has_lost_reply.then_some("RETRY"));
        let request = self.queue.take_request(count, take, Effect::NotIdempotent).arg(once);
        self.send(request).await
    }

    async fn send(&mut self, request: Request) -> Result<Vec<(MessageFields, Lease)>> {
        let requested_at = Instant::now();
        let limit = request.wait + self.reply_timeout;
        let reply = timeout(limit, self.queue.client.ask(request)).await.unwrap_or_else(|_| {
            self.reply_timeout = (self.reply_timeout * 2).min(REPLY_TIMEOUT_MAX);
            Err(Error::Unknown(format!("no reply to Q.TAKE within {limit:?}")))
        });
        self.has_lost_reply |= matches!(reply, Err(Error::Unknown(_)));
        let messages: Vec<Vec<Value>> = reply?;

        self.has_lost_reply = false;
        self.reply_timeout = REPLY_TIMEOUT_MIN;
        self.sequence += u64::from(!messages.is_empty());
        messages.into_iter().map(|message| self.parse(message, requested_at)).collect()
    }

    fn parse(
        &self,
        mut values: Vec<Value>,
        requested_at: Instant,
    ) -> Result<(MessageFields, Lease)> {
        const MESSAGE_FIELDS: usize = 5;

        // The lease duration and the time limit follow the message.
        let durations = values.split_off(MESSAGE_FIELDS.min(values.len()));
        let duration = |index: usize| match durations.get(index) {
            Some(&Value::Int(ms @ 1..)) => Some(Duration::from_millis(ms.unsigned_abs())),
            _ => None,
        };
        let Some(lease_duration) = duration(0) else {
            return Err(Error::Unknown("the reply to Q.TAKE has no lease duration".into()));
        };
        let lease = Lease {
            duration: lease_duration.min(DURATION_MAX),
            requested_at,
            received_at: Instant::now(),
            timeout: duration(1).or(self.timeout),
        };

        let fields = from_redis_value(Value::Array(values)).map_err(|error| {
            Error::Unknown(format!("cannot parse the reply to Q.TAKE: {error}"))
        })?;
        Ok((fields, lease))
    }
}
