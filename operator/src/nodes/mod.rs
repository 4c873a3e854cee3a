//! The interface to the nodes of a cluster: reports and commands. [`RemoteNodes`] implements it
//! with their gRPC administration service.

mod connection;
mod loaded_tls;
mod remote;

pub(crate) use connection::NodeConnection;
pub use connection::{ClusterEndpoint, Credentials};
pub use loaded_tls::LoadedTls;
pub use remote::RemoteNodes;

use std::collections::BTreeSet;
use std::io;

use flin_proto::admin::{Member, Rebalance, RebalanceSettings, Transfer};
use tonic::{Code, Status};

use crate::units::bytes_roughly;

/// The state of a cluster as one of its nodes reports it. Unlike [`flin_proto::admin::Cluster`] it
/// says which node that is, always has a [`Rebalance`], and has `None` for what is not set.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// The address of that node, `host:port`.
    pub address: String,
    /// The cluster's id.
    pub cluster_id: String,
    /// Whether the cluster is formed and serves clients.
    pub formed: bool,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas that each partition should have.
    pub replication_factor: u32,
    /// The revision of the metadata that the report is from.
    pub revision: u64,
    /// The number of partitions with fewer live and caught-up replicas than they should have.
    pub under_replicated: u32,
    /// The number of partitions without a leader.
    pub leaderless: u32,
    /// Whether the meta group has a leader.
    pub meta_led: bool,
    /// The members.
    pub members: Vec<Member>,
    /// The state of rebalancing.
    pub rebalance: Rebalance,
    /// The Raft groups.
    pub raft_groups: RaftGroups,
    /// The key families.
    pub key_families: Vec<String>,
    /// The version of the node.
    pub version: String,
    /// The feature level of the cluster; 0 if the node is of the first release, which has level 1.
    pub feature_level: u32,
    /// The oldest version that can read the data of the cluster; empty if unknown.
    pub oldest_version: String,
    /// Why zones give the nodes different shares of the data, with the remedy.
    pub uneven_zones: Option<String>,
}

/// From this feature level on, zones come before equal shares.
pub(crate) const ZONES_FIRST_LEVEL: u32 = 4;

impl Report {
    /// Whether the nodes keep replicas in different zones also where that makes their shares
    /// unequal.
    pub fn has_zones_first(&self) -> bool {
        self.feature_level >= ZONES_FIRST_LEVEL
    }

    /// What is stalled, or else the slowest of the slow nodes, for a message.
    pub fn transfer_problem(&self) -> Option<String> {
        if !self.rebalance.stalled.is_empty() {
            return Some(self.rebalance.stalled.clone());
        }
        let slow = self.rebalance.transfers.iter().filter(|transfer| transfer.is_slow);
        let slowest = slow.min_by_key(|transfer| transfer.bytes_per_second)?;
        let member = self.members.iter().find(|member| member.node_id == slowest.to)?;
        let rate = bytes_roughly(slowest.bytes_per_second);
        Some(format!("{} takes only {rate} a second (check its disk and network)", member.name))
    }

    /// The splits and merges that are left, for a message; `None` if there are none.
    fn remaining_handovers(&self) -> Option<String> {
        let RaftGroups { count, wanted, handovers_running, .. } = self.raft_groups;
        let left = match self.rebalance.handovers_left.max(handovers_running) {
            0 => return None,
            1 => "1 split or merge".to_owned(),
            left => format!("{left} splits or merges"),
        };
        Some(format!("{left} left (Raft groups: {count} now, {wanted} wanted)"))
    }

    /// Completes a message about `moves` with the splits and merges that are left, and with what
    /// holds the work up. Returns `None` if no work is left.
    pub(crate) fn describe_work(&self, moves: Option<String>) -> Option<String> {
        let work = moves.into_iter().chain(self.remaining_handovers());
        let mut message = work.reduce(|moves, handovers| format!("{moves}; {handovers}"))?;
        if self.rebalance.settings().paused {
            message += "; moves are paused by spec.rebalance.paused";
        } else if !self.rebalance.blocked.is_empty() {
            message = format!("{message}; {}", self.rebalance.blocked);
        }
        message.extend(self.transfer_problem().map(|problem| format!("; {problem}")));
        Some(message)
    }

    /// Whether the node of a pod is a member that the others get heartbeats from.
    pub(crate) fn is_alive(&self, pod: &str) -> bool {
        self.members.iter().any(|member| member.name == pod && member.alive)
    }

    /// The transfers to the node of a pod.
    pub fn transfers_to(&self, pod: &str) -> impl Iterator<Item = &Transfer> {
        self.rebalance.transfers.iter().filter(move |transfer| {
            self.members.iter().any(|member| member.node_id == transfer.to && member.name == pod)
        })
    }
}

/// The Raft groups that own the partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftGroups {
    /// Their number.
    pub count: u32,
    /// The number that was set; `None` if it follows the nodes.
    pub fixed: Option<u32>,
    /// The number that splits and merges lead to; 0 if the node does not say.
    pub wanted: u32,
    /// The number of splits and merges in progress.
    pub handovers_running: u32,
    /// Why the nodes hold the data unevenly, or why keys that are used together are apart.
    pub uneven: Option<String>,
    /// The cause of `uneven`, as the reason of a condition. Nodes before 0.5.0 send none.
    pub uneven_reason: String,
    /// The size of the group that has most of the tied partitions; 0 if none are tied.
    pub home_bytes: u64,
    /// What the last scale-up has achieved, or why it could not help.
    pub last_scale_up: Option<String>,
    /// What would make the cluster faster.
    pub advice: Vec<String>,
}

/// The feature level from which a cluster takes [`AdminCommand::UpdateDraining`].
pub const UPDATES_FEATURE_LEVEL: u32 = 4;

/// A command to the cluster, which any node accepts. Commands are idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// Change the number of replicas of each partition.
    SetReplicationFactor(u32),
    /// Fix the number of Raft groups, or with `None` let it follow the nodes.
    SetRaftGroups(Option<u32>),
    /// Change the settings of rebalancing.
    SetRebalance(RebalanceSettings),
    /// Drain exactly these nodes; all others get their share of replicas.
    SetDraining(BTreeSet<u64>),
    /// Begin and end drains, and leave all other nodes as they are. It needs
    /// [`UPDATES_FEATURE_LEVEL`].
    UpdateDraining {
        /// The nodes to drain.
        drain: BTreeSet<u64>,
        /// The nodes that get their share of replicas again.
        undo: BTreeSet<u64>,
    },
    /// Remove a drained node from the cluster.
    RemoveMember(u64),
    /// Raise the feature level to the newest one that all nodes know.
    FinalizeUpgrade,
    /// Refuse all clients, or serve them again.
    SetDemoted(bool),
}

/// The result of a call to a node.
pub type Result<T, E = NodeError> = std::result::Result<T, E>;

/// Why a call to a node failed.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The address or password is invalid.
    #[error("prepare a call to {address}: {reason}")]
    Prepare {
        /// The node's address.
        address: String,
        /// What is wrong.
        reason: String,
    },
    /// The connection failed.
    #[error("connect to {address}")]
    Connect {
        /// The node's address.
        address: String,
        /// The cause.
        source: Box<tonic::transport::Error>,
    },
    /// The node belongs to another cluster.
    #[error("{address} belongs to another cluster")]
    WrongCluster {
        /// The address.
        address: String,
    },
    /// The node rejected the call or failed.
    #[error("{call} at {address}: {}", status.message())]
    Call {
        /// The call.
        call: &'static str,
        /// The node's address.
        address: String,
        /// The status it returned.
        status: Box<Status>,
    },
}

impl NodeError {
    /// The message of a node that rejected a command. Sending it again does not help until
    /// something changes.
    pub fn rejection(&self) -> Option<&str> {
        match self {
            Self::Call { status, .. }
                if matches!(status.code(), Code::FailedPrecondition | Code::InvalidArgument) =>
            {
                Some(status.message())
            }
            _ => None,
        }
    }
}

/// The calls to nodes. Tests replace them.
#[tonic::async_trait]
pub trait Nodes: Send + Sync {
    /// Gets the state of the cluster from the node at `address`.
    async fn report(&self, address: &str, credentials: &Credentials) -> Result<Report>;

    /// Gets the TLS files that the node at `ip` works with; `None` if its version has no TLS.
    async fn loaded_tls(&self, ip: &str) -> io::Result<Option<LoadedTls>>;

    /// Checks that DNS knows a name of the nodes.
    async fn resolve(&self, name: &str) -> io::Result<()>;

    /// Tells the cluster that the status records it as formed. Idempotent.
    async fn confirm_formed(&self, at: &ClusterEndpoint) -> Result<()>;

    /// Sends a command. Returns once the cluster has committed it.
    async fn execute(&self, at: &ClusterEndpoint, command: &AdminCommand) -> Result<()>;

    /// Tells the node at `address` to hand its leaderships over, or with `undo` that it may lead
    /// again. Returns how many it still has; the transfer continues in the background, so call it
    /// again.
    async fn step_down(&self, address: &str, credentials: &Credentials, undo: bool) -> Result<u32>;
}
