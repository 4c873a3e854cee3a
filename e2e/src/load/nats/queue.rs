//! A JetStream queue, which consists of a stream that deletes messages once they are acknowledged,
//! and a consumer that workers pull from.
//!
//! Each queue has its own stream. Putting 64 queues on one stream, each with its own subject and
//! consumer, is no faster than using 64 streams, because each consumer's state is replicated and
//! synced separately.

use std::time::Duration;

use serde_json::json;

use super::link::{Server, accepted, nanoseconds};
use crate::load::REQUEST_TIMEOUT;

/// The consumer that all workers of a queue share.
const WORKERS: &str = "workers";
/// How long a worker may hold a message.
const LEASE: Duration = Duration::from_secs(30);

/// A queue, accessed through one server.
pub(in crate::load) struct Queue {
    server: Server,
    name: String,
}

/// A pulled message, represented by the subject that its acknowledgement is sent to.
pub(in crate::load) struct Leased(String);

impl Queue {
    /// Returns a handle to the named queue on the server at `host:port`. It connects on the first
    /// request.
    pub(in crate::load) fn new(address: &str, name: &str) -> Queue {
        Queue { server: Server::new(address), name: name.to_owned() }
    }

    /// Creates the queue with three replicas. The queue may already exist.
    ///
    /// # Errors
    /// Fails if the queue was not created or the outcome is unknown.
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

    /// Adds a message. The write is acknowledged once a majority of the replicas has it.
    ///
    /// # Errors
    /// Fails if the write is not acknowledged. The message may still have been added.
    pub(in crate::load) async fn push(&mut self, payload: &[u8]) -> Result<(), String> {
        accepted(&self.server.request(&self.name, payload).await?)
    }

    /// Waits for a message, and returns `None` if none arrives in time.
    ///
    /// # Errors
    /// Returns the reason why the request failed.
    pub(in crate::load) async fn take(&mut self) -> Result<Option<Leased>, String> {
        let request = json!({"batch": 1, "expires": nanoseconds(REQUEST_TIMEOUT / 2)}).to_string();
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{}.{WORKERS}", self.name);
        match self.server.fetch_messages(&subject, request.as_bytes(), 1).await?.pop() {
            // Without a reply subject, this is an error response rather than a queue message.
            Some(message) if message.reply.is_empty() => {
                accepted(&message)?;
                Err("a message that cannot be acknowledged".into())
            }
            message => Ok(message.map(|message| Leased(message.reply))),
        }
    }

    /// Acknowledges a message, and waits until a majority of the replicas has recorded the
    /// acknowledgement.
    ///
    /// # Errors
    /// Fails if the acknowledgement is not confirmed.
    pub(in crate::load) async fn acknowledge(&mut self, leased: Leased) -> Result<(), String> {
        let answer = self.server.request(&leased.0, b"+ACK").await?;
        answer.status().map_or(Ok(()), Err)
    }
}
