//! The subscriptions of one connection.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::redis::pubsub::check_name;
use flin_commands::{Command, Mode};
use flin_dispatch::client_memory::MemoryReservation;
use flin_groups::routing::requests::{Requests as _, Topology};
use flin_groups::routing::router::Router;
use flin_proto::peer::{BrokerRequest, SubscriptionKind};
use flin_resp::Value;

use super::{INPUT_BYTES_MIN, Port};
use crate::api::pubsub::Broker;
use crate::api::pubsub::inbox::{Inbox, ShardFilter};

/// The approximate memory usage of a subscription, excluding its name.
const SUBSCRIPTION_BYTES: usize = 320;

/// A connection's subscriber state. Dropping it removes the subscriptions.
pub(super) struct Subscriber {
    id: u64,
    broker: Arc<Broker>,
    pub(super) inbox: Arc<Inbox>,
    /// The subscribed names for each [`SubscriptionKind`].
    names: [BTreeSet<Bytes>; 3],
    reservation: MemoryReservation,
    /// The generation of the node's shard that was last known to contain all shard channels.
    checked_generation: u64,
}

impl Subscriber {
    pub(super) fn new(id: u64, port: &Port, topology: &Topology) -> Self {
        let options = &port.options;
        let mut inbox = Inbox::new(&options.memory);
        let generation = topology.shard.generation;
        if options.mode == Mode::Redirect {
            let router = port.services.router().clone();
            inbox.shard_filter = Some(ShardFilter { router, generation });
        }

        Subscriber {
            id,
            broker: options.broker.clone(),
            inbox: Arc::new(inbox),
            checked_generation: generation,
            names: Default::default(),
            reservation: options.memory.reservation_above(INPUT_BYTES_MIN as u64),
        }
    }

    /// Returns the number of subscribed channels, patterns and shard channels.
    pub(super) fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeSet::len)
    }

    /// Returns, for each subscription, a request that would create it.
    pub(super) fn requests(&self) -> impl Iterator<Item = [Bytes; 2]> {
        let kinds = ["subscribe", "psubscribe", "ssubscribe"].into_iter().zip(&self.names);
        kinds.flat_map(|(command, names)| {
            names.iter().map(move |name| [command.into(), name.clone()])
        })
    }

    /// Executes SUBSCRIBE, UNSUBSCRIBE or one of their variants, and returns one reply per name.
    pub(super) fn execute(&mut self, command: &Command, names: &[Bytes]) -> Vec<Value> {
        let kind = match command.name {
            "psubscribe" | "punsubscribe" => SubscriptionKind::Pattern,
            "ssubscribe" | "sunsubscribe" => SubscriptionKind::ShardChannel,
            _ => SubscriptionKind::Channel,
        };

        let names = match names {
            [] => self.names[kind as usize].iter().cloned().collect(),
            names => names.to_vec(),
        };
        if names.is_empty() {
            return vec![self.confirmation(command.name, kind, Value::Null)];
        }

        let change = |name: Bytes| {
            if command.name.ends_with("unsubscribe") {
                self.remove(kind, &name);
            } else if let Err(error) = self.insert(kind, &name) {
                return error;
            }
            self.confirmation(command.name, kind, Value::Bulk(name))
        };
        names.into_iter().map(change).collect()
    }

    /// Returns the router if the subscriber has shard channels that end when their slots move.
    fn watched_router(&self) -> Option<&Router> {
        if self.names[SubscriptionKind::ShardChannel as usize].is_empty() {
            return None;
        }
        self.inbox.shard_filter.as_ref().map(|filter| &filter.router)
    }

    /// Waits until a subscribed shard channel may have left the node's shard.
    pub(super) async fn slots_moved(&self) {
        let Some(router) = self.watched_router() else { return pending().await };
        loop {
            let changed = router.topology_changed();
            if router.topology().shard.generation != self.checked_generation {
                return;
            }
            changed.await;
        }
    }

    /// Unsubscribes from the shard channels that have left the node's shard, and returns the
    /// notices to send. A client that also subscribes at their new node would get duplicates.
    pub(super) fn end_moved_subscriptions(&mut self) -> Vec<Value> {
        let Some(router) = self.watched_router() else { return Vec::new() };
        let topology = router.topology();
        if self.checked_generation == topology.shard.generation {
            return Vec::new();
        }
        self.checked_generation = topology.shard.generation;

        let kind = SubscriptionKind::ShardChannel;
        let mut notices = Vec::new();
        for name in self.names[kind as usize].clone() {
            if !topology.shard_contains(&name) {
                self.remove(kind, &name);
                notices.push(self.confirmation("sunsubscribe", kind, Value::Bulk(name)));
            }
        }
        notices
    }

    fn insert(&mut self, kind: SubscriptionKind, name: &[u8]) -> Result<(), Value> {
        check_name(kind, name)?;
        if !self.names[kind as usize].contains(name) {
            let bytes = self.reservation.bytes() + (SUBSCRIPTION_BYTES + name.len()) as u64;
            self.reservation.try_resize(bytes).map_err(flin_dispatch::errors::exhausted)?;
            // Copy the name, because a slice would keep the whole input buffer alive.
            let name = Bytes::copy_from_slice(name);
            self.names[kind as usize].insert(name.clone());
            self.broker.subscriptions().insert(kind, name, self.id, self.inbox.clone());
        }
        Ok(())
    }

    fn remove(&mut self, kind: SubscriptionKind, name: &Bytes) {
        if self.names[kind as usize].remove(name) {
            self.broker.subscriptions().remove(kind, name, self.id);
            self.reservation
                .resize(self.reservation.bytes() - (SUBSCRIPTION_BYTES + name.len()) as u64);
        }
    }

    fn confirmation(&self, command: &'static str, kind: SubscriptionKind, name: Value) -> Value {
        let [channels, patterns, shard_channels] = self.counts();
        let count = if kind == SubscriptionKind::ShardChannel {
            shard_channels
        } else {
            channels + patterns
        };
        Value::Push(vec![Value::text(command), name, Value::Integer(count as i64)])
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let kinds =
            [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::ShardChannel];
        for (kind, names) in kinds.into_iter().zip(&self.names) {
            names.iter().for_each(|name| self.broker.subscriptions().remove(kind, name, self.id));
        }
        if self.counts() != [0; 3] {
            // Trigger a batch, because batches carry the subscription changes to the other nodes.
            self.broker.send(&BrokerRequest::default());
        }
    }
}

/// Returns the reply for a RESP2 subscriber if it differs from the reply for other clients.
pub(super) fn resp2_subscriber_reply(command: &Command, rest: &[Bytes]) -> Option<Value> {
    match command.name {
        "ping" if rest.len() < 2 => {
            let message = rest.first().cloned().unwrap_or_default();
            Some(Value::Array(vec![Value::text("pong"), Value::Bulk(message)]))
        }
        "ping" | "quit" | "reset" => None,
        name if name.ends_with("subscribe") => None,
        name => {
            let subcommand = rest.first().and_then(|name| command.subcommand(name));
            let suffix = subcommand.map_or(String::new(), |found| format!("|{}", found.name));
            Some(Value::error(format!(
                "ERR Can't execute '{name}{suffix}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING \
                 / QUIT / RESET are allowed in this context"
            )))
        }
    }
}
