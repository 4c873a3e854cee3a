//! The interface to a cluster's nodes, which provides reports and accepts commands. [`RemoteNodes`]
//! implements it on top of the nodes' gRPC administration service.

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

use crate::units::approximate_bytes;

/// The state of a cluster as reported by one of its nodes. Unlike [`flin_proto::admin::Cluster`],
/// it identifies the reporting node, always has a [`Rebalance`], and uses `None` for unset values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// The address of the reporting node, as `host:port`.
    pub address: String,
    /// The cluster's id.
    pub cluster_id: String,
    /// Whether the cluster is formed and serves clients.
    pub formed: bool,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas that each partition should have.
    pub replication_factor: u32,
    /// The metadata revision that the report is based on.
    pub revision: u64,
    /// The number of partitions with fewer live and caught-up replicas than they should have.
    pub under_replicated: u32,
    /// The number of partitions without a leader.
    pub leaderless: u32,
    /// Whether the meta group has a leader.
    pub meta_led: bool,
    /// The cluster's members.
    pub members: Vec<Member>,
    /// The state of rebalancing.
    pub rebalance: Rebalance,
    /// The Raft groups.
    pub raft_groups: RaftGroups,
    /// The key families.
    pub key_families: Vec<String>,
    /// The version of the reporting node.
    pub version: String,
    /// The cluster's feature level.
    pub feature_level: u32,
    /// The oldest version that can read the cluster's data, or an empty string if it is unknown.
    pub oldest_version: String,
    /// Why spreading replicas across zones gives the nodes unequal shares of the data, and how to
    /// fix that.
    pub uneven_zones: Option<String>,
    /// The cluster's role, or `None` if the node does not know it.
    pub role: Option<Role>,
    /// The id of the cluster that this demoted cluster has handed over to.
    pub successor: Option<String>,
}

/// Whether a cluster serves clients. If its partitions differ, it has the greatest of their roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The cluster serves clients.
    Primary,
    /// The cluster has its own data, and rejects clients.
    Demoted,
    /// The cluster has another cluster's data, and rejects clients.
    Standby,
}

impl Report {
    /// Describes what is stalled or, if nothing is, the slowest of the nodes that are receiving
    /// data slowly.
    pub fn transfer_problem(&self) -> Option<String> {
        if !self.rebalance.stalled.is_empty() {
            return Some(self.rebalance.stalled.clone());
        }
        let slow = self.rebalance.transfers.iter().filter(|transfer| transfer.is_slow);
        let slowest = slow.min_by_key(|transfer| transfer.bytes_per_second)?;
        let member = self.members.iter().find(|member| member.node_id == slowest.to)?;
        let rate = approximate_bytes(slowest.bytes_per_second);
        Some(format!(
            "{} is receiving only {rate} per second (check its disk and network)",
            member.name
        ))
    }

    /// Describes the remaining splits and merges, or returns `None` if there are none.
    fn remaining_handovers(&self) -> Option<String> {
        let RaftGroups { count, wanted, handovers_running, .. } = self.raft_groups;
        let left = match self.rebalance.handovers_left.max(handovers_running) {
            0 => return None,
            1 => "1 split or merge".to_owned(),
            left => format!("{left} splits or merges"),
        };
        Some(format!("{left} left (Raft groups: {count} now, {wanted} wanted)"))
    }

    /// Extends a message about `moves` with the remaining splits and merges and with whatever is
    /// delaying the work. Returns `None` if no work remains.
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

    /// Returns whether a pod's node is a member that the other nodes receive heartbeats from.
    pub(crate) fn is_alive(&self, pod: &str) -> bool {
        self.members.iter().any(|member| member.name == pod && member.alive)
    }

    /// Returns the transfers to a pod's node.
    pub fn transfers_to(&self, pod: &str) -> impl Iterator<Item = &Transfer> {
        self.rebalance.transfers.iter().filter(move |transfer| {
            self.members.iter().any(|member| member.node_id == transfer.to && member.name == pod)
        })
    }
}

/// The Raft groups that own the partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftGroups {
    /// The current number of Raft groups.
    pub count: u32,
    /// The configured number of Raft groups, or `None` if it follows the number of nodes.
    pub fixed: Option<u32>,
    /// The number of Raft groups that splits and merges are working towards, or 0 if the node does
    /// not report it.
    pub wanted: u32,
    /// The number of splits and merges in progress.
    pub handovers_running: u32,
    /// Why the data is spread unevenly across the nodes, or why keys that are used together are
    /// stored apart.
    pub uneven: Option<String>,
    /// The cause of `uneven`, in the form of a condition reason.
    pub uneven_reason: String,
    /// The size of the Raft group that holds the most tied partitions, or 0 if no partitions are
    /// tied.
    pub home_bytes: u64,
    /// What the last scale-up achieved, or why it did not help.
    pub last_scale_up: Option<String>,
    /// Suggestions for making the cluster faster.
    pub advice: Vec<String>,
}

/// A command to the cluster, which any node accepts. Commands are idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCommand {
    /// Changes the number of replicas of each partition.
    SetReplicationFactor(u32),
    /// Sets a fixed number of Raft groups, or lets it follow the number of nodes if `None`.
    SetRaftGroups(Option<u32>),
    /// Changes the rebalancing settings.
    SetRebalance(RebalanceSettings),
    /// Starts and cancels individual drains without affecting any other node.
    UpdateDraining {
        /// The nodes to drain.
        drain: BTreeSet<u64>,
        /// The nodes whose drain is cancelled, so that they get their share of replicas again.
        undo: BTreeSet<u64>,
    },
    /// Removes a drained node from the cluster.
    RemoveMember(u64),
    /// Raises the feature level to the highest level that all nodes support.
    FinalizeUpgrade,
    /// Makes the cluster reject all clients, or serve them again.
    SetDemoted(bool),
}

/// The result of a call to a node.
pub type Result<T, E = NodeError> = std::result::Result<T, E>;

/// An error from a call to a node.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The address or password is invalid.
    #[error("prepare a call to {address}: {reason}")]
    Prepare {
        /// The node's address.
        address: String,
        /// A description of the problem.
        reason: String,
    },
    /// The connection failed.
    #[error("connect to {address}")]
    Connect {
        /// The node's address.
        address: String,
        /// The underlying error.
        source: Box<tonic::transport::Error>,
    },
    /// The node belongs to another cluster.
    #[error("{address} belongs to another cluster")]
    WrongCluster {
        /// The node's address.
        address: String,
    },
    /// The node rejected the call or failed.
    #[error("{call} at {address}: {}", status.message())]
    Call {
        /// The name of the call.
        call: &'static str,
        /// The node's address.
        address: String,
        /// The status that the node returned.
        status: Box<Status>,
    },
}

impl NodeError {
    /// Returns the node's message if it rejected a command. Retrying a rejected command does not
    /// help until something changes.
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

/// The calls that the operator makes to nodes. Tests substitute a fake implementation.
#[tonic::async_trait]
pub trait Nodes: Send + Sync {
    /// Fetches the state of the cluster from the node at `address`.
    async fn report(&self, address: &str, credentials: &Credentials) -> Result<Report>;

    /// Asks the node at `ip` which TLS files it has loaded. Returns `None` if its response does
    /// not say.
    async fn loaded_tls(&self, ip: &str) -> io::Result<Option<LoadedTls>>;

    /// Checks that one of the nodes' DNS names resolves.
    async fn resolve(&self, name: &str) -> io::Result<()>;

    /// Tells the cluster that the status records it as formed. The call is idempotent.
    async fn confirm_formed(&self, at: &ClusterEndpoint) -> Result<()>;

    /// Sends a command. Returns once the cluster has committed it.
    async fn execute(&self, at: &ClusterEndpoint, command: &AdminCommand) -> Result<()>;

    /// Tells the node at `address` to transfer its leaderships or, if `undo` is set, that it may
    /// lead again. Returns the number of leaderships that it still holds. The transfers continue in
    /// the background, so call this again to poll.
    async fn step_down(&self, address: &str, credentials: &Credentials, undo: bool) -> Result<u32>;
}
