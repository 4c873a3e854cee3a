//! Empties databases across all partitions in a single transaction.

use flin_data::database::Database;
use flin_data::operation::{Read, Refusal, Reply};
use flin_data::transaction::{
    PrepareFlush, Status, TransactionId, TransactionRead, TransactionWrite,
};
use flin_storage::ids::{LogIndex, PartitionId};

use super::{
    CONFLICT_RETRY_TIMEOUT_MS, Committed, Coordinator, Failure, definite_failure, pause,
    prepare_failure,
};
use crate::routing::requests::{Batch, BatchResult, Operations, RequestError, Requests, Route};
use crate::transaction::participants::has_committed;

impl<R: Requests> Coordinator<R> {
    /// Empties `database`, or all client databases if it is `None`. Replies with `Ok` or
    /// [`Refusal::Restoring`].
    ///
    /// # Errors
    /// Fails in the same ways as [`Coordinator::run`].
    pub async fn flush(&self, database: Option<Database>) -> Result<Reply, RequestError> {
        let clock = &self.participants.clock;
        let partitions = self.participants.partitioner()?.partitions();
        let all: Vec<_> = (0..partitions).map(PartitionId).collect();
        let started = clock.now();
        let deadline_ms = clock.monotonic_ms() + CONFLICT_RETRY_TIMEOUT_MS;
        let mut conflicts = 0;

        loop {
            match self.try_flush(self.next_id(started), &all, database).await {
                Ok(reply) => return Ok(reply),
                Err(Failure::Request(error)) => return Err(error),
                Err(Failure::Aborted(abort)) if clock.monotonic_ms() >= deadline_ms => {
                    return Err(RequestError::TryLater(abort.to_string()));
                }
                Err(Failure::Aborted(_)) => clock.sleep(pause(conflicts)).await,
            }
            conflicts += 1;
        }
    }

    async fn try_flush(
        &self,
        id: TransactionId,
        all: &[PartitionId],
        database: Option<Database>,
    ) -> Result<Reply, Failure> {
        let participants = &self.participants;
        // If a partition is unavailable, the flush fails here, before it has locked the others.
        let indexes = self.applied_indexes(all).await.map_err(definite_failure)?;

        let step = |(partition, read_index): (&PartitionId, LogIndex)| {
            let share = PrepareFlush { participants: all.to_vec(), read_index, database };
            (*partition, (read_index, TransactionWrite::PrepareFlush(share.into())))
        };
        let statuses = participants.prepare(id, all.iter().zip(indexes).map(step)).await;
        if has_committed(&statuses) {
            // If the flush cannot be finished now, its locks hide the keys until the partitions
            // have resolved it.
            self.release(Committed { id, partitions: all.to_vec(), has_locks: true }).await;
            return Ok(Reply::Ok);
        }

        let is_restoring = statuses.values().any(|status| *status == Ok(Status::Restoring));
        let failure = prepare_failure(statuses);
        if !matches!(failure, Failure::Request(RequestError::Unknown(_))) {
            participants.finish(id, all, false).await;
        }
        if is_restoring { Ok(Refusal::Restoring.into()) } else { Err(failure) }
    }

    pub(super) async fn applied_indexes(
        &self,
        all: &[PartitionId],
    ) -> Result<Vec<LogIndex>, RequestError> {
        let batch = |partition: &PartitionId| Batch {
            partition: *partition,
            operations: Operations::Reads(vec![Read::Transaction(TransactionRead::Applied)]),
            route: Route::LEADER,
        };
        let index = |result: BatchResult| match result?.as_slice() {
            [Reply::Int(index)] => Ok(LogIndex(index.unsigned_abs())),
            [Reply::Refused(why)] => Err(RequestError::TryLater(why.to_string())),
            _ => Err(RequestError::TryLater("a partition sent no index".into())),
        };
        let results = self.participants.requests.run_all(all.iter().map(batch).collect()).await;
        results.into_iter().map(index).collect()
    }
}
