//! Keeps a cluster client from silently missing part of the keyspace after slots have moved.
//!
//! Requests on keys get `MOVED`, which makes a client refresh its topology. A client that only
//! lists keys or listens to channels sends no such request, so it has to be told in other ways.

use bytes::Bytes;
use flin_commands::errors::static_error;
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

impl Connection<'_> {
    /// Returns the error for a request that may be based on an outdated topology.
    pub(super) fn shard_rejection(
        &mut self,
        topology: &Topology,
        command: &Command,
        arguments: &[Bytes],
    ) -> Option<Value> {
        if self.port.options.mode == Mode::Proxy {
            return None;
        }
        if command.name == "ssubscribe" {
            let foreign = arguments[1..].iter().find(|name| !topology.shard_contains(name))?;
            return Some(redirect(topology, foreign));
        }
        if self.shard_generation == topology.shard.generation {
            return None;
        }

        // A scan that is under way notices the move by its cursor.
        let rejection = match command.innermost(arguments)?.name {
            "nodes" | "shards" | "slots" => None,
            "dbsize" | "keys" if !self.session.transaction.is_open() => Some(SLOTS_HAVE_MOVED),
            "scan" if arguments[1] == "0" && !self.session.transaction.is_open() => {
                Some(SLOTS_HAVE_MOVED)
            }
            _ => return None,
        };

        // The client may refresh its topology on another connection, so it is only told once.
        self.shard_generation = topology.shard.generation;
        rejection
    }
}

/// Returns the redirect to the primary that has the slot of `channel`.
fn redirect(topology: &Topology, channel: &[u8]) -> Value {
    let leader = topology.advertised_leader(topology.slot_partition(channel));
    let error = RequestError::NotLeader { leader };
    flin_dispatch::errors::failed(&error, false, Some(slot_of(channel)), Mode::Redirect, topology)
}
