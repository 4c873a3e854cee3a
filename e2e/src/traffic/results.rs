//! The results that the `traffic` subcommands report to the harness.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The measurements taken at one point in time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProbeResult {
    /// The time of the measurement, in microseconds since the Unix epoch.
    pub(crate) at_us: u64,
    /// The number of partitions that have not answered a read for three seconds.
    pub(crate) silent: u32,
    /// The latest report from any node, or `None` before the first report.
    pub(crate) cluster: Option<ClusterInfo>,
}

/// The cluster state as reported by one of its nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterInfo {
    pub(crate) revision: u64,
    pub(crate) replication_factor: u32,
    pub(crate) under_replicated: u32,
    /// The name of the node that leads the meta group, or an empty string if it is unknown.
    pub(crate) meta_leader: String,
    /// The number of moves in progress.
    pub(crate) moving: u32,
    pub(crate) transfers: Vec<TransferInfo>,
    /// The maximum rate at which a node sends data for moves, or 0 if there is no limit.
    pub(crate) bytes_per_second: u64,
    pub(crate) replicas_left: u32,
    pub(crate) replicas_moved: u64,
    pub(crate) bytes_moved: u64,
    pub(crate) balanced: bool,
    /// The reason why the remaining moves are blocked, or an empty string if they are not.
    pub(crate) blocked: String,
    pub(crate) members: Vec<MemberInfo>,
}

/// A replica that is being brought up to date.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransferInfo {
    pub(crate) raft_group: u32,
    /// The name of the sending node, which is the Raft group's leader.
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
    /// The member's state: `Serving`, `Draining`, `Lost` or `Replaced`.
    pub(crate) state: String,
    pub(crate) replicas: u32,
    pub(crate) leaders: u32,
    /// The total number of replicas that the member holds, including its meta group replica.
    pub(crate) holds: u32,
}

/// The statistics of a queue run whose history is correct.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueResult {
    pub(crate) messages: u64,
    pub(crate) redeliveries: u64,
    pub(crate) dead: u64,
    /// The number of requests that got no reply, or a reply with an unknown outcome.
    pub(crate) unknown: u64,
    /// The longest time from the first attempt to push a message until a worker received it, in
    /// milliseconds.
    pub(crate) longest_wait_ms: u64,
}

/// The statistics of a correct topic run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicResult {
    pub(crate) entries: u64,
    /// The total number of members that joined over the course of the run.
    pub(crate) members: u64,
}

impl ProbeResult {
    /// Summarizes the measurements in one line.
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
            "{messages} messages, each processed once or among {dead} dead letters, {redeliveries} \
             redeliveries, {unknown} requests without a reply, longest wait {longest_wait_ms} ms"
        )
    }
}

impl fmt::Display for TopicResult {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { entries, members } = self;
        write!(out, "{entries} entries, each processed once by one of {members} members in turn")
    }
}
