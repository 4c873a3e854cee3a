//! A common interface to Flin and NATS topics. Each store is used the way its documentation
//! recommends.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flin_client::{Retention, Topic};
use futures::StreamExt as _;
use tokio::time::sleep;

use crate::load::messaging::{Kind, Member};
use crate::load::{RETRY_PAUSE, nats};

/// The consumer group that all consumers belong to.
const GROUP: &str = "readers";

/// A publisher with its own connections.
pub(super) enum Publisher {
    Flin { topic: Topic, shards: u32 },
    Nats(Box<nats::Topic>),
}

/// A consumer that reads a subset of the shards.
pub(super) enum Consumer {
    Flin(flin_client::Consumer),
    Nats(Box<nats::Reader>),
}

impl Publisher {
    /// Connects through a member.
    ///
    /// # Errors
    /// Fails if the connection cannot be established.
    pub(super) async fn new(member: &Member, name: &str, shards: u32) -> Result<Publisher, String> {
        Ok(match member.store {
            Kind::Flin => Publisher::Flin { topic: topic(member, name).await?, shards },
            Kind::Nats => {
                let topic = nats::Topic::connect(&member.target.address, name, shards).await?;
                Publisher::Nats(Box::new(topic))
            }
        })
    }

    /// Creates the topic for the given number of consumers.
    ///
    /// # Errors
    /// Fails if the topic was not created or the outcome is unknown.
    pub(super) async fn create(&mut self, consumers: u32) -> Result<(), String> {
        match self {
            Publisher::Flin { topic, shards } => {
                topic.create(*shards, Retention::default()).await.map(drop).map_err(to_text)
            }
            Publisher::Nats(topic) => topic.create(consumers).await,
        }
    }

    /// Adds keyed entries, and returns once a majority of the replicas has all of them on disk.
    ///
    /// # Errors
    /// Fails if the writes are not confirmed.
    pub(super) async fn publish(&mut self, entries: &[(u32, &[u8])]) -> Result<(), String> {
        match (self, entries) {
            (Publisher::Flin { topic, .. }, [(key, payload)]) => {
                let fields = [("payload", payload)];
                topic.publish(key.to_string(), fields).await.map(drop).map_err(to_text)
            }
            (Publisher::Flin { topic, .. }, entries) => {
                let entry = |(key, payload): &(u32, _)| (key.to_string(), [("payload", *payload)]);
                topic.publish_all(entries.iter().map(entry)).await.map(drop).map_err(to_text)
            }
            (Publisher::Nats(topic), entries) => topic.publish(entries).await,
        }
    }
}

impl Consumer {
    /// Joins the consumer group.
    ///
    /// # Errors
    /// Fails if the consumer cannot join.
    pub(super) async fn join(member: &Member, name: &str, number: u32) -> Result<Consumer, String> {
        Ok(match member.store {
            Kind::Flin => {
                Consumer::Flin(topic(member, name).await?.consume(GROUP).await.map_err(to_text)?)
            }
            Kind::Nats => {
                let reader = nats::Reader::open(&member.target.address, name, number).await?;
                Consumer::Nats(Box::new(reader))
            }
        })
    }

    /// Reads, counts and acknowledges entries until the process exits.
    pub(super) async fn read(self, read: Arc<AtomicU64>) {
        match self {
            Consumer::Flin(mut consumer) => {
                while let Some(delivery) = consumer.next().await {
                    if let Ok(delivery) = delivery {
                        delivery.done();
                        read.fetch_add(1, Ordering::Relaxed);
                    }
                }
            }
            Consumer::Nats(mut reader) => loop {
                match reader.read().await {
                    Ok(count) => drop(read.fetch_add(count, Ordering::Relaxed)),
                    Err(_) => sleep(RETRY_PAUSE).await,
                }
            },
        }
    }
}

async fn topic(member: &Member, name: &str) -> Result<Topic, String> {
    let client = member.target.library_client().await.map_err(to_text)?;
    Ok(client.topic(name))
}

fn to_text(error: flin_client::Error) -> String {
    error.to_string()
}
