//! The requests that a node sends to its cluster's partitions, and the ways in which they can fail.

use std::sync::Arc;

use flin_data::operation::{Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_meta::ClusterState;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId, PartitionId};
use futures::future::join_all;
use tokio::sync::oneshot;

use super::cluster_shard::ClusterShard;

/// The reason why a request got no reply, classified by what the caller can do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The request was definitely not executed, because another node leads the partition or it has
    /// no leader.
    #[error("this node does not lead the partition")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The request was definitely not executed, because of overload, because the cluster is still
    /// forming, or because no leader was found in time.
    #[error("{0}")]
    TryLater(String),
    /// The request was definitely not executed, because it needs space and a disk that stores the
    /// partition is nearly full. Deleting data helps.
    #[error("{0}")]
    NoSpace(String),
    /// The write may or may not take effect. Read the data before retrying it.
    #[error("{0}")]
    Unknown(String),
    /// The request itself is invalid, so retrying cannot help.
    #[error("{0}")]
    Refused(String),
}

/// This node's view of the cluster at one point in time.
#[derive(Clone, Debug)]
pub struct Topology {
    /// This node's id.
    pub node: NodeId,
    /// The meta state, or `None` until this node has received it.
    pub cluster: Option<Arc<ClusterState>>,
    /// The mapping from keys to partitions. It has a single partition until the cluster state is
    /// known.
    pub partitioner: Partitioner,
    /// The group that owns each partition. At the end of a handover, this is more current than the
    /// meta state.
    pub groups: Vec<GroupId>,
    /// The node that leads each partition, if known.
    pub leaders: Vec<Option<NodeId>>,
    /// `Ok` if the cluster serves clients, or otherwise an explanation for the clients.
    pub serving: Result<(), String>,
    /// The partitions for which this node answers the per-node requests of cluster clients.
    pub shard: ClusterShard,
}

impl Topology {
    /// Returns the group that owns `partition`.
    pub fn group_of(&self, partition: PartitionId) -> Option<GroupId> {
        self.groups.get(usize::from(partition.0)).copied()
    }

    /// Returns the number of partitions, which is 1 until the cluster state is known.
    pub fn partitions(&self) -> u16 {
        self.partitioner.partitions()
    }

    /// Returns whether this node leads `partition`.
    pub fn leads(&self, partition: PartitionId) -> bool {
        self.leader_of(partition) == Some(self.node)
    }

    /// Returns the node that leads `partition`, if known.
    pub fn leader_of(&self, partition: PartitionId) -> Option<NodeId> {
        self.leaders.get(usize::from(partition.0)).copied().flatten()
    }

    /// Returns whether the cluster is known to have reached the given feature level.
    pub fn allows(&self, level: FeatureLevel) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.allows(level))
    }

    /// Returns the feature level of the log entries that this node writes.
    pub fn entry_feature_level(&self) -> FeatureLevel {
        let level = self.cluster.as_ref().map(|cluster| cluster.feature_level);
        level
            .unwrap_or_default()
            .clamp(FeatureLevel::OLDEST_SERVED, FeatureLevel::NEWEST_DATA_LEVEL)
    }
}

/// Operations of the same kind that are executed together on one partition. Each operation gets one
/// reply.
#[derive(Clone, Debug, PartialEq)]
pub enum Operations {
    /// Writes that are applied in order as part of a single log entry.
    Writes(Vec<Write>),
    /// Reads that are executed in order against the same point-in-time state.
    Reads(Vec<Read>),
}

impl Operations {
    /// Returns the number of operations.
    pub fn count(&self) -> usize {
        match self {
            Operations::Writes(writes) => writes.len(),
            Operations::Reads(reads) => reads.len(),
        }
    }

    /// Returns whether the operations modify the partition.
    pub fn are_writes(&self) -> bool {
        matches!(self, Operations::Writes(_))
    }
}

/// Returns a read whose reply is meaningless. It completes once the replica has applied everything
/// that was committed before the read.
pub fn read_barrier() -> Read {
    Read::Type { key: bytes::Bytes::new() }
}

/// The rules for which node may execute operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// Whether to forward the operations if another node leads the partition. If false, such a
    /// request fails with [`RequestError::NotLeader`]. It fails immediately if the leader is known,
    /// and otherwise after waiting briefly for the next leader.
    pub forward: bool,
    /// Whether a follower on this node may execute reads. Such reads see every write that was
    /// acknowledged more than [`crate::STALENESS_MAX`] ago, but may miss later writes. If the
    /// follower cannot guarantee that, the reads go to the leader.
    pub stale_reads: bool,
}

impl Route {
    /// Routes to the partition's leader, whichever node it is on.
    pub const LEADER: Route = Route { forward: true, stale_reads: false };
    /// Routes to the partition's leader only if it is on this node.
    pub const LOCAL: Route = Route { forward: false, stale_reads: false };
    /// Routes to a follower on this node if it is fresh enough, and to the leader otherwise.
    pub const NEAREST: Route = Route { forward: true, stale_reads: true };
}

/// Operations that are addressed to one partition.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The partition that holds the operations' keys.
    pub partition: PartitionId,
    /// The operations to execute.
    pub operations: Operations,
    /// The rules for which node may execute the operations.
    pub route: Route,
}

/// One reply for each operation in a batch, or the reason why there are no replies.
///
/// For a batch of writes, [`RequestError::Unknown`] means that the writes may still take effect.
/// Every other error means that nothing was executed.
pub type BatchResult = Result<Vec<Reply>, RequestError>;

/// The channel that receives the result of a batch.
pub type ReplySender = oneshot::Sender<BatchResult>;

/// Executes partition-level operations, such as scans and commit steps. It is implemented by
/// [`Router`](crate::routing::router::Router), and the simulation adds fault injection on top.
/// Requests on keys run as [request batches](crate::RequestBatch) instead.
pub trait Requests: Clone + Send + Sync + 'static {
    /// Executes operations on one partition. Reads are linearizable unless `route` allows stale
    /// reads.
    fn run(
        &self,
        partition: PartitionId,
        operations: Operations,
        route: Route,
    ) -> impl Future<Output = BatchResult> + Send;

    /// Executes batches on different partitions concurrently, and returns the results in the order
    /// of the batches.
    fn run_all(&self, batches: Vec<Batch>) -> impl Future<Output = Vec<BatchResult>> + Send {
        let run = |batch: Batch| self.run(batch.partition, batch.operations, batch.route);
        join_all(batches.into_iter().map(run))
    }

    /// Returns this node's view of the cluster. This call is cheap.
    fn topology(&self) -> Arc<Topology>;

    /// Applies `writes` on the partition's leader.
    fn write(
        &self,
        partition: PartitionId,
        writes: Vec<Write>,
    ) -> impl Future<Output = BatchResult> + Send {
        self.run(partition, Operations::Writes(writes), Route::LEADER)
    }

    /// Executes `reads` on the partition's leader.
    fn read(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
    ) -> impl Future<Output = BatchResult> + Send {
        self.run(partition, Operations::Reads(reads), Route::LEADER)
    }
}
