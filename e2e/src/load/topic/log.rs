//! A topic of Flin or of NATS behind the same interface, used as its own documentation recommends.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flin_client::{Retention, Topic};
use futures::StreamExt as _;
use tokio::time::sleep;

use crate::load::messaging::{Kind, Member};
use crate::load::{RETRY_PAUSE, nats};

/// The group that all consumers are in.
const GROUP: &str = "readers";

/// A publisher with connections of its own.
pub(super) enum Publisher {
    Flin { topic: Topic, shards: u32 },
    Nats(nats::Topic),
}

/// A consumer of some of the shards.
pub(super) enum Consumer {
    Flin(flin_client::Consumer),
    Nats { topic: Box<nats::Topic>, number: u32 },
}

impl Publisher {
    /// Connects by way of a member.
    ///
    /// # Errors
    /// Why that is not possible.
    pub(super) async fn new(member: &Member, name: &str, shards: u32) -> Result<Publisher, String> {
        Ok(match member.store {
            Kind::Flin => Publisher::Flin { topic: topic(member, name).await?, shards },
            Kind::Nats => Publisher::Nats(nats::Topic::new(&member.target.address, name, shards)),
        })
    }

    /// Makes the topic, for so many consumers.
    ///
    /// # Errors
    /// Why it is not there, or not known to be.
    pub(super) async fn create(&mut self, consumers: u32) -> Result<(), String> {
        match self {
            Publisher::Flin { topic, shards } => {
                topic.create(*shards, Retention::default()).await.map(drop).map_err(to_text)
            }
            Publisher::Nats(topic) => topic.create(consumers).await,
        }
    }

    /// Adds entries, each with its key, and returns once a majority has all on disk.
    ///
    /// # Errors
    /// Why that is not known.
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
    /// Becomes a member of the group.
    ///
    /// # Errors
    /// Why it is none.
    pub(super) async fn join(member: &Member, name: &str, number: u32) -> Result<Consumer, String> {
        Ok(match member.store {
            Kind::Flin => {
                Consumer::Flin(topic(member, name).await?.consume(GROUP).await.map_err(to_text)?)
            }
            Kind::Nats => Consumer::Nats {
                topic: Box::new(nats::Topic::new(&member.target.address, name, 1)),
                number,
            },
        })
    }

    /// Reads and counts entries, and reports its progress, until the program ends.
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
            Consumer::Nats { mut topic, number } => loop {
                match topic.read(number).await {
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
