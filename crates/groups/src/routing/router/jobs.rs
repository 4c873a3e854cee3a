//! The three places where a [job](Job) runs: this node's executor, a snapshot of this node's
//! replica, and the leader on another node. Each call is one attempt, and may do only the first
//! requests. The caller chooses the place, and looks for the leader.

use std::collections::BTreeSet;

use flin_data::operation::Read;
use flin_storage::ids::{FeatureLevel, NodeId, PartitionId};
use futures::future::join_all;
use tokio::sync::oneshot;

use super::{Attempt, Destination, Forwardable, OUTCOME_TIME, Router, TOO_LATE, lost};
use crate::clock::within;
use crate::executor::job::{JobOutcome, SubmittedJob};
use crate::executor::task::Request;
use crate::job::{self, Job, JobProgress, SharedJob};
use crate::mailbox::stopped;
use crate::read::jobs::{ReadAccess, ReadsDone};
use crate::routing::forward::Run;
use crate::routing::requests::{Operations, RequestError, Requests};

/// How many reads of other groups a request gets before it counts as declined.
const FETCHES_MAX: usize = 5;

/// A job as it is sent to another node.
#[derive(Clone)]
struct EncodedJob {
    run: Run,
    only_reads: bool,
}

impl Forwardable for EncodedJob {
    fn is_idempotent(&self) -> bool {
        self.only_reads
    }

    fn encode(&self) -> Run {
        self.run.clone()
    }
}

impl Router {
    /// Runs the first requests of `job` in this node's executor, in a cluster of so many
    /// `partitions`. After [`RequestError::Unknown`] the executor may still use the job.
    pub async fn execute_job(&self, job: &SharedJob, partitions: u16) -> Attempt<JobProgress> {
        self.settle(self.try_execute_job(job, partitions).await)
    }

    async fn try_execute_job(
        &self,
        job: &SharedJob,
        partitions: u16,
    ) -> Result<JobProgress, RequestError> {
        let (partition, queues) = (job::lock(job).partition(0), &self.groups.key_notifier.queues);
        let mut fetched = Vec::new();
        while fetched.len() <= FETCHES_MAX {
            let (first_push, (answer, outcome)) = (queues.next_push(), oneshot::channel());
            let (job, known) = (job.clone(), fetched.clone());
            let submitted = SubmittedJob { job, partition, partitions, fetched: known, answer };
            self.groups.execute([Request::Job(submitted)]);
            let JobOutcome { progress, needed, awaited } =
                match within(&*self.clock, OUTCOME_TIME, outcome).await {
                    Some(outcome) => outcome.unwrap_or_else(|_| Err(stopped(true)))?,
                    None => return Err(lost(false, TOO_LATE)),
                };

            let Some((other, read)) = needed.filter(|_| progress.done == 0).map(|it| *it) else {
                if !awaited.is_empty() {
                    let pushes = first_push..queues.next_push();
                    let turns = awaited.into_iter().map(|(partition, key)| {
                        let pushes = pushes.clone();
                        async move { self.groups.hand_off(partition, &[key].into(), pushes).await }
                    });
                    join_all(turns).await;
                }
                return Ok(progress);
            };
            let replies = Box::pin(self.read(other, vec![read.clone()])).await;
            let Some(reply) = replies.ok().and_then(|mut replies| replies.pop()) else { break };
            fetched.push((other, read, reply));
        }
        Ok(JobProgress { done: 0, is_declined: true })
    }

    /// Runs some of the first `count` requests of `job`, which only read, on the replica of this
    /// node, which leads their group. Returns how many. The next one needs the executor.
    pub async fn read_as_leader(
        &self,
        job: &mut dyn Job,
        count: usize,
        partitions: u16,
    ) -> Attempt<usize> {
        let (replicas, partition) = (&self.groups.partitions, job.partition(0));
        let done = replicas.read_job(job, count, partitions, &ReadAccess::Lease);
        let ReadsDone::NotAllowed = done else { return Attempt::Done(Ok(done.count())) };

        // Without a lease, a majority has to confirm that this node leads.
        let Some(confirmed) = replicas.confirmed_access(partition) else {
            return Attempt::Done(Ok(0));
        };
        let barrier = self.groups.run(partition, Operations::Reads(vec![any_read()]));
        match within(&*self.clock, OUTCOME_TIME, barrier).await {
            Some(Ok(_)) => {
                Attempt::Done(Ok(replicas.read_job(job, count, partitions, &confirmed).count()))
            }
            Some(Err(error)) => self.settle(Err(error)),
            None => Attempt::Done(Err(lost(true, TOO_LATE))),
        }
    }

    /// The same on a replica that follows, for a client that accepts [stale
    /// reads](crate::routing::requests::Route::stale_reads). The next request needs the leader.
    pub async fn read_stale(&self, job: &mut dyn Job, count: usize, partitions: u16) -> usize {
        let (replicas, partition) = (&self.groups.partitions, job.partition(0));
        if !self.follows(partition) {
            return 0;
        }
        let done = replicas.read_job(job, count, partitions, &ReadAccess::Fresh);
        let ReadsDone::NotAllowed = done else { return done.count() };

        // The replica has to learn how far the leader is.
        let Some(confirmed) = replicas.confirmed_access(partition) else { return 0 };
        match self.read_replica(partition, &[any_read()]).await {
            Some(Ok(_)) => replicas.read_job(job, count, partitions, &confirmed).count(),
            Some(Err(_)) | None => 0,
        }
    }

    /// The same for linearizable reads, if this node's replica is exactly as far as the `leader`.
    pub async fn read_as_follower(
        &self,
        leader: NodeId,
        job: &mut dyn Job,
        count: usize,
        partitions: u16,
    ) -> usize {
        let mut wanted = BTreeSet::new();
        for position in 0..count {
            job.each_key(position, &mut |key| {
                wanted.insert(flin_data::slot::partition_of_key(key, partitions));
            });
        }
        let Some(positions) = self.positions_at(leader, &wanted).await else { return 0 };

        let access = ReadAccess::Positions(positions);
        let done = self.groups.partitions.read_job(job, count, partitions, &access);
        self.note_follower_reads((0..done.count()).map(|position| job.partition(position)));
        if !matches!(done, ReadsDone::Paused(_)) && done.count() < count {
            self.forward_for_a_while(job.partition(done.count()));
        }
        done.count()
    }

    /// Sends an encoded job to the `leader` of `partition`, and returns its replies.
    pub async fn send_job(
        &self,
        leader: NodeId,
        partition: PartitionId,
        run: Run,
        only_reads: bool,
    ) -> Attempt {
        let job = EncodedJob { run, only_reads };
        self.forward(leader, Destination::Partition(partition), &job).await
    }

    /// Whether `node` is known to take [`Run::Part`].
    pub fn takes_parts(&self, node: NodeId) -> bool {
        let level = FeatureLevel::FOURTH;
        self.cluster_view.topology().allows(level)
            || self.cluster_view.build(node).is_some_and(|build| build.feature_level >= level)
    }
}

/// A read that is sent only to wait for what precedes every read.
fn any_read() -> Read {
    Read::Type { key: bytes::Bytes::new() }
}
