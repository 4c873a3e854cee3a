//! Reads on this node's replica. [`Router::read_here`] finds the reason why it may answer.
//!
//! | the replica | may answer |
//! |---|---|
//! | leads | under its [lease](crate::read::lease), or once a majority has confirmed it |
//! | follows | stale reads while it is [fresh](crate::read::freshness), or once it has caught up |
//! | follows | other reads while it is [at the position](super::follower_reads) of its leader |

use flin_data::operation::Read;
use flin_storage::ids::PartitionId;

use super::{Attempt, OUTCOME_TIME, REPLICA_TIME, Router, TOO_LATE, lost};
use crate::clock::within;
use crate::job::{Job, JobProgress};
use crate::read::jobs::{ReadAccess, ReadsDone};
use crate::read::operations::ReadOperations;
use crate::routing::requests::{
    BatchResult, Operations, RequestError, Route, Topology, read_barrier,
};

impl Router {
    /// Runs some of the first `count` requests of `job`, which only read, on this node's replica.
    /// The next one needs the executor of the leader, unless it is declined.
    pub async fn read_here(
        &self,
        topology: &Topology,
        job: &mut dyn Job,
        count: usize,
        route: Route,
    ) -> Attempt<JobProgress> {
        let leader = topology.leader_of(job.partition(0));
        if leader == Some(topology.node) {
            return self.settle(self.read_confirmed(job, count, ReadAccess::Lease).await);
        }

        let mut progress = JobProgress::default();
        if route.stale_reads && is_placed_here(topology, job.partition(0)) {
            let read = self.read_confirmed(job, count, ReadAccess::Fresh);
            progress = read.await.unwrap_or_default();
        }
        if let Some(leader) = leader.filter(|_| progress.done == 0 && route.forward) {
            progress = Box::pin(self.read_at_positions(leader, job, count)).await;
        }
        Attempt::Done(Ok(progress))
    }

    /// Reads with `access`. If that is not given, Raft first confirms that the replica is recent.
    async fn read_confirmed(
        &self,
        job: &mut dyn Job,
        count: usize,
        access: ReadAccess,
    ) -> Result<JobProgress, RequestError> {
        let replicas = &self.groups.partitions;
        let partition = job.partition(0);
        let done = replicas.read(job, count, &access).await;
        let ReadsDone::NotAllowed = done else { return Ok(done.progress()) };
        let Some(role) = replicas.role(partition) else { return Ok(done.progress()) };

        Box::pin(self.confirm(partition, &access)).await?;
        Ok(replicas.read(job, count, &ReadAccess::Confirmed(role)).await.progress())
    }

    /// Returns once the replica of `partition` is as recent as `access` would have proved.
    async fn confirm(&self, partition: PartitionId, access: &ReadAccess) -> BatchResult {
        let barrier = vec![read_barrier()];
        let confirmed = match access {
            ReadAccess::Lease => {
                let barrier = self.groups.run(partition, Operations::Reads(barrier));
                within(&*self.clock, OUTCOME_TIME, barrier).await
            }
            _ => self.run_on_follower(partition, barrier).await,
        };
        confirmed.unwrap_or_else(|| Err(lost(true, TOO_LATE)))
    }

    /// Answers the `reads` of one partition on this node; `None` if its leader has to be asked.
    pub(super) async fn read_operations(
        &self,
        partition: PartitionId,
        reads: &[Read],
        route: Route,
    ) -> Option<BatchResult> {
        let topology = self.cluster_view.topology();
        match ReadOperations::new(partition, reads) {
            // The engine alone does not know the changed keys.
            Some(_) if matches!(reads, [Read::Changes(_)]) => None,
            Some(mut job) => {
                // A position says nothing about locks and waiters.
                let forward = route.forward && reads.iter().all(Read::names_its_keys);
                match self.read_here(&topology, &mut job, 1, Route { forward, ..route }).await {
                    Attempt::Done(Ok(progress)) => job.into_result(progress),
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
        within(&*self.clock, REPLICA_TIME, self.groups.read_on_follower(partition, reads)).await?
    }
}

/// Whether the meta state places a replica of `partition` on this node.
fn is_placed_here(topology: &Topology, partition: PartitionId) -> bool {
    let (Some(cluster), Some(group)) = (&topology.cluster, topology.group_of(partition)) else {
        return false;
    };
    cluster.replicas_of(group).iter().any(|placed| placed.node == topology.node)
}
