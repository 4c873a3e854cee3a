//! Brings transactions to the executor of a partition that this node leads.

use std::sync::Arc;

use flin_storage::ids::PartitionId;

use super::{OUTCOME_TIME, PAUSE_MIN, Router, TOO_LATE, lost};
use crate::clock::within;
use crate::executor::job::{JobContext, JobOutcome, SubmittedJob};
use crate::executor::task::Request;
use crate::mailbox::stopped;
use crate::routing::completion::completion;
use crate::routing::requests::{Job, JobsResult, RequestError, Requests};

/// How often jobs are submitted before they are left to an optimistic transaction.
const ATTEMPTS_MAX: usize = 6;

impl Router {
    pub(super) async fn run_in_executor(
        &self,
        partition: PartitionId,
        jobs: &[Arc<dyn Job>],
    ) -> JobsResult {
        let mut result = JobsResult { committed: 0, error: None };
        let mut fetched = Vec::new();
        for _ in 0..ATTEMPTS_MAX {
            let Some(partitions) = self.partitions_if_leading(partition) else { break };
            let context = JobContext { partition, partitions, fetched: fetched.clone() };
            let (committed, end) = self.submit(&jobs[result.committed..], context).await;
            result.committed += committed;
            match end {
                JobOutcome::Committed | JobOutcome::Declined => break,
                JobOutcome::Needs(other, read) => {
                    let replies = self.read(other, vec![read.clone()]).await;
                    let Some(reply) = replies.ok().and_then(|mut replies| replies.pop()) else {
                        break;
                    };
                    fetched.push((other, read, reply));
                }
                JobOutcome::Failed(RequestError::NotLeader { .. }) => {
                    self.clock.sleep(PAUSE_MIN).await
                }
                JobOutcome::Failed(error) => return JobsResult { error: Some(error), ..result },
            }
        }
        result
    }

    /// `None` unless the executor of this node may run transactions of `partition`. While a disk is nearly full, only the commit of
    /// an optimistic transaction can tell whether it needs space.
    fn partitions_if_leading(&self, partition: PartitionId) -> Option<u16> {
        let topology = self.cluster_view.topology();
        let cluster = topology.cluster.as_ref()?;
        let may_run =
            topology.serving.is_ok() && !topology.space_is_short && topology.leads(partition);
        may_run.then_some(cluster.partitions)
    }

    /// Returns how many of `jobs` have committed, and how the next one has ended.
    async fn submit(&self, jobs: &[Arc<dyn Job>], context: JobContext) -> (usize, JobOutcome) {
        let (senders, mut completion) = completion(jobs.len());
        let submitted =
            |(job, answer): (&Arc<dyn Job>, _)| SubmittedJob { job: job.clone(), answer };
        let request =
            Request::Jobs { jobs: jobs.iter().zip(senders).map(submitted).collect(), context };
        self.groups.execute([request]);
        let is_complete = within(&*self.clock, OUTCOME_TIME, &mut completion).await.is_some();

        // A job runs on the writes of those before it, so it commits only if they do.
        let mut outcomes = completion.take_results().into_iter().enumerate();
        match outcomes.find(|(_, outcome)| !matches!(outcome, Some(JobOutcome::Committed))) {
            None => (jobs.len(), JobOutcome::Committed),
            Some((committed, Some(outcome))) if is_complete => (committed, outcome),
            Some((committed, _)) if is_complete => (committed, JobOutcome::Failed(stopped(true))),
            Some((committed, _)) => (committed, JobOutcome::Failed(lost(false, TOO_LATE))),
        }
    }
}
