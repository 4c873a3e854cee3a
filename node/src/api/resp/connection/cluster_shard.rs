//! Keeps a cluster client from silently missing part of the keyspace after slots have moved.
//!
//! Requests on keys get `MOVED`, which makes a client refresh its topology. A client that only
//! lists keys or listens to channels sends no such request, so it has to be told in other ways.

use bytes::Bytes;
use flin_commands::errors::static_error;
use flin_commands::redis::databases::parse_cursor;
use flin_commands::{Command, Mode};
use flin_data::slot::slot_of;
use flin_groups::routing::requests::{RequestError, Topology};
use flin_resp::Value;

use super::Connection;

/// The code is not `MOVED`, because a client would follow that redirect and then take the other
/// node's keys for this node's keys.
const SLOTS_HAVE_MOVED: Value = static_error(
    "CLUSTERDOWN slots have moved away from this node: refresh the cluster's topology, and repeat \
     the command on all primaries",
);

/// What a connection's client knows about this node's shard, as generations of the shard.
pub(super) struct KnownShard {
    /// The generation in which the connection was opened, or last asked for the topology.
    pub(super) seen: u64,
    /// The generation in which the client was last told that slots have moved.
    announced: u64,
}

impl KnownShard {
    pub(super) fn new(topology: &Topology) -> Self {
        KnownShard { seen: topology.shard.generation, announced: topology.shard.generation }
    }
}

impl Connection<'_> {
    /// Checks a request that may be based on an outdated topology. Returns its error, if any.
    pub(super) fn check_shard(
        &mut self,
        topology: &Topology,
        command: &Command,
        arguments: &[Bytes],
    ) -> Option<Value> {
        if self.port.options.mode == Mode::Proxy || self.session.transaction.is_open() {
            return None;
        }
        if command.name == "ssubscribe" {
            let foreign = arguments[1..].iter().find(|name| !topology.shard_contains(name))?;
            return Some(redirect(topology, foreign));
        }
        let generation = topology.shard.generation;
        if self.known_shard.seen == generation {
            return None;
        }

        let name = command.innermost(arguments)?.name;
        if matches!(name, "nodes" | "shards" | "slots") {
            self.known_shard = KnownShard::new(topology);
        }

        // The client may refresh its topology on another connection, so it is only told once.
        if starts_listing(name, arguments) && self.known_shard.announced != generation {
            self.known_shard.announced = generation;
            return Some(SLOTS_HAVE_MOVED);
        }
        None
    }

    /// Returns whether `READONLY` lets this node answer reads, but not from stale data.
    ///
    /// Redisson reads from replicas by default. A follower applies entries in batches, so a program
    /// would rarely see its own writes. Redisson can only be recognized by its lack of a name.
    pub(super) fn needs_current_reads(&self) -> bool {
        self.session.stale_reads.is_allowed
            && self.port.options.mode == Mode::Redirect
            && self.session.info.labels().library.is_empty()
    }
}

/// Returns whether a request starts to list or count the keys of this node's shard.
fn starts_listing(name: &str, arguments: &[Bytes]) -> bool {
    match (name, &arguments[1..]) {
        ("dbsize" | "keys", _) => true,
        // A scan that is under way notices a move by its cursor.
        ("scan", [cursor, ..]) => parse_cursor(cursor).is_ok_and(|cursor| cursor == 0),
        // The other sections are for monitoring, which must not fail because slots have moved.
        ("info", [section]) => section.eq_ignore_ascii_case(b"keyspace"),
        _ => false,
    }
}

/// Returns the redirect to the primary that has the slot of `channel`.
fn redirect(topology: &Topology, channel: &[u8]) -> Value {
    let leader = topology.advertised_leader(topology.slot_partition(channel));
    let error = RequestError::NotLeader { leader };
    flin_dispatch::errors::failed(&error, false, Some(slot_of(channel)), Mode::Redirect, topology)
}
