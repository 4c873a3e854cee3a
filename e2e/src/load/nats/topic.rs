//! A topic in JetStream: a stream whose subjects are the shards, and a consumer for each reader of
//! some of them.

use std::time::{Duration, Instant};

use serde_json::json;

use super::link::{Server, accepted, nanoseconds};

/// The most messages that a reader is given at a time.
const BATCH: usize = 500;
/// How long it waits for one when there is none.
const WAIT: Duration = Duration::from_secs(1);
/// How long the server waits until it gives a message again.
const LEASE: Duration = Duration::from_secs(30);
/// How often a reader says how far it is, as one of Flin does.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(250);

/// A topic, as one server shows it.
pub(in crate::load) struct Topic {
    server: Server,
    name: String,
    shards: u32,
    /// Where the last message that was read is acknowledged, and when that was done for one before.
    unsaid: Option<String>,
    said: Instant,
}

impl Topic {
    /// The topic of this name on the server at `host:port`, which is connected to at the first
    /// request.
    pub(in crate::load) fn new(address: &str, name: &str, shards: u32) -> Topic {
        let name = name.to_owned();
        let said = Instant::now();
        Topic { server: Server::new(address), name, shards, unsaid: None, said }
    }

    /// Creates it with a copy on each of three servers, and so many readers who share the shards.
    /// It may be there.
    ///
    /// # Errors
    /// Why it is not there, or not known to be.
    pub(in crate::load) async fn create(&mut self, readers: u32) -> Result<(), String> {
        let name = &self.name;
        self.server.create_stream(name, &format!("{name}.*"), "limits").await?;
        for reader in 0..readers {
            let mine = (0..self.shards).filter(|shard| shard % readers == reader);
            let subjects: Vec<String> = mine.map(|shard| format!("{name}.{shard}")).collect();
            let consumer = json!({
                "stream_name": name,
                "config": {
                    "durable_name": reader_name(reader),
                    "deliver_policy": "all",
                    // One acknowledgement says how far the reader is.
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

    /// Adds messages, each to the shard of its key. They are acknowledged one by one, once a
    /// majority of the copies has them.
    ///
    /// # Errors
    /// Why there was no acknowledgement of one; it may be there.
    pub(in crate::load) async fn publish(
        &mut self,
        messages: &[(u32, &[u8])],
    ) -> Result<(), String> {
        let subject = |key| format!("{}.{}", self.name, key % self.shards);
        let messages = messages.iter().map(|(key, payload)| (subject(key), *payload));
        self.server.request_all(messages).await?.iter().try_for_each(accepted)
    }

    /// Takes what there is for a reader, or waits a while for it, and returns how many messages
    /// that were. Now and then it says that they are done.
    ///
    /// # Errors
    /// Why there was no answer; the messages come again then.
    pub(in crate::load) async fn read(&mut self, reader: u32) -> Result<u64, String> {
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{}.{}", self.name, reader_name(reader));
        let all = json!({"batch": BATCH, "no_wait": true}).to_string();
        let mut messages = self.server.requests(&subject, all.as_bytes(), BATCH).await?;
        if messages.is_empty() {
            let next = json!({"batch": 1, "expires": nanoseconds(WAIT)}).to_string();
            messages = self.server.requests(&subject, next.as_bytes(), 1).await?;
        }
        let count = messages.len() as u64;
        if let Some(last) = messages.pop() {
            self.unsaid = Some(last.reply);
        }
        if self.said.elapsed() >= ACKNOWLEDGE_EVERY
            && let Some(last) = self.unsaid.take()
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
