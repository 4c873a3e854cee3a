//! The interface to the nodes of a cluster: reports and commands. [`RemoteNodes`] implements it
//! with their gRPC administration service.

mod connection;
mod credentials;
mod loaded_tls;
mod remote;

pub(crate) use connection::NodeConnection;
pub use credentials::Credentials;
pub use loaded_tls::LoadedTls;
pub use remote::RemoteNodes;

use std::collections::BTreeSet;
use std::io;

use flin_proto::raft_groups::Spanning;
use futures::future::BoxFuture;
use tonic::{Code, Status};

use crate::units::bytes_roughly;

/// The state of a cluster as one of its nodes reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    pub members: Vec<ReportedMember>,
    /// The state of rebalancing.
    pub rebalance: Rebalance,
    /// The Raft groups.
    pub raft_groups: RaftGroups,
    /// The version of the node.
    pub version: String,
    /// The feature level of the cluster; 0 if the node is of the first release, which has level 1.
    pub feature_level: u32,
    /// The oldest version that can read the data of the cluster; empty if unknown.
    pub oldest_version: String,
    /// Why zones give the nodes different shares of the data, with the remedy.
    pub uneven_zones: Option<String>,
}

/// A member as a node reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedMember {
    /// The pod's name.
    pub name: String,
    /// Its node id.
    pub node_id: u64,
    /// Whether the reporting node gets heartbeats from it.
    pub alive: bool,
    /// The number of partitions that it has a replica of.
    pub replicas: u32,
    /// The number of partitions that it leads.
    pub leaders: u32,
    /// Whether it serves, or leaves.
    pub state: MemberState,
    /// Its zone; empty if unknown.
    pub zone: String,
    /// The number of its replicas of any raft group, including those being added or removed. It can
    /// be removed at 0.
    pub holds: u32,
    /// The size of its data volume in bytes; 0 if unknown.
    pub disk_total_bytes: u64,
    /// The free space on its data volume in bytes.
    pub disk_free_bytes: u64,
    /// Whether it has so little free space that it refuses writes that need some.
    pub disk_is_short: bool,
    /// The estimated size of the live data of its replicas in bytes.
    pub data_bytes: u64,
    /// Its version, as it last reported; empty if unknown.
    pub version: String,
    /// The newest feature level that it knows; 0 if unknown.
    pub feature_level: u32,
    /// What is wrong with it although it runs. Nodes before 0.4.0 report nothing.
    pub defects: Vec<Defect>,
}

/// Something that is wrong with a node that runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defect {
    /// Its kind, such as `DataDamaged`. Newer nodes may have kinds that the operator does not know.
    pub reason: String,
    /// A clause that names the node, with the remedy.
    pub message: String,
}

/// The state of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// It has its share of replicas.
    #[default]
    Serving,
    /// Its replicas are moved to other nodes.
    Draining,
    /// It did not respond for too long, and its replicas are created anew on other nodes.
    Lost,
    /// Another node joined under its name with an empty disk. It never comes back.
    Replaced,
}

/// The state of rebalancing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rebalance {
    /// The settings in effect.
    pub settings: RebalanceSettings,
    /// The number of replicas that are being moved.
    pub moving: u32,
    /// The number of replicas left to move, including those that are being moved.
    pub replicas_left: u32,
    /// The estimated size of their live data in bytes.
    pub bytes_left: u64,
    /// Why moves, splits and merges wait although some are left; empty otherwise.
    pub blocked: String,
    /// Whether replicas and leaders are as even as the Raft groups allow, and no split or merge is
    /// left.
    pub balanced: bool,
    /// What has made no progress for 30 seconds, why, and what to do; empty otherwise.
    pub stalled: String,
    /// The replicas that are being brought up to date. Leaders before 0.4.0 report none.
    pub transfers: Vec<Transfer>,
}

/// A replica that a move adds, or that needs a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transfer {
    /// The id of the node that receives it.
    pub to: u64,
    /// The id of the node whose replica is removed afterwards; 0 if there is none.
    pub replaces: u64,
    /// The live data that has arrived.
    pub bytes_done: u64,
    /// The rate of the last seconds.
    pub bytes_per_second: u64,
    /// Whether it has made no progress for 30 seconds.
    pub is_stalled: bool,
    /// Whether the node or the network takes only a few megabytes a second.
    pub is_slow: bool,
}

/// From this feature level on, zones come before equal shares.
pub(crate) const ZONES_FIRST_LEVEL: u32 = 4;

impl Report {
    /// Whether the nodes keep replicas in different zones also where that makes their shares unequal.
    #[must_use]
    pub fn has_zones_first(&self) -> bool {
        self.feature_level >= ZONES_FIRST_LEVEL
    }

    /// What is stalled, or else the slowest of the slow nodes, for a message.
    #[must_use]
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
    /// The number of splits and merges left, including those in progress.
    pub handovers_left: u32,
    /// Why the fixed number is too small for the nodes.
    pub uneven: Option<String>,
    /// How many requests spanned groups in the last second.
    pub spanning: Spanning,
}

impl RaftGroups {
    /// The splits and merges that are left, for a message; `None` if there are none.
    pub(crate) fn remaining_handovers(&self) -> Option<String> {
        let Self { count, wanted, .. } = *self;
        let left = match self.handovers_left.max(self.handovers_running) {
            0 => return None,
            1 => "1 split or merge".to_owned(),
            left => format!("{left} splits or merges"),
        };
        Some(format!("{left} left (Raft groups: {count} now, {wanted} wanted)"))
    }
}

/// The settings of rebalancing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RebalanceSettings {
    /// Whether no new move starts.
    pub paused: bool,
    /// The number of moves at the same time.
    pub max_moves: u32,
    /// The highest rate at which a node sends replicas; 0 for no limit.
    pub bytes_per_second: u64,
    /// After how long without a heartbeat a node is replaced; 0 for never.
    pub replace_after_seconds: u64,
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
    /// Begin and end drains, and leave all other nodes as they are. It needs [`UPDATES_FEATURE_LEVEL`].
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
}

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
    #[must_use]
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
pub trait Nodes: Send + Sync {
    /// Gets the state of the cluster from the node at `address`.
    fn report<'a>(
        &'a self,
        address: &'a str,
        credentials: &'a Credentials,
    ) -> BoxFuture<'a, Result<Report, NodeError>>;

    /// Gets the TLS files that the node at `ip` works with; `None` if its version has no TLS.
    fn loaded_tls<'a>(&'a self, ip: &'a str) -> BoxFuture<'a, io::Result<Option<LoadedTls>>>;

    /// Checks that DNS knows a name of the nodes.
    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>>;

    /// Tells the cluster, through the node at `address`, that the status records it as formed.
    /// Idempotent.
    fn confirm_formed<'a>(
        &'a self,
        address: &'a str,
        credentials: &'a Credentials,
        cluster_id: &'a str,
    ) -> BoxFuture<'a, Result<(), NodeError>>;

    /// Sends a command through the node at `address`. Returns once the cluster has committed it.
    fn execute<'a>(
        &'a self,
        address: &'a str,
        credentials: &'a Credentials,
        cluster_id: &'a str,
        command: &'a AdminCommand,
    ) -> BoxFuture<'a, Result<(), NodeError>>;

    /// Tells the node at `address` to hand its leaderships over, or with `undo` that it may lead
    /// again. Returns how many it still has; the transfer continues in the background, so call it
    /// again.
    fn step_down<'a>(
        &'a self,
        address: &'a str,
        credentials: &'a Credentials,
        undo: bool,
    ) -> BoxFuture<'a, Result<u32, NodeError>>;
}
