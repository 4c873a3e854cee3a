//! A JetStream queue, which consists of a stream that deletes messages once they are acknowledged,
//! and a consumer that workers pull from.
//!
//! Each queue has its own stream. Putting 64 queues on one stream, each with its own subject and
//! consumer, is no faster than using 64 streams, because each consumer's state is replicated and
//! synced separately.

use async_nats::jetstream::Context;
use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::RetentionPolicy;
use futures::TryStreamExt as _;

use super::{LEASE, connect, consumer, create_stream, to_text};
use crate::load::REQUEST_TIMEOUT;

/// The consumer that all workers of a queue share.
const WORKERS: &str = "workers";

/// A queue, accessed through one server.
pub(in crate::load) struct Queue {
    context: Context,
    name: String,
    workers: PullConsumer,
}

impl Queue {
    /// Creates the queue through the server at `host:port`. The queue may already exist.
    pub(in crate::load) async fn create(address: &str, name: &str) -> Result<(), String> {
        let context = connect(address).await?;
        create_stream(&context, name, name, RetentionPolicy::WorkQueue).await?;

        let config = pull::Config {
            durable_name: Some(WORKERS.to_owned()),
            ack_policy: AckPolicy::Explicit,
            ack_wait: LEASE,
            ..Default::default()
        };
        context.create_consumer_on_stream(config, name).await.map(drop).map_err(to_text)
    }

    /// Opens an existing queue through the server at `host:port`.
    pub(in crate::load) async fn open(address: &str, name: &str) -> Result<Queue, String> {
        let context = connect(address).await?;
        let workers = consumer(&context, name, WORKERS).await?;
        Ok(Queue { context, name: name.to_owned(), workers })
    }

    /// Adds a message. The write is acknowledged once a majority of the replicas has it.
    ///
    /// # Errors
    /// Fails if the write is not acknowledged. The message may still have been added.
    pub(in crate::load) async fn push(&self, payload: &[u8]) -> Result<(), String> {
        let sent = self.context.publish(self.name.clone(), payload.to_vec().into()).await;
        sent.map_err(to_text)?.await.map(drop).map_err(to_text)
    }

    /// Waits for a message, acknowledges it, and waits until a majority of the replicas has
    /// recorded the acknowledgement. Returns `false` if no message arrives in time.
    pub(in crate::load) async fn take_and_acknowledge(&self) -> Result<bool, String> {
        let request = self.workers.batch().max_messages(1).expires(REQUEST_TIMEOUT / 2);
        let mut messages = request.messages().await.map_err(to_text)?;
        let Some(message) = messages.try_next().await.map_err(to_text)? else { return Ok(false) };

        message.double_ack().await.map_err(to_text)?;
        Ok(true)
    }
}
