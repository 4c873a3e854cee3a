//! Serves reads from this node's replica. [`Router::read_here`] determines on what grounds the
//! replica may answer.
//!
//! | Role | When the replica may answer |
//! |---|---|
//! | leader | once a majority has [confirmed](crate::read::confirmation) it, or under a lease |
//! | follower | stale reads: while [fresh](crate::read::freshness), or once it has caught up |
//! | follower | other reads: while at its leader's [position](super::follower_reads) |

use flin_data::database::Database;
use flin_data::operation::Read;
use flin_storage::ids::PartitionId;

use super::{
    Attempt, FOLLOWER_READ_TIMEOUT, OUTCOME_TIMEOUT, OUTCOME_TIMEOUT_MESSAGE, Router,
    lost_outcome_error,
};
use crate::batch::{BatchProgress, RequestBatch};
use crate::clock::with_timeout;
use crate::read::batches::{ReadAccess, ReadStepOutcome};
use crate::read::operations::ReadOperations;
use crate::routing::requests::{
    BatchResult, Operations, RequestError, Route, Topology, read_barrier,
};

impl Router {
    /// Runs up to `count` read-only requests from the start of `batch` on this node's replica. The
    /// first unanswered request has to go to the leader's executor, unless the result has
    /// `is_declined` set, which means that no executor can run the request either.
    pub async fn read_here(
        &self,
        topology: &Topology,
        batch: &mut dyn RequestBatch,
        count: usize,
        route: Route,
    ) -> Attempt<BatchProgress> {
        let partition = batch.partition(0);
        let leader = topology.leader_of(partition);
        if leader == Some(topology.node) {
            let access = self.groups.partitions.leader_access(partition, batch.leadership_proof());
            let access = access.await.unwrap_or(ReadAccess::Lease);
            return self.to_attempt(self.read_confirmed(batch, count, access).await);
        }

        let mut progress = BatchProgress::default();
        if route.stale_reads && is_placed_here(topology, partition) {
            let read = self.read_confirmed(batch, count, ReadAccess::Fresh);
            progress = read.await.unwrap_or_default();
        }
        if let Some(leader) = leader.filter(|_| progress.done == 0 && route.forward) {
            progress = Box::pin(self.read_at_positions(leader, batch, count)).await;
        }
        Attempt::Done(Ok(progress))
    }

    /// Returns the number of keys that `database` has in each of `partitions`, as far as this node
    /// leads them and has the numbers in memory.
    pub async fn known_key_counts(
        &self,
        partitions: &[PartitionId],
        database: Database,
    ) -> Vec<Option<u64>> {
        if self.cluster_view.topology().serving.is_err() {
            return vec![None; partitions.len()];
        }
        self.groups.partitions.known_key_counts(partitions, database).await
    }

    /// Reads with the given `access`. If the replica does not have that access, Raft first confirms
    /// that the replica is up to date.
    async fn read_confirmed(
        &self,
        batch: &mut dyn RequestBatch,
        count: usize,
        access: ReadAccess,
    ) -> Result<BatchProgress, RequestError> {
        let replicas = &self.groups.partitions;
        let partition = batch.partition(0);
        let done = replicas.read(batch, count, &access).await;
        let ReadStepOutcome::NotAllowed = done else { return Ok(done.progress()) };
        let Some(role) = replicas.role(partition) else { return Ok(done.progress()) };

        Box::pin(self.confirm(partition, &access)).await?;
        Ok(replicas.read(batch, count, &ReadAccess::Confirmed(role)).await.progress())
    }

    /// Waits until the replica of `partition` is as up to date as `access` would have guaranteed.
    async fn confirm(&self, partition: PartitionId, access: &ReadAccess) -> BatchResult {
        let barrier = vec![read_barrier()];
        let confirmed = match access {
            ReadAccess::Lease | ReadAccess::Confirmed(_) => {
                let barrier = self.groups.run(partition, Operations::Reads(barrier));
                with_timeout(&*self.clock, OUTCOME_TIMEOUT, barrier).await
            }
            ReadAccess::Fresh | ReadAccess::Positions(_) => {
                self.run_on_follower(partition, barrier).await
            }
        };
        confirmed.unwrap_or_else(|| Err(lost_outcome_error(true, OUTCOME_TIMEOUT_MESSAGE)))
    }

    /// Answers one partition's `reads` on this node. Returns `None` if they have to go to the
    /// leader.
    pub(super) async fn read_operations(
        &self,
        partition: PartitionId,
        reads: &[Read],
        route: Route,
    ) -> Option<BatchResult> {
        let topology = self.cluster_view.topology();
        match ReadOperations::new(partition, reads) {
            // The changed keys cannot be determined from the engine alone.
            Some(_) if matches!(reads, [Read::Changes(_)]) => None,
            Some(mut batch) => {
                // Being at the leader's position says nothing about locks or waiters, so a follower
                // may serve only reads of named keys.
                let forward = route.forward && reads.iter().all(Read::accesses_only_named_keys);
                match self.read_here(&topology, &mut batch, 1, Route { forward, ..route }).await {
                    Attempt::Done(Ok(progress)) => batch.into_result(progress),
                    Attempt::Done(Err(error)) => Some(Err(error)),
                    Attempt::Retry(_) => None,
                }
            }
            None if route.stale_reads
                && !topology.leads(partition)
                && is_placed_here(&topology, partition) =>
            {
                self.run_on_follower(partition, reads.to_vec()).await
            }
            None => None,
        }
    }

    async fn run_on_follower(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
    ) -> Option<BatchResult> {
        with_timeout(
            &*self.clock,
            FOLLOWER_READ_TIMEOUT,
            self.groups.read_on_follower(partition, reads),
        )
        .await?
    }
}

/// Returns whether the meta state places a replica of `partition` on this node.
fn is_placed_here(topology: &Topology, partition: PartitionId) -> bool {
    let (Some(cluster), Some(group)) = (&topology.cluster, topology.group_of(partition)) else {
        return false;
    };
    cluster.replicas_of(group).iter().any(|placed| placed.node == topology.node)
}
