//! What the subcommands of `traffic` report to the harness.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Measurements at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProbeResult {
    /// When, microseconds since 1970.
    pub(crate) at_us: u64,
    /// Partitions that did not answer a read for three seconds.
    pub(crate) silent: u32,
    /// The newest report of any node; none before the first one.
    pub(crate) cluster: Option<ClusterInfo>,
}

/// A cluster as one of its nodes reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterInfo {
    pub(crate) revision: u64,
    pub(crate) replication_factor: u32,
    pub(crate) under_replicated: u32,
    /// The name of the node that leads the meta group; empty when unknown.
    pub(crate) meta_leader: String,
    /// Moves under way.
    pub(crate) moving: u32,
    pub(crate) transfers: Vec<TransferInfo>,
    /// The most that one node sends for moves; 0 is no limit.
    pub(crate) bytes_per_second: u64,
    pub(crate) replicas_left: u32,
    pub(crate) replicas_moved: u64,
    pub(crate) bytes_moved: u64,
    pub(crate) balanced: bool,
    /// Why nothing moves although something is left; empty otherwise.
    pub(crate) blocked: String,
    pub(crate) members: Vec<MemberInfo>,
}

/// A replica that is being brought up to date.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransferInfo {
    pub(crate) raft_group: u32,
    /// The name of the node that sends, which leads the group.
    pub(crate) leader: String,
    pub(crate) receiver: String,
    pub(crate) bytes_done: u64,
    pub(crate) bytes_total: u64,
}

/// A member of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberInfo {
    pub(crate) node_id: u64,
    pub(crate) name: String,
    pub(crate) zone: String,
    /// `Serving`, `Draining`, `Lost` or `Replaced`.
    pub(crate) state: String,
    pub(crate) replicas: u32,
    pub(crate) leaders: u32,
    /// Replicas of any group, the meta group included.
    pub(crate) holds: u32,
}

/// The result of a correct history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueResult {
    pub(crate) messages: u64,
    pub(crate) redeliveries: u64,
    pub(crate) dead: u64,
    /// Requests that were never answered, or answered with an unknown outcome.
    pub(crate) unknown: u64,
    /// The longest from the first attempt to push a message until a worker had it, milliseconds.
    pub(crate) longest_wait_ms: u64,
}

/// The result of a correct run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicResult {
    pub(crate) entries: u64,
    /// How many members there were, one after the other.
    pub(crate) members: u64,
}

impl ProbeResult {
    /// A summary in one line.
    pub(crate) fn summary(&self) -> String {
        let Some(cluster) = &self.cluster else { return "no node answered".to_owned() };
        let members: Vec<_> = cluster
            .members
            .iter()
            .map(|m| format!("{}#{} {} {}/{}", m.name, m.node_id, m.state, m.leaders, m.replicas))
            .collect();
        format!(
            "{} silent, {} moving, {} left, {} moved, balanced {}, {} short of replicas{}{}; {}",
            self.silent,
            cluster.moving,
            cluster.replicas_left,
            cluster.replicas_moved,
            cluster.balanced,
            cluster.under_replicated,
            if cluster.blocked.is_empty() { "" } else { ", blocked: " },
            cluster.blocked,
            members.join(", "),
        )
    }
}

impl fmt::Display for QueueResult {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { messages, redeliveries, dead, unknown, longest_wait_ms } = self;
        write!(
            out,
            "{messages} messages, each done once or among {dead} dead, {redeliveries} \
             redeliveries, {unknown} requests without an answer, longest wait {longest_wait_ms} ms"
        )
    }
}

impl fmt::Display for TopicResult {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { entries, members } = self;
        write!(out, "{entries} entries, each done once by one of {members} members in turn")
    }
}
