//! Hands the operations of several partitions over together, where this node leads them.

use futures::future::{join, join_all};

use super::{OUTCOME_TIME, Router, TOO_LATE, lost};
use crate::clock::within;
use crate::mailbox::stopped;
use crate::routing::requests::{Batch, BatchResult, Operations, RequestError, Requests};

impl Router {
    pub(super) async fn run_batches(&self, batches: Vec<Batch>) -> Vec<BatchResult> {
        let topology = self.cluster_view.topology();
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            batches.into_iter().enumerate().partition(|(_, batch)| {
                !batch.route.stale_reads
                    && !self.needs_handoff(batch)
                    && topology.leads(batch.partition)
            });
        let run = |numbered| self.run_numbered(numbered);
        let (mut results, others) =
            join(self.run_together(here), join_all(elsewhere.into_iter().map(run))).await;
        results.extend(others);
        results.sort_unstable_by_key(|(position, _)| *position);
        results.into_iter().map(|(_, result)| result).collect()
    }

    async fn run_numbered(&self, (position, batch): (usize, Batch)) -> (usize, BatchResult) {
        (position, self.run(batch.partition, batch.operations, batch.route).await)
    }

    /// Executes batches of partitions that this node leads, which are handed over together.
    async fn run_together(&self, batches: Vec<(usize, Batch)>) -> Vec<(usize, BatchResult)> {
        if let Err(error) = self.check_serving() {
            let refused = |(position, _)| (position, Err(error.clone()));
            return batches.into_iter().map(refused).collect();
        }
        let (mut results, mut sent) = (Vec::with_capacity(batches.len()), Vec::new());
        for (position, batch) in batches {
            let at_once = match &batch.operations {
                Operations::Reads(reads) => self.groups.read_at_once(batch.partition, reads),
                Operations::Writes(_) => None,
            };
            match at_once {
                Some(result) => results.push((position, result)),
                None => sent.push((position, batch)),
            }
        }
        if sent.is_empty() {
            return results;
        }
        let operations = sent.iter().map(|(_, batch)| (batch.partition, batch.operations.clone()));
        let mut completion = self.groups.submit(operations.collect());
        let is_complete = within(&*self.clock, OUTCOME_TIME, &mut completion).await.is_some();
        let mut unfinished = Vec::new();
        for ((position, batch), result) in sent.into_iter().zip(completion.take_results()) {
            match result {
                // The leadership has moved since: this batch looks for the leader like any other.
                Some(Err(RequestError::NotLeader { .. })) => unfinished.push((position, batch)),
                Some(result) => results.push((position, result)),
                None if is_complete => {
                    results.push((position, Err(stopped(batch.operations.are_writes()))));
                }
                None => {
                    results.push((position, Err(lost(!batch.operations.are_writes(), TOO_LATE))))
                }
            }
        }
        results.extend(join_all(unfinished.into_iter().map(|it| self.run_numbered(it))).await);
        results
    }

    fn needs_handoff(&self, batch: &Batch) -> bool {
        let Operations::Writes(writes) = &batch.operations else { return false };
        self.groups.needs_handoff(batch.partition, writes)
    }
}
