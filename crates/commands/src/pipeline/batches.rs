//! Executing the batches of a pipeline: those of a partition one after the other, all partitions at the same time.

use std::collections::BTreeMap;

use flin_data::operation::{Read, Refusal, Reply};
use flin_groups::routing::requests::{
    Batch, BatchResult, Operations, RequestError, Requests, Route,
};
use flin_storage::ids::PartitionId;
use futures::future::{join, join_all};

use crate::client_memory::MemoryReservation;
use crate::keyspace::{OperationError, checked};

/// Operations of one kind that follow each other in one partition.
pub(crate) struct PendingBatch {
    pub(crate) route: Route,
    pub(crate) operations: Operations,
    /// The numbers of its operations in the pipeline.
    pub(crate) numbers: Vec<usize>,
    /// The size of its writes.
    pub(crate) bytes: usize,
    /// Whether its writes need space.
    pub(crate) grows: bool,
}

/// The result of an operation, with its number in the pipeline.
pub(crate) type NumberedResult = (usize, Result<Reply, OperationError>);

/// Executes all batches and returns when all of them have ended, one way or the other.
pub(crate) async fn execute<R: Requests>(
    requests: &R,
    reservation: &MemoryReservation,
    batches: BTreeMap<PartitionId, Vec<PendingBatch>>,
) -> Vec<NumberedResult> {
    let (mut single, mut sequences) = (Vec::new(), Vec::new());
    for (partition, mut batches) in batches {
        match batches.len() {
            1 => single.push((partition, batches.remove(0))),
            _ => sequences.push((partition, batches)),
        }
    }
    let sequence = |(partition, batches): (PartitionId, Vec<PendingBatch>)| async move {
        let mut results = Vec::new();
        for batch in batches {
            results.extend(execute_together(requests, reservation, vec![(partition, batch)]).await);
        }
        results
    };
    if sequences.is_empty() {
        return execute_together(requests, reservation, single).await;
    }
    let sequences = join_all(sequences.into_iter().map(sequence));
    let (mut results, others) =
        join(execute_together(requests, reservation, single), sequences).await;
    results.extend(others.into_iter().flatten());
    results
}

/// Executes one batch for each of some partitions.
async fn execute_together<R: Requests>(
    requests: &R,
    reservation: &MemoryReservation,
    batches: Vec<(PartitionId, PendingBatch)>,
) -> Vec<NumberedResult> {
    let (mut sent, mut waiting) = (Vec::with_capacity(batches.len()), Vec::new());
    for (partition, PendingBatch { route, operations, numbers, .. }) in batches {
        // Reads that are refused only because their common reply is too large are repeated one by one.
        let again = match &operations {
            Operations::Reads(reads) if reads.len() > 1 => reads.clone(),
            _ => Vec::new(),
        };
        waiting.push((partition, route, operations.are_writes(), again, numbers));
        sent.push(Batch { partition, operations, route });
    }
    let mut finished = Vec::new();
    for (result, batch) in requests.run_all(sent).await.into_iter().zip(waiting) {
        let (partition, route, are_writes, again, numbers) = batch;
        let result = match result {
            Ok(replies) if are_writes => {
                // Their effects are there, so the replies are sent whatever the memory.
                reservation.resize(reservation.bytes() + value_bytes(&replies));
                Ok(replies)
            }
            Ok(replies) => {
                read_large(requests, reservation, partition, route, again, replies).await
            }
            Err(error) => Err(error),
        };
        match checked(result, numbers.len(), are_writes) {
            Ok(replies) => finished.extend(numbers.into_iter().zip(replies.into_iter().map(Ok))),
            Err(error) => finished.extend(numbers.into_iter().map(|it| (it, Err(error.clone())))),
        }
    }
    finished
}

/// The replies to reads, of which those that were too large together are read again one by one.
async fn read_large<R: Requests>(
    requests: &R,
    reservation: &MemoryReservation,
    partition: PartitionId,
    route: Route,
    reads: Vec<Read>,
    replies: Vec<Reply>,
) -> BatchResult {
    let mut replies = reserve(reservation, replies)?;
    for (reply, read) in replies.iter_mut().zip(reads) {
        if *reply == Reply::Refused(Refusal::ReplyTooLarge) {
            let alone = requests.run(partition, Operations::Reads(vec![read]), route).await?;
            let alone = reserve(reservation, alone)?.pop();
            *reply = alone.unwrap_or(Reply::Refused(Refusal::ReplyTooLarge));
        }
    }
    Ok(replies)
}

/// Reserves memory for the replies to reads.
fn reserve(reservation: &MemoryReservation, replies: Vec<Reply>) -> BatchResult {
    let bytes = reservation.bytes() + value_bytes(&replies);
    reservation
        .try_resize(bytes)
        .map_err(|exhausted| RequestError::TryLater(exhausted.to_string()))?;
    Ok(replies)
}

fn value_bytes(replies: &[Reply]) -> u64 {
    replies.iter().map(Reply::value_bytes).sum::<usize>() as u64
}
