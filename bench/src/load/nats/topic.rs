//! A JetStream topic, which consists of a stream with one subject per shard, and one consumer per
//! reader that covers a subset of the shards.

use std::time::{Duration, Instant};

use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::RetentionPolicy;
use async_nats::jetstream::{Context, Message};
use futures::TryStreamExt as _;

use super::{LEASE, connect, consumer, create_stream, to_text};

/// The maximum number of messages that a reader receives at a time.
const BATCH: usize = 500;
/// How long a reader waits for a message when none is available.
const WAIT: Duration = Duration::from_secs(1);
/// How often a reader acknowledges its position, matching Flin's consumers.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(250);

/// A publisher's handle to a topic, accessed through one server.
pub(in crate::load) struct Topic {
    context: Context,
    name: String,
    shards: u32,
}

/// One reader of a topic.
pub(in crate::load) struct Reader {
    consumer: PullConsumer,
    /// The last message read, if it has not been acknowledged yet.
    unacknowledged: Option<Message>,
    acknowledged_at: Instant,
}

impl Topic {
    /// Connects to the server at `host:port`. The topic does not have to exist yet.
    pub(in crate::load) async fn connect(
        address: &str,
        name: &str,
        shards: u32,
    ) -> Result<Topic, String> {
        Ok(Topic { context: connect(address).await?, name: name.to_owned(), shards })
    }

    /// Creates the topic, along with `readers` consumers that divide the shards between them. The
    /// topic may already exist.
    pub(in crate::load) async fn create(&self, readers: u32) -> Result<(), String> {
        let name = &self.name;
        create_stream(&self.context, name, &format!("{name}.*"), RetentionPolicy::Limits).await?;

        for reader in 0..readers {
            let assigned = (0..self.shards).filter(|shard| shard % readers == reader);
            let config = pull::Config {
                durable_name: Some(reader_name(reader)),
                // Acknowledging one message also acknowledges all earlier ones.
                ack_policy: AckPolicy::All,
                ack_wait: LEASE,
                max_ack_pending: 1_000_000,
                filter_subjects: assigned.map(|shard| format!("{name}.{shard}")).collect(),
                ..Default::default()
            };
            self.context.create_consumer_on_stream(config, name).await.map_err(to_text)?;
        }
        Ok(())
    }

    /// Adds each message to the shard of its key, without waiting in between. Each message is
    /// acknowledged individually once a majority of the replicas has it.
    ///
    /// # Errors
    /// Fails if any message is not acknowledged. That message may still have been added.
    pub(in crate::load) async fn publish(&self, messages: &[(u32, &[u8])]) -> Result<(), String> {
        let mut acknowledgements = Vec::with_capacity(messages.len());
        for (key, payload) in messages {
            let subject = format!("{}.{}", self.name, key % self.shards);
            let sent = self.context.publish(subject, payload.to_vec().into()).await;
            acknowledgements.push(sent.map_err(to_text)?);
        }

        for acknowledgement in acknowledgements {
            acknowledgement.await.map_err(to_text)?;
        }
        Ok(())
    }
}

impl Reader {
    /// Opens a reader of an existing topic through the server at `host:port`.
    pub(in crate::load) async fn open(
        address: &str,
        topic: &str,
        number: u32,
    ) -> Result<Reader, String> {
        let consumer = consumer(&connect(address).await?, topic, &reader_name(number)).await?;
        Ok(Reader { consumer, unacknowledged: None, acknowledged_at: Instant::now() })
    }

    /// Fetches the available messages, waiting briefly if there are none, and returns their count.
    /// The messages are acknowledged periodically.
    ///
    /// # Errors
    /// Returns the reason why the request failed. The messages are then redelivered.
    pub(in crate::load) async fn read(&mut self) -> Result<u64, String> {
        let available = self.consumer.fetch().max_messages(BATCH).messages().await;
        let mut count = self.receive(available.map_err(to_text)?).await?;
        if count == 0 {
            let next = self.consumer.batch().max_messages(1).expires(WAIT).messages().await;
            count = self.receive(next.map_err(to_text)?).await?;
        }

        if self.acknowledged_at.elapsed() >= ACKNOWLEDGE_EVERY
            && let Some(last) = self.unacknowledged.take()
        {
            last.double_ack().await.map_err(to_text)?;
            self.acknowledged_at = Instant::now();
        }
        Ok(count)
    }

    async fn receive(&mut self, mut batch: pull::Batch) -> Result<u64, String> {
        let mut count = 0;
        while let Some(message) = batch.try_next().await.map_err(to_text)? {
            self.unacknowledged = Some(message);
            count += 1;
        }
        Ok(count)
    }
}

fn reader_name(reader: u32) -> String {
    format!("reader-{reader}")
}
