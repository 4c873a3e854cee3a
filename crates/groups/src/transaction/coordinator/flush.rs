//! Empties databases in all partitions as one transaction.

use flin_data::database::Database;
use flin_data::operation::{Refusal, Reply};
use flin_data::transaction::{PrepareFlush, Status, TransactionId, TransactionWrite};
use flin_storage::ids::PartitionId;

use super::{CONFLICTS_TIME_MS, Coordinator, Failure, failure_of, not_done, pause};
use crate::routing::requests::{RequestError, Requests};
use crate::transaction::participants::{for_all, has_committed};

impl<R: Requests> Coordinator<R> {
    /// Empties `database`, or all those of clients. Replies `Ok`, or [`Refusal::Restoring`]. It needs feature level 3.
    ///
    /// # Errors
    /// As for [`Coordinator::run`].
    pub async fn flush(&self, database: Option<Database>) -> Result<Reply, RequestError> {
        let clock = &self.participants.clock;
        let all: Vec<_> = (0..self.participants.count()?).map(PartitionId).collect();
        let (started, deadline_ms) = (clock.now(), clock.monotonic_ms() + CONFLICTS_TIME_MS);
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
        // This step only asks for an index. If a partition is unavailable, the flush fails here, before it has locked the others.
        let asked = participants.send(id, for_all(all, &TransactionWrite::Unlock)).await;
        asked.into_values().try_for_each(|status| status.map(drop).map_err(not_done))?;

        let step = |partition: &PartitionId| {
            let read_index = participants.last_index(*partition).unwrap_or_default();
            let share = PrepareFlush { participants: all.to_vec(), read_index, database };
            (*partition, (read_index, TransactionWrite::PrepareFlush(share.into())))
        };
        let statuses = participants.prepare(id, all.iter().map(step)).await;
        if has_committed(&statuses) {
            // If it cannot be finished now, its locks hide the keys until the partitions have resolved it.
            if participants.finish(id, all, true).await {
                let forget = TransactionWrite::Forget { by_coordinator: true };
                participants.send(id, for_all(all, &forget)).await;
            }
            return Ok(Reply::Ok);
        }

        let is_restoring = statuses.values().any(|status| *status == Ok(Status::Restoring));
        let failure = failure_of(statuses);
        if !matches!(failure, Failure::Request(RequestError::Unknown(_))) {
            participants.finish(id, all, false).await;
        }
        if is_restoring { Ok(Refusal::Restoring.into()) } else { Err(failure) }
    }
}
