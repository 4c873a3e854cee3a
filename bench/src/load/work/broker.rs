//! A common interface to Flin and NATS queues. Each store is used the way its documentation
//! recommends.

use std::sync::Arc;

use crate::client::{Answer, Client, Message, Topology, Value};
use crate::load::messaging::{Kind, Member};
use crate::load::nats;

/// How long a worker may hold a message, in milliseconds.
const LEASE_MS: &[u8] = b"30000";
/// How long a worker waits for a message, in milliseconds.
const WAIT_MS: &[u8] = b"2500";

/// A queue, accessed over a connection with one request in flight.
pub(super) enum Broker {
    Flin { client: Client, queue: String },
    Nats(Box<nats::Queue>),
}

impl Broker {
    /// Creates a queue, unless the store creates queues automatically.
    ///
    /// # Errors
    /// Fails if the queue cannot be created.
    pub(super) async fn create(member: &Member, queue: &str) -> Result<(), String> {
        match member.store {
            Kind::Flin => Ok(()),
            Kind::Nats => nats::Queue::create(&member.target.address, queue).await,
        }
    }

    /// Opens a queue through `member`. Flin clients follow redirects to the node that owns the
    /// queue.
    ///
    /// # Errors
    /// Fails if a NATS server cannot be reached or does not have the queue.
    pub(super) async fn open(
        member: Member,
        queue: &str,
        topology: &Arc<Topology>,
    ) -> Result<Broker, String> {
        let Member { store, target } = member;
        Ok(match store {
            Kind::Flin => {
                let client = Client::new(Arc::new(target), Arc::clone(topology));
                Broker::Flin { client, queue: queue.to_owned() }
            }
            Kind::Nats => Broker::Nats(Box::new(nats::Queue::open(&target.address, queue).await?)),
        })
    }

    /// Adds a message, and returns once a majority of the replicas has it on disk.
    ///
    /// # Errors
    /// Fails if the write is not confirmed.
    pub(super) async fn push(&mut self, payload: &[u8]) -> Result<(), String> {
        match self {
            Broker::Flin { client, queue } => {
                query(client, queue, &[b"Q.PUSH", queue.as_bytes(), payload]).await.map(drop)
            }
            Broker::Nats(queue) => queue.push(payload).await,
        }
    }

    /// Leases and acknowledges a message, and returns once a majority of the replicas has recorded
    /// the acknowledgement. Returns `false` if no message was available.
    ///
    /// # Errors
    /// Fails if the lease or the acknowledgement is not confirmed.
    pub(super) async fn take_and_acknowledge(&mut self) -> Result<bool, String> {
        match self {
            Broker::Flin { client, queue } => {
                let name = queue.as_bytes();
                let take = [b"Q.TAKE", name, b"VISIBLE", LEASE_MS, b"WAIT", WAIT_MS];
                let taken = Message::all(&query(client, queue, &take).await?)?;
                let Some(message) = taken.first() else { return Ok(false) };
                match query(client, queue, &[b"Q.ACK", name, &message.note]).await? {
                    Value::Int(1) => Ok(true),
                    other => Err(format!("Q.ACK returned {other:?}")),
                }
            }
            Broker::Nats(queue) => queue.take_and_acknowledge().await,
        }
    }
}

async fn query(client: &mut Client, queue: &str, parts: &[&[u8]]) -> Result<Value, String> {
    match client.attempt(queue.as_bytes(), parts).await {
        Answer::Done(value) => Ok(value),
        Answer::NotDone(why) | Answer::Refused(why) | Answer::Unknown(why) => Err(why),
    }
}
