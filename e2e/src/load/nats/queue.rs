//! A queue in JetStream: a stream whose messages go once they are acknowledged, and a consumer from
//! which workers pull.
//!
//! 64 queues on one stream, a subject and a consumer for each, were no faster than 64 streams: what
//! each consumer knows is replicated and synced by itself.

use std::time::Duration;

use serde_json::json;

use super::link::{Server, accepted, nanoseconds};
use crate::load::REQUEST_TIMEOUT;

/// The consumer that all workers of a queue share.
const WORKERS: &str = "workers";
/// How long a worker has a message.
const LEASE: Duration = Duration::from_secs(30);

/// A queue, as one server shows it.
pub(in crate::load) struct Queue {
    server: Server,
    name: String,
}

/// A message that was pulled: the subject that acknowledgements go to.
pub(in crate::load) struct Leased(String);

impl Queue {
    /// The queue of this name on the server at `host:port`, which is connected to at the first
    /// request.
    pub(in crate::load) fn new(address: &str, name: &str) -> Queue {
        Queue { server: Server::new(address), name: name.to_owned() }
    }

    /// Creates it with a copy on each of three servers. It may be there.
    ///
    /// # Errors
    /// Why it is not there, or not known to be.
    pub(in crate::load) async fn create(&mut self) -> Result<(), String> {
        let name = &self.name;
        self.server.create_stream(name, name, "workqueue").await?;
        let consumer = json!({
            "stream_name": name,
            "config": {
                "durable_name": WORKERS,
                "deliver_policy": "all",
                "ack_policy": "explicit",
                "ack_wait": nanoseconds(LEASE),
                "replay_policy": "instant",
            },
        });
        let subject = format!("$JS.API.CONSUMER.DURABLE.CREATE.{name}.{WORKERS}");
        accepted(&self.server.request(&subject, consumer.to_string().as_bytes()).await?)
    }

    /// Adds a message. It is acknowledged once a majority of the copies has it.
    ///
    /// # Errors
    /// Why there was no acknowledgement; it may be there.
    pub(in crate::load) async fn push(&mut self, payload: &[u8]) -> Result<(), String> {
        accepted(&self.server.request(&self.name, payload).await?)
    }

    /// Waits for a message; none when none came in time.
    ///
    /// # Errors
    /// Why there was no answer.
    pub(in crate::load) async fn take(&mut self) -> Result<Option<Leased>, String> {
        let request = json!({"batch": 1, "expires": nanoseconds(REQUEST_TIMEOUT / 2)}).to_string();
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{}.{WORKERS}", self.name);
        match self.server.requests(&subject, request.as_bytes(), 1).await?.pop() {
            // It is none, but says why there is none.
            Some(message) if message.reply.is_empty() => {
                accepted(&message)?;
                Err("a message that cannot be acknowledged".into())
            }
            message => Ok(message.map(|message| Leased(message.reply))),
        }
    }

    /// Ends a message, and waits until a majority of the copies knows that.
    ///
    /// # Errors
    /// Why that is not known.
    pub(in crate::load) async fn acknowledge(&mut self, leased: Leased) -> Result<(), String> {
        let answer = self.server.request(&leased.0, b"+ACK").await?;
        answer.status().map_or(Ok(()), Err)
    }
}
