//! Executes the batches of a pipeline: those of a partition one after the other, and all others at the same time.

use flin_data::operation::{Read, Refusal, Reply};
use flin_groups::routing::requests::{
    Batch, BatchResult, Operations, RequestError, Requests, Route,
};
use flin_storage::ids::PartitionId;
use futures::future::{join, join_all};

use super::batches::{Batches, GroupBatch, PartitionBatch, PartitionBatches};
use super::pending::Results;
use crate::client_memory::MemoryReservation;
use crate::keyspace::{OperationError, checked};

/// The numbers of the operations of a batch, and their replies.
type Finished = (Vec<usize>, Result<Vec<Reply>, OperationError>);

/// The cluster that executes batches, and the memory of their replies.
pub(super) struct Execution<'a, R> {
    pub(super) requests: &'a R,
    pub(super) reservation: &'a MemoryReservation,
}

impl<R: Requests> Execution<'_, R> {
    /// Returns when all batches have ended, one way or the other.
    pub(super) async fn run(&self, batches: Batches) -> Results {
        let Batches { mut groups, partitions, count, .. } = batches;
        let finished = match (groups.len(), partitions.is_empty()) {
            (0, true) => Vec::new(),
            (1, true) => self.run_group(groups.remove(0)).await,
            // Boxed, so that the usual pipeline does not pay for its size.
            _ => Box::pin(self.run_all(groups, partitions)).await,
        };
        let mut results = Results((0..count).map(|_| None).collect());
        for (numbers, replies) in finished {
            match replies {
                Ok(replies) => numbers
                    .into_iter()
                    .zip(replies)
                    .for_each(|(at, it)| results.0[at] = Some(Ok(it))),
                Err(error) => {
                    numbers.into_iter().for_each(|at| results.0[at] = Some(Err(error.clone())))
                }
            }
        }
        results
    }

    async fn run_all(
        &self,
        groups: Vec<GroupBatch>,
        partitions: PartitionBatches,
    ) -> Vec<Finished> {
        let groups = join_all(groups.into_iter().map(|batch| self.run_group(batch)));
        let (groups, mut finished) = join(groups, self.run_partitions(partitions)).await;
        finished.extend(groups.into_iter().flatten());
        finished
    }

    async fn run_group(&self, mut batch: GroupBatch) -> Vec<Finished> {
        if let Some(result) = self.requests.write_group(batch.writes.clone()).await {
            return vec![self.finish_writes(batch.numbers, result)];
        }
        let mut partitions = PartitionBatches::new();
        batch.move_out(&mut partitions, |_| true);
        Box::pin(self.run_partitions(partitions)).await
    }

    async fn run_partitions(&self, partitions: PartitionBatches) -> Vec<Finished> {
        let (single, sequences): (Vec<_>, Vec<_>) =
            partitions.into_iter().partition(|(_, batches)| batches.len() == 1);
        let single = single.into_iter().map(|(partition, mut it)| (partition, it.remove(0)));
        let sequence = async |(partition, batches): (PartitionId, Vec<PartitionBatch>)| {
            let mut finished = Vec::with_capacity(batches.len());
            for batch in batches {
                finished.extend(self.run_together(vec![(partition, batch)]).await);
            }
            finished
        };
        let sequences = join_all(sequences.into_iter().map(sequence));
        let (mut finished, others) = join(self.run_together(single.collect()), sequences).await;
        finished.extend(others.into_iter().flatten());
        finished
    }

    /// Executes one batch for each of some partitions.
    async fn run_together(&self, batches: Vec<(PartitionId, PartitionBatch)>) -> Vec<Finished> {
        let (mut sent, mut waiting) = (Vec::with_capacity(batches.len()), Vec::new());
        for (partition, PartitionBatch { route, operations, numbers, .. }) in batches {
            let reads = match &operations {
                Operations::Reads(reads) if reads.len() > 1 => Some(reads.clone()),
                Operations::Reads(_) => Some(Vec::new()),
                Operations::Writes(_) => None,
            };
            waiting.push((partition, route, reads, numbers));
            sent.push(Batch { partition, operations, route });
        }
        let mut finished = Vec::with_capacity(sent.len());
        for (result, batch) in self.requests.run_all(sent).await.into_iter().zip(waiting) {
            finished.push(match batch {
                (_, _, None, numbers) => self.finish_writes(numbers, result),
                (partition, route, Some(reads), numbers) => {
                    let result = self.read_large(partition, route, reads, result).await;
                    let replies = checked(result, numbers.len(), false);
                    (numbers, replies)
                }
            });
        }
        finished
    }

    fn finish_writes(&self, numbers: Vec<usize>, result: BatchResult) -> Finished {
        // Their effects are there, so the replies are sent whatever the memory.
        let bytes = result.as_deref().map_or(0, value_bytes);
        self.reservation.resize(self.reservation.bytes() + bytes);
        let replies = checked(result, numbers.len(), true);
        (numbers, replies)
    }

    /// Repeats, one by one, those of `reads` that were refused only because their common `result` is too large.
    async fn read_large(
        &self,
        partition: PartitionId,
        route: Route,
        reads: Vec<Read>,
        result: BatchResult,
    ) -> BatchResult {
        let mut replies = self.reserve(result?)?;
        for (reply, read) in replies.iter_mut().zip(reads) {
            if *reply == Reply::Refused(Refusal::ReplyTooLarge) {
                let alone =
                    self.requests.run(partition, Operations::Reads(vec![read]), route).await?;
                *reply = self.reserve(alone)?.pop().unwrap_or(Refusal::ReplyTooLarge.into());
            }
        }
        Ok(replies)
    }

    /// Reserves memory for the replies to reads.
    fn reserve(&self, replies: Vec<Reply>) -> BatchResult {
        self.reservation
            .try_resize(self.reservation.bytes() + value_bytes(&replies))
            .map_err(|exhausted| RequestError::TryLater(exhausted.to_string()))?;
        Ok(replies)
    }
}

fn value_bytes(replies: &[Reply]) -> u64 {
    replies.iter().map(Reply::value_bytes).sum::<usize>() as u64
}
