//! What a node asks of the partitions of its cluster, and how that can fail.

use std::sync::Arc;

use flin_data::operation::{Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_meta::ClusterState;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId, PartitionId};
use futures::future::join_all;
use tokio::sync::oneshot;

/// Why a request was not answered with a reply, split by what the caller can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Surely not done: another node leads the partition, or nobody does.
    #[error("this node does not lead the partition")]
    NotLeader {
        /// Who does, as far as known.
        leader: Option<NodeId>,
    },
    /// Surely not done: overload, a cluster that is still forming, or no leader in time.
    #[error("{0}")]
    TryLater(String),
    /// Surely not done: it needs space, and a disk that the partition is on is nearly full.
    /// Deleting helps.
    #[error("{0}")]
    NoSpace(String),
    /// A write that may or may not take effect: read before sending it again.
    #[error("{0}")]
    Unknown(String),
    /// The request itself is wrong; sending it again cannot help.
    #[error("{0}")]
    Refused(String),
}

/// The cluster as this node sees it at one moment.
#[derive(Clone, Debug)]
pub struct Topology {
    /// This node.
    pub node: NodeId,
    /// The meta state; `None` until this node has heard of it.
    pub cluster: Option<Arc<ClusterState>>,
    /// How keys are assigned to partitions; there is one partition until the cluster is known.
    pub partitioner: Partitioner,
    /// The group that owns each partition. At the end of a hand-over this is ahead of the meta
    /// state.
    pub groups: Vec<GroupId>,
    /// The leading node of each partition, as far as known.
    pub leaders: Vec<Option<NodeId>>,
    /// Whether clients are served, or why not in words for them.
    pub serving: Result<(), String>,
}

impl Topology {
    /// The group that owns `partition`.
    pub fn group_of(&self, partition: PartitionId) -> Option<GroupId> {
        self.groups.get(usize::from(partition.0)).copied()
    }

    /// The number of partitions; 1 until the cluster is known.
    pub fn partitions(&self) -> u16 {
        self.partitioner.partitions()
    }

    /// Whether this node leads `partition`.
    pub fn leads(&self, partition: PartitionId) -> bool {
        self.leader_of(partition) == Some(self.node)
    }

    /// The node that leads `partition`, if one is known.
    pub fn leader_of(&self, partition: PartitionId) -> Option<NodeId> {
        self.leaders.get(usize::from(partition.0)).copied().flatten()
    }

    /// Whether the cluster is known to have reached this feature level.
    pub fn allows(&self, level: FeatureLevel) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.allows(level))
    }

    /// The level of the log entries that this node writes.
    pub fn level_of_entries(&self) -> FeatureLevel {
        let newest = FeatureLevel::NEWEST_OF_DATA;
        if self.allows(newest) { newest } else { FeatureLevel::OLDEST_SERVED }
    }
}

/// Operations of one kind on one partition, executed together; there is one reply for each.
#[derive(Clone, Debug, PartialEq)]
pub enum Operations {
    /// Applied in order, as a part of one log entry.
    Writes(Vec<Write>),
    /// Executed in order on the state of one moment.
    Reads(Vec<Read>),
}

impl Operations {
    /// The number of operations.
    pub fn count(&self) -> usize {
        match self {
            Operations::Writes(writes) => writes.len(),
            Operations::Reads(reads) => reads.len(),
        }
    }

    /// Whether they change the partition.
    pub fn are_writes(&self) -> bool {
        matches!(self, Operations::Writes(_))
    }
}

/// A read whose reply means nothing. It returns once the replica has all that was committed before.
pub fn read_barrier() -> Read {
    Read::Type { key: bytes::Bytes::new() }
}

/// Which node may execute operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// Whether they are forwarded to the partition's leader if that is another node. Otherwise such
    /// a request ends in
    /// [`RequestError::NotLeader`]: at once if the leader is known, else after it has waited briefly for the next one.
    pub forward: bool,
    /// Whether reads may be executed by a follower on this node: they return every write that was
    /// acknowledged longer than [`crate::STALENESS_MAX`] ago, and may lack later ones. If it is not
    /// sure of that much, the leader is asked.
    pub stale_reads: bool,
}

impl Route {
    /// The partition's leader, on whichever node it is.
    pub const LEADER: Route = Route { forward: true, stale_reads: false };
    /// The partition's leader if it is on this node.
    pub const LOCAL: Route = Route { forward: false, stale_reads: false };
    /// A follower on this node if it is fresh enough, else the leader.
    pub const NEAREST: Route = Route { forward: true, stale_reads: true };
}

/// Operations on their way to a partition.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The partition that has their keys.
    pub partition: PartitionId,
    /// What to do there.
    pub operations: Operations,
    /// Which node may do it.
    pub route: Route,
}

/// One reply for each operation of a batch, or why there are none.
///
/// After a batch of writes [`RequestError::Unknown`] says that they may still take effect; every
/// other error says that nothing was done.
pub type BatchResult = Result<Vec<Reply>, RequestError>;

/// Where the result of a batch goes.
pub type ReplySender = oneshot::Sender<BatchResult>;

/// Executes operations of whole partitions, such as scans and the steps of commits. That is a
/// [`Router`](crate::routing::router::Router); the simulation adds faults to it. Requests on keys
/// are [jobs](crate::Job) instead.
pub trait Requests: Clone + Send + Sync + 'static {
    /// Executes operations on one partition. Reads are linearizable unless `route` allows stale
    /// ones.
    fn run(
        &self,
        partition: PartitionId,
        operations: Operations,
        route: Route,
    ) -> impl Future<Output = BatchResult> + Send;

    /// Executes batches of different partitions at the same time, and returns their results in the
    /// same order.
    fn run_all(&self, batches: Vec<Batch>) -> impl Future<Output = Vec<BatchResult>> + Send {
        let run = |batch: Batch| self.run(batch.partition, batch.operations, batch.route);
        join_all(batches.into_iter().map(run))
    }

    /// What this node knows of the cluster; cheap.
    fn topology(&self) -> Arc<Topology>;

    /// Applies `writes` at the partition's leader.
    fn write(
        &self,
        partition: PartitionId,
        writes: Vec<Write>,
    ) -> impl Future<Output = BatchResult> + Send {
        self.run(partition, Operations::Writes(writes), Route::LEADER)
    }

    /// Executes `reads` at the partition's leader.
    fn read(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
    ) -> impl Future<Output = BatchResult> + Send {
        self.run(partition, Operations::Reads(reads), Route::LEADER)
    }
}
