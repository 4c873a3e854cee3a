//! Sends the steps of the commit protocol, and remembers what the replies reveal about each
//! partition.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_data::operation::Write;
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Status, TransactionId, TransactionWrite, Vote};
use flin_storage::ids::{LogIndex, PartitionId};
use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;

use crate::clock::Clock;
use crate::raft::proposals::EAGER_COMMIT_MS;
use crate::routing::requests::{Batch, Operations, RequestError, Requests, Route};

/// How long an idempotent step is retried, and the pause between the retries.
const RETRY_TIMEOUT_MS: u64 = 8_000;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The number of partitions in which a database flush continues at a time. The writes to other
/// databases queue behind these steps.
const FLUSHING_PARTITIONS_MAX: usize = 4;

/// The step to send to each partition.
pub(super) type Steps = BTreeMap<PartitionId, TransactionWrite>;

/// Each partition's reply to a step.
pub(super) type Statuses = BTreeMap<PartitionId, Result<Status, RequestError>>;

/// A client for sending transaction steps to any partition.
pub(super) struct Participants<R> {
    pub requests: R,
    pub clock: Arc<dyn Clock>,
    known: Mutex<BTreeMap<PartitionId, PartitionHints>>,
}

#[derive(Default)]
struct PartitionHints {
    /// The log index of the last step, and the time when its reply arrived.
    last_step: Option<(LogIndex, u64)>,
    /// The finished transactions whose outcomes the next step tells the partition to forget.
    finished: Vec<TransactionId>,
}

impl<R: Requests> Participants<R> {
    pub fn new(requests: R, clock: Arc<dyn Clock>) -> Self {
        Participants { requests, clock, known: Mutex::default() }
    }

    /// Returns the cluster's mapping from keys to partitions.
    pub fn partitioner(&self) -> Result<Partitioner, RequestError> {
        match &self.requests.topology().cluster {
            None => Err(RequestError::TryLater("the node is starting".into())),
            Some(state) if is_active(Bug::CoordinateWithoutFamilies) => {
                Ok(Partitioner::new(state.partitions))
            }
            Some(state) => Ok(state.partitioner()),
        }
    }

    /// Returns the index that a follower must have applied to be considered probably up to date, or
    /// `None` if there is no recent information.
    pub fn recent_index(&self, partition: PartitionId) -> Option<LogIndex> {
        let (index, at_ms) = lock(&self.known).get(&partition)?.last_step?;
        (self.clock.monotonic_ms() < at_ms + EAGER_COMMIT_MS).then_some(index)
    }

    /// Tells the partitions to forget a transaction's outcome, piggybacking on their next steps.
    pub fn forget_later(&self, id: TransactionId, partitions: &[PartitionId]) {
        let mut known = lock(&self.known);
        partitions
            .iter()
            .for_each(|partition| known.entry(*partition).or_default().finished.push(id));
    }

    /// Sends each partition in `steps` its step, without retrying.
    pub async fn send(&self, id: TransactionId, steps: Steps) -> Statuses {
        let partitions: Vec<PartitionId> = steps.keys().copied().collect();
        let batches =
            steps.into_iter().map(|(partition, step)| self.batch(partition, id, step)).collect();
        let results = self.requests.run_all(batches).await;

        let mut known = lock(&self.known);
        let now_ms = self.clock.monotonic_ms();
        let mut statuses = Statuses::new();
        for (partition, result) in partitions.into_iter().zip(results) {
            let vote = result.and_then(|mut replies| {
                let vote = replies.pop().and_then(Vote::from_reply);
                vote.ok_or_else(|| RequestError::Unknown("a partition sent no vote".into()))
            });
            if let Ok(vote) = vote {
                let last_step = &mut known.entry(partition).or_default().last_step;
                *last_step = Some((vote.index, now_ms)).max(*last_step);
            }
            statuses.insert(partition, vote.map(|vote| vote.status));
        }
        statuses
    }

    /// Sends idempotent steps repeatedly, until every partition's status satisfies `is_final` or no
    /// partition has made progress for too long.
    pub async fn send_with_retries(
        &self,
        id: TransactionId,
        mut steps: Steps,
        is_final: impl Fn(Status) -> bool,
    ) -> Statuses {
        let mut deadline_ms = self.clock.monotonic_ms() + RETRY_TIMEOUT_MS;
        let mut statuses = Statuses::new();
        loop {
            let mut round = steps.clone();
            let flushing =
                steps.keys().filter(|id| statuses.get(id) == Some(&Ok(Status::Prepared)));
            for partition in flushing.skip(FLUSHING_PARTITIONS_MAX) {
                round.remove(partition);
            }

            statuses.extend(self.send(id, round).await);
            steps.retain(|partition, _| match &statuses[partition] {
                Ok(status) => !is_final(*status),
                Err(error) => !matches!(error, RequestError::NoSpace(_)),
            });

            let now_ms = self.clock.monotonic_ms();
            if steps.keys().any(|partition| statuses[partition] == Ok(Status::Prepared)) {
                // A database flush has removed another portion of its keys, which counts as
                // progress.
                deadline_ms = now_ms + RETRY_TIMEOUT_MS;
            } else if steps.is_empty() || now_ms >= deadline_ms {
                return statuses;
            } else {
                self.clock.sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Sends each prepare step once, and then inquires about any replies that were lost. Each step
    /// is paired with a log index that precedes the step.
    pub async fn prepare(
        &self,
        id: TransactionId,
        prepares: impl Iterator<Item = (PartitionId, (LogIndex, TransactionWrite))>,
    ) -> Statuses {
        let mut steps = BTreeMap::new();
        let mut inquiries = BTreeMap::new();
        for (partition, (after, step)) in prepares {
            inquiries.insert(partition, TransactionWrite::Inquire { after });
            steps.insert(partition, step);
        }

        let mut statuses = self.send(id, steps).await;
        inquiries
            .retain(|partition, _| matches!(statuses[partition], Err(RequestError::Unknown(_))));
        let replies = self.send_with_retries(id, inquiries, |_| true).await;
        statuses.extend(replies.into_iter().filter(|(_, status)| status.is_ok()));
        statuses
    }

    /// Sends the outcome to `partitions`, and returns whether all of them have received it.
    pub async fn finish(
        &self,
        id: TransactionId,
        partitions: &[PartitionId],
        commit: bool,
    ) -> bool {
        // A database flush takes many steps and waits for the transactions that precede it.
        let is_final = |status| !matches!(status, Status::Prepared | Status::Busy);
        let steps = for_all(partitions, &TransactionWrite::Finish { commit });
        let statuses = self.send_with_retries(id, steps, is_final).await;
        statuses.into_values().all(|status| status.is_ok_and(is_final))
    }

    fn batch(&self, partition: PartitionId, id: TransactionId, write: TransactionWrite) -> Batch {
        let finished =
            std::mem::take(&mut lock(&self.known).entry(partition).or_default().finished);
        let forget = |id| Write::Transaction {
            id,
            write: TransactionWrite::Forget { by_coordinator: true },
        };
        let writes =
            finished.into_iter().map(forget).chain([Write::Transaction { id, write }]).collect();
        Batch { partition, operations: Operations::Writes(writes), route: Route::LEADER }
    }
}

/// Assigns the same step to each of `partitions`.
pub(super) fn for_all(partitions: &[PartitionId], step: &TransactionWrite) -> Steps {
    partitions.iter().map(|partition| (*partition, step.clone())).collect()
}

/// Returns whether the replies from all participants prove that a transaction has committed.
pub(super) fn has_committed(statuses: &Statuses) -> bool {
    statuses.values().any(|status| *status == Ok(Status::Committed))
        || statuses.values().all(|status| *status == Ok(Status::Prepared))
}
