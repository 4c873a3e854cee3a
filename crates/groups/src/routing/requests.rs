//! What the protocols of a node (RESP, gRPC) ask of the cluster behind it.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_data::slot::partition_of_key;
use flin_data::transaction::{Abort, Transaction};
use flin_meta::ClusterState;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId, PartitionId};
use futures::future::join_all;

use crate::clock::Clock;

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
    /// Surely not done: it needs space, and a disk that the partition is on is nearly full. Deleting helps.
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
    /// The group that owns each partition. At the end of a hand-over this is ahead of the meta state.
    pub groups: Vec<GroupId>,
    /// The leading node of each partition, as far as known.
    pub leaders: Vec<Option<NodeId>>,
    /// Whether clients are served, or why not in words for them.
    pub serving: Result<(), String>,
    /// Whether some node has so little space left that writes which need more may be refused.
    pub space_is_short: bool,
}

impl Topology {
    /// The group that owns `partition`.
    pub fn group_of(&self, partition: PartitionId) -> Option<GroupId> {
        self.groups.get(usize::from(partition.0)).copied()
    }

    /// The partition of `key`, once the cluster is known.
    pub fn partition_of(&self, key: &[u8]) -> Option<PartitionId> {
        Some(partition_of_key(key, self.cluster.as_ref()?.partitions))
    }

    /// Whether `keys` lie in more than one group.
    pub fn spans_groups<'a>(&self, keys: impl IntoIterator<Item = &'a Bytes>) -> bool {
        let mut groups = keys.into_iter().map(|key| self.group_of(self.partition_of(key)?));
        groups.next().is_some_and(|first| groups.any(|group| group != first))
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

/// Which node may execute operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// Whether they are forwarded to the partition's leader if that is another node. Otherwise such a request ends in
    /// [`RequestError::NotLeader`]: at once if the leader is known, else after it has waited briefly for the next one.
    pub forward: bool,
    /// Whether reads may be executed by a follower on this node: they return every write that was acknowledged longer than
    /// [`crate::STALENESS_MAX`] ago, and may lack later ones. If it is not sure of that much, the leader is asked.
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

/// Writes to any partitions of one Raft group. They go into one log entry, in their order.
#[derive(Clone, Debug, Default)]
pub struct GroupWrites {
    /// Each with the partition that has its keys.
    pub writes: Vec<(PartitionId, Write)>,
    /// Whether they are one transaction: readers and backups see all or none, and none is made if one is refused.
    pub is_atomic: bool,
}

impl GroupWrites {
    /// The writes of one partition.
    pub(crate) fn of(partition: PartitionId, writes: Vec<Write>) -> Self {
        let writes = writes.into_iter().map(|write| (partition, write)).collect();
        GroupWrites { writes, is_atomic: false }
    }

    /// The writes without their partitions.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Write> {
        self.writes.iter().map(|(_, write)| write)
    }
}

/// One reply for each operation of a batch, or why there are none.
///
/// After a batch of writes [`RequestError::Unknown`] says that they may still take effect; every other error says that
/// nothing was done.
pub type BatchResult = Result<Vec<Reply>, RequestError>;

/// A transaction that an executor may run. All other requests of its groups wait meanwhile, so it must not block.
pub trait Job: Send + Sync {
    /// The keys that it names.
    fn keys(&self) -> &[Bytes];

    /// Runs it. That may happen several times, so it must have no effect outside of `transaction`.
    ///
    /// # Errors
    /// Those of `transaction`; [`Abort::Restart`] to be undone and run again, [`Abort::Declined`] if it takes too long.
    fn run(&self, transaction: &mut Transaction<'_>) -> Result<(), Abort>;

    /// Its last run is committed. The jobs of a partition hear of that in their order.
    fn committed(&self) {}

    /// About the memory of its arguments and of the reply of its last run.
    fn size_bytes(&self) -> usize {
        0
    }
}

/// What has become of some [jobs](Job).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobsResult {
    /// So many of the first ones are committed.
    pub committed: usize,
    /// How all others have ended. Without an error they are not done, and have to run in another way.
    pub error: Option<RequestError>,
}

/// A cluster that executes requests: [`crate::routing::router::Router`] in production, memory in tests.
pub trait Requests: Clone + Send + Sync + 'static {
    /// Executes operations on one partition. Reads are linearizable unless `route` allows stale ones.
    fn run(
        &self,
        partition: PartitionId,
        operations: Operations,
        route: Route,
    ) -> impl Future<Output = BatchResult> + Send;

    /// Executes batches of different partitions at the same time, and returns their results in the same order. None of their
    /// reads may wait ([`Read::Await`]).
    fn run_all(&self, batches: Vec<Batch>) -> impl Future<Output = Vec<BatchResult>> + Send {
        let run = |batch: Batch| self.run(batch.partition, batch.operations, batch.route);
        join_all(batches.into_iter().map(run))
    }

    /// Executes writes as one request, if this node leads their group. `None` says that nothing was done, also because one of them
    /// meets a lock or a blocked client: the caller then sends them partition by partition, or as a transaction.
    fn write_group(
        &self,
        _writes: GroupWrites,
    ) -> impl Future<Output = Option<BatchResult>> + Send {
        async { None }
    }

    /// Runs transactions in their order in the executor of `partition`, as far as this node leads it and they stay within its group.
    fn run_jobs(
        &self,
        _partition: PartitionId,
        _jobs: &[Arc<dyn Job>],
    ) -> impl Future<Output = JobsResult> + Send {
        async { JobsResult::default() }
    }

    /// Sends encoded transactions to the leader of `partition`, and returns its replies; none if that is this node.
    fn forward_transactions(
        &self,
        _partition: PartitionId,
        _transactions: Bytes,
    ) -> impl Future<Output = BatchResult> + Send {
        async { Ok(Vec::new()) }
    }

    /// Executes a read of one key without waiting for anything, if this node leads its partition and has the record in
    /// memory; `None` says nothing about the key. The caller checks whether clients are served ([`Topology::serving`]).
    fn read_now(&self, _partition: PartitionId, _read: &Read) -> Option<Reply> {
        None
    }

    /// Executes a read on this node's follower of the partition, if that can answer without asking the leader. It may wait for a disk.
    fn read_stale_now(&self, _partition: PartitionId, _read: &Read) -> Option<Reply> {
        None
    }

    /// What this node knows of the cluster; cheap.
    fn topology(&self) -> Arc<Topology>;

    /// The clock of this node.
    fn clock(&self) -> &Arc<dyn Clock>;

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
