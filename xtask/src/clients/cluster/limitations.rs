//! The checks that a client fails on Redis Cluster too, if it was connected during a change. New
//! clients must pass every check against Flin.

use super::Phase::{self, DeadFollower, DeadLeader, LeaderReturned, ScaledUp};
use super::checks::Check::{self, Count, Events, ReplicaCount, ReplicaScan, Scan, ShardChannels};
use crate::server::Kind;

/// How a check may fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limitation {
    /// The client keeps returning errors or missing messages, but nothing it returns is wrong.
    NoRecovery,
    WrongResult,
}

/// Returns the limitation that applies to a check with an old client, if there is one.
pub(super) fn find(library: &str, server: Kind, phase: Phase, check: Check) -> Option<Limitation> {
    match (library, phase, check) {
        // Redis does not tell a client that has no key to look up that there are new primaries.
        (_, ScaledUp, Scan | Count | ReplicaScan | ReplicaCount) if server == Kind::Redis => {
            Some(Limitation::WrongResult)
        }
        // Flin fails their first count, but these libraries do not refresh their topology for that.
        ("node-redis" | "ioredis" | "jedis" | "redisson", ScaledUp, Count | ReplicaCount) => {
            Some(Limitation::WrongResult)
        }
        // ioredis forgets a dead primary, and only learns its successor from a command with a key.
        ("ioredis", DeadLeader, Scan | Count | ReplicaScan | ReplicaCount) => {
            Some(Limitation::WrongResult)
        }
        // Jedis scans every node that it knows, and a failed scan does not refresh the topology.
        ("jedis", DeadFollower | DeadLeader, Scan | ReplicaScan) => Some(Limitation::NoRecovery),
        // These libraries do not move all of their subscriptions to the new leader of a slot.
        ("redis-py" | "lettuce", DeadLeader | ScaledUp, Events)
        | ("go-redis" | "lettuce", DeadLeader | LeaderReturned | ScaledUp, ShardChannels)
        | ("redis-py", LeaderReturned | ScaledUp, ShardChannels)
        | ("redisson", ScaledUp, Events | ShardChannels) => Some(Limitation::NoRecovery),
        _ => None,
    }
}

/// Returns whether even a new client fails. Redis lists a dead primary in `CLUSTER SHARDS` with
/// its successor, and go-redis then sends the commands for all primaries to it.
pub(super) fn affects_new_clients(library: &str, server: Kind, phase: Phase) -> bool {
    (library, server, phase) == ("go-redis", Kind::Redis, DeadLeader)
}
