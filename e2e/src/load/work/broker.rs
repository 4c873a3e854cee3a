//! A queue of Flin or of NATS behind the same interface, used as its own documentation recommends.

use std::sync::Arc;

use crate::client::{Answer, Client, Message, Topology, Value};
use crate::load::messaging::{Kind, Member};
use crate::load::nats;

/// How long a worker has a message, milliseconds.
const LEASE_MS: &[u8] = b"30000";
/// How long it waits for one, milliseconds.
const WAIT_MS: &[u8] = b"2500";

/// One queue, over a connection with one request in flight.
pub(super) enum Broker {
    Flin { client: Client, queue: String },
    Nats(nats::Queue),
}

impl Broker {
    /// A queue, reached by way of a member. Clients of Flin go on to the node that has it.
    pub(super) fn new(member: Member, queue: &str, topology: &Arc<Topology>) -> Broker {
        let Member { store, target } = member;
        match store {
            Kind::Flin => {
                let client = Client::new(Arc::new(target), Arc::clone(topology));
                Broker::Flin { client, queue: queue.to_owned() }
            }
            Kind::Nats => Broker::Nats(nats::Queue::new(&target.address, queue)),
        }
    }

    /// Makes a queue that does not come by itself.
    ///
    /// # Errors
    /// Why it is not there.
    pub(super) async fn create(&mut self) -> Result<(), String> {
        match self {
            Broker::Flin { .. } => Ok(()),
            Broker::Nats(queue) => queue.create().await,
        }
    }

    /// Adds a message, and returns once a majority has it on disk.
    ///
    /// # Errors
    /// Why that is not known.
    pub(super) async fn push(&mut self, payload: &[u8]) -> Result<(), String> {
        match self {
            Broker::Flin { client, queue } => {
                ask(client, queue, &[b"Q.PUSH", queue.as_bytes(), payload]).await.map(drop)
            }
            Broker::Nats(queue) => queue.push(payload).await,
        }
    }

    /// Leases a message and ends it, and returns once a majority knows that; false when there was
    /// none.
    ///
    /// # Errors
    /// Why that is not known.
    pub(super) async fn take_and_acknowledge(&mut self) -> Result<bool, String> {
        match self {
            Broker::Flin { client, queue } => {
                let name = queue.as_bytes();
                let take = [b"Q.TAKE", name, b"VISIBLE", LEASE_MS, b"WAIT", WAIT_MS];
                let taken = Message::all(&ask(client, queue, &take).await?)?;
                let Some(message) = taken.first() else { return Ok(false) };
                match ask(client, queue, &[b"Q.ACK", name, &message.note]).await? {
                    Value::Int(1) => Ok(true),
                    other => Err(format!("an acknowledgement was answered {other:?}")),
                }
            }
            Broker::Nats(queue) => match queue.take().await? {
                Some(leased) => queue.acknowledge(leased).await.map(|()| true),
                None => Ok(false),
            },
        }
    }
}

async fn ask(client: &mut Client, queue: &str, parts: &[&[u8]]) -> Result<Value, String> {
    match client.attempt(queue.as_bytes(), parts).await {
        Answer::Done(value) => Ok(value),
        Answer::NotDone(why) | Answer::Refused(why) | Answer::Unknown(why) => Err(why),
    }
}
