//! A JetStream topic, which consists of a stream with one subject per shard, and one consumer per
//! reader that covers a subset of the shards.

use std::time::{Duration, Instant};

use serde_json::json;

use super::link::{Server, accepted, nanoseconds};

/// The maximum number of messages that a reader receives at a time.
const BATCH: usize = 500;
/// How long a reader waits for a message when none is available.
const WAIT: Duration = Duration::from_secs(1);
/// How long the server waits before redelivering a message.
const LEASE: Duration = Duration::from_secs(30);
/// How often a reader acknowledges its position, matching Flin's consumers.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(250);

/// A topic, accessed through one server.
pub(in crate::load) struct Topic {
    server: Server,
    name: String,
    shards: u32,
    /// The acknowledgement subject of the last message read, if that message has not been
    /// acknowledged yet.
    pending_ack: Option<String>,
    /// When the last acknowledgement was sent.
    said: Instant,
}

impl Topic {
    /// Returns a handle to the named topic on the server at `host:port`. It connects on the first
    /// request.
    pub(in crate::load) fn new(address: &str, name: &str, shards: u32) -> Topic {
        let name = name.to_owned();
        let said = Instant::now();
        Topic { server: Server::new(address), name, shards, pending_ack: None, said }
    }

    /// Creates the topic with three replicas, along with `readers` consumers that divide the shards
    /// between them. The topic may already exist.
    ///
    /// # Errors
    /// Fails if the topic was not created or the outcome is unknown.
    pub(in crate::load) async fn create(&mut self, readers: u32) -> Result<(), String> {
        let name = &self.name;
        self.server.create_stream(name, &format!("{name}.*"), "limits").await?;

        for reader in 0..readers {
            let assigned = (0..self.shards).filter(|shard| shard % readers == reader);
            let subjects: Vec<String> = assigned.map(|shard| format!("{name}.{shard}")).collect();
            let consumer = json!({
                "stream_name": name,
                "config": {
                    "durable_name": reader_name(reader),
                    "deliver_policy": "all",
                    // Acknowledging one message also acknowledges all earlier ones.
                    "ack_policy": "all",
                    "ack_wait": nanoseconds(LEASE),
                    "max_ack_pending": 1_000_000,
                    "replay_policy": "instant",
                    "filter_subjects": subjects,
                },
            });
            let subject = format!("$JS.API.CONSUMER.CREATE.{name}.{}", reader_name(reader));
            accepted(&self.server.request(&subject, consumer.to_string().as_bytes()).await?)?;
        }
        Ok(())
    }

    /// Adds each message to the shard of its key. Each message is acknowledged individually once a
    /// majority of the replicas has it.
    ///
    /// # Errors
    /// Fails if any message is not acknowledged. That message may still have been added.
    pub(in crate::load) async fn publish(
        &mut self,
        messages: &[(u32, &[u8])],
    ) -> Result<(), String> {
        let subject = |key| format!("{}.{}", self.name, key % self.shards);
        let messages = messages.iter().map(|(key, payload)| (subject(key), *payload));
        self.server.request_all(messages).await?.iter().try_for_each(accepted)
    }

    /// Fetches the messages available to a reader, waiting briefly if there are none, and returns
    /// their count. The messages are acknowledged periodically.
    ///
    /// # Errors
    /// Returns the reason why the request failed. The messages are then redelivered.
    pub(in crate::load) async fn read(&mut self, reader: u32) -> Result<u64, String> {
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{}.{}", self.name, reader_name(reader));
        let all = json!({"batch": BATCH, "no_wait": true}).to_string();
        let mut messages = self.server.fetch_messages(&subject, all.as_bytes(), BATCH).await?;
        if messages.is_empty() {
            let next = json!({"batch": 1, "expires": nanoseconds(WAIT)}).to_string();
            messages = self.server.fetch_messages(&subject, next.as_bytes(), 1).await?;
        }

        let count = messages.len() as u64;
        if let Some(last) = messages.pop() {
            self.pending_ack = Some(last.reply);
        }
        if self.said.elapsed() >= ACKNOWLEDGE_EVERY
            && let Some(last) = self.pending_ack.take()
        {
            let answer = self.server.request(&last, b"+ACK").await?;
            answer.status().map_or(Ok(()), Err)?;
            self.said = Instant::now();
        }
        Ok(count)
    }
}

fn reader_name(reader: u32) -> String {
    format!("reader-{reader}")
}
