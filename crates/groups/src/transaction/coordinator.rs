//! Runs a transaction until it commits.

mod flush;
mod prefetch;
mod staging;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::KEY_BYTES_MAX;
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{
    ALL_KEYS, Abort, Commit, MemoryBudget, OptimisticTxn, Prepare, Status, Transaction,
    TransactionId, TransactionWrite,
};
use flin_storage::ids::{FeatureLevel, LogIndex, PartitionId, Timestamp};

use super::participants::{Participants, Statuses, has_committed};
use super::source::Replicas;
use crate::clock::Clock;
use crate::routing::requests::{RequestError, Requests};

/// How long a transaction is retried after conflicts.
const CONFLICT_RETRY_TIMEOUT_MS: u64 = 10_000;
/// How long the coordinator expects further conflicts after it has seen one.
const CONTENTION_MS: u64 = 10_000;
/// The initial pause while other transactions hold locks. It doubles each time, up to the maximum.
const PAUSE_MIN: Duration = Duration::from_micros(500);
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// The maximum number of elements in one page of a large value. The group's other requests wait
/// while a page is being staged.
const PAGE_ELEMENTS: u32 = 4_096;

/// Coordinates any number of concurrent transactions.
pub struct Coordinator<R> {
    participants: Participants<R>,
    next_nonce: AtomicU64,
    may_block: bool,
    page_elements: u32,
    contended_until_ms: AtomicU64,
}

/// What a coordinator knows about a transaction before it runs.
#[derive(Default)]
pub struct Plan {
    /// The keys that the transaction is expected to use.
    pub keys: BTreeSet<Bytes>,
    /// The subset of `keys` that the transaction is expected to overwrite or delete without reading
    /// their values.
    pub overwritten: BTreeSet<Bytes>,
    /// Whether the transaction fails at its first conflict instead of being retried.
    pub yields_to_conflicts: bool,
    /// The budget for the transaction's working memory.
    pub budget: Option<Arc<dyn MemoryBudget>>,
}

impl FromIterator<Bytes> for Plan {
    fn from_iter<I: IntoIterator<Item = Bytes>>(keys: I) -> Self {
        Plan { keys: keys.into_iter().collect(), ..Plan::default() }
    }
}

/// A transaction that is durable and visible to all subsequent reads.
#[must_use = "its keys stay locked until `Coordinator::release`"]
pub struct Committed {
    id: TransactionId,
    /// The partitions that know about the transaction.
    partitions: Vec<PartitionId>,
    has_locks: bool,
}

/// One attempt to commit.
struct Attempt {
    id: TransactionId,
    partitioner: Partitioner,
    /// The partitions in which the attempt may hold locks.
    locked: BTreeSet<PartitionId>,
    /// The time on the monotonic clock at which the attempt stops waiting for locks.
    deadline_ms: u64,
    /// Whether the attempt has to stage a large value.
    has_paged_copy: bool,
    /// Whether the transaction has turned out to need the lock on [all keys](ALL_KEYS).
    locks_all_keys: bool,
}

type Result<T, E = Failure> = std::result::Result<T, E>;

/// The reason why an attempt did not commit.
enum Failure {
    Aborted(Abort),
    /// A request failed. With [`RequestError::Unknown`], the attempt may have committed or may
    /// still commit.
    Request(RequestError),
}

impl<R: Requests> Coordinator<R> {
    /// Creates a coordinator whose transaction ids start at `seed`, which should be random.
    pub fn new(requests: R, clock: Arc<dyn Clock>, seed: u64) -> Self {
        Coordinator {
            participants: Participants::new(requests, clock),
            next_nonce: seed.into(),
            may_block: true,
            page_elements: PAGE_ELEMENTS,
            contended_until_ms: 0.into(),
        }
    }

    /// Makes a transaction fail where its body would otherwise block. This is for the simulation,
    /// which has only one thread.
    #[must_use]
    pub fn without_blocking(self) -> Self {
        Coordinator { may_block: false, ..self }
    }

    /// Copies values in pages if they have more than the given number of `elements`. This is for
    /// the simulation, whose values are small.
    #[must_use]
    pub fn with_page_elements(self, elements: u32) -> Self {
        Coordinator { page_elements: elements, ..self }
    }

    /// Returns whether this coordinator's transactions have recently conflicted with other
    /// transactions.
    pub fn is_contended(&self) -> bool {
        self.participants.clock.monotonic_ms() < self.contended_until_ms.load(Ordering::Relaxed)
    }

    /// Runs `body` as a strictly serializable transaction, retrying as often as necessary, and
    /// returns the result of the run that committed.
    ///
    /// The records of the `plan`'s keys are prefetched. The body blocks its thread to fetch any
    /// other keys and the elements of collections.
    ///
    /// # Errors
    /// After [`RequestError::Unknown`], the transaction may still take effect atomically. After any
    /// other error, it has no effect.
    pub async fn run<T>(
        &self,
        mut plan: Plan,
        mut body: impl FnMut(&mut Transaction<'_>) -> Result<T, Abort>,
    ) -> Result<(T, Committed), RequestError> {
        let clock = &self.participants.clock;
        let partitioner = self.participants.partitioner()?;
        let started = clock.now();
        let mut deadline_ms = clock.monotonic_ms() + CONFLICT_RETRY_TIMEOUT_MS;
        plan.keys.retain(|key| key.len() <= KEY_BYTES_MAX);

        let mut conflicts = 0;
        let mut has_paged_copy = false;
        let mut locks_all_keys = false;
        let mut is_extended = false;
        loop {
            let id = self.next_id(started);
            let locked = BTreeSet::new();
            let mut attempt = Attempt {
                id,
                partitioner: partitioner.clone(),
                locked,
                deadline_ms,
                has_paged_copy: false,
                locks_all_keys,
            };

            let locks_first = conflicts > 0 || has_paged_copy;
            let outcome = self.try_once(&mut attempt, &mut plan, &mut body, locks_first);
            let failure = match outcome.await {
                Ok(committed) => return Ok(committed),
                Err(Failure::Request(unknown @ RequestError::Unknown(_))) => return Err(unknown),
                Err(failure) => failure,
            };

            // The attempt has definitely not committed, so abort it and release its locks.
            self.participants
                .finish(id, &attempt.locked.into_iter().collect::<Vec<_>>(), false)
                .await;

            locks_all_keys = attempt.locks_all_keys;
            has_paged_copy |= attempt.has_paged_copy;
            // Staging may have used up the time limit, so extend the deadline. Do so only once, so
            // that a transaction that always fails eventually gives up.
            let has_staged =
                attempt.has_paged_copy && !matches!(failure, Failure::Aborted(Abort::Restart));
            if has_staged && !mem::replace(&mut is_extended, true) {
                deadline_ms = clock.monotonic_ms() + CONFLICT_RETRY_TIMEOUT_MS;
            }

            match failure {
                Failure::Aborted(Abort::Restart) => {}
                Failure::Aborted(Abort::Conflict)
                    if !plan.yields_to_conflicts && clock.monotonic_ms() < deadline_ms =>
                {
                    self.contended_until_ms
                        .store(clock.monotonic_ms() + CONTENTION_MS, Ordering::Relaxed);
                    if conflicts > 0 {
                        clock.sleep(pause(conflicts)).await;
                    }
                    conflicts += 1;
                }
                Failure::Aborted(abort @ Abort::TooLarge) => {
                    return Err(RequestError::Refused(abort.to_string()));
                }
                Failure::Aborted(abort) => return Err(RequestError::TryLater(abort.to_string())),
                Failure::Request(error) => return Err(error),
            }
        }
    }

    /// Tells the participants that a transaction has committed. The client does not have to wait
    /// for this.
    pub async fn release(&self, Committed { id, partitions, has_locks }: Committed) {
        if !has_locks || self.participants.finish(id, &partitions, true).await {
            self.participants.forget_later(id, &partitions);
        }
    }

    fn next_id(&self, started: Timestamp) -> TransactionId {
        TransactionId { started, nonce: self.next_nonce.fetch_add(1, Ordering::Relaxed) }
    }

    async fn try_once<T>(
        &self,
        attempt: &mut Attempt,
        plan: &mut Plan,
        body: &mut impl FnMut(&mut Transaction<'_>) -> Result<T, Abort>,
        locks_first: bool,
    ) -> Result<(T, Committed)> {
        let mut all_keys_indexes = Vec::new();
        if attempt.locks_all_keys {
            all_keys_indexes = self.lock_all_keys(attempt, &plan.keys).await?;
        } else if locks_first {
            self.lock(attempt, &plan.keys).await?;
        }

        let mut keeps_locks = false;
        let mut run = |transaction: &mut Transaction<'_>| {
            let output = body(transaction);
            keeps_locks = transaction.has_messages;
            output
        };
        let (output, mut commit) = self.execute(attempt, plan, &mut run).await?;

        if commit.copy.is_some() || !commit.results.is_empty() {
            attempt.has_paged_copy = true;
            // Messages have no reliable versions until they are locked, so restart and lock first.
            if !locks_first && !commit.with_messages.is_empty() {
                return Err(Failure::Aborted(Abort::Restart));
            }

            // Locks are exclusive, so stores and copies with a common source could not run
            // concurrently if they locked it. The keys that are only read get locked after a
            // conflict.
            let keys = if locks_first { &plan.keys } else { &commit.changed_keys() };
            self.stage(attempt, keys, &mut commit).await?;
        }

        commit.require_all_keys_locked(&all_keys_indexes);
        if keeps_locks {
            commit.keep_locks();
        }
        Ok((output, self.commit(attempt, commit.prepares).await?))
    }

    /// Locks all keys in all partitions, and returns each partition's index after that.
    async fn lock_all_keys(
        &self,
        attempt: &mut Attempt,
        keys: &BTreeSet<Bytes>,
    ) -> Result<Vec<(PartitionId, LogIndex)>> {
        let all: Vec<_> = (0..attempt.partitioner.partitions()).map(PartitionId).collect();
        // If a partition is unavailable, fail before the writes to the others have to wait.
        self.applied_indexes(&all).await.map_err(definite_failure)?;

        self.lock(attempt, keys).await?;
        let indexes = self.applied_indexes(&all).await.map_err(definite_failure)?;
        Ok(all.into_iter().zip(indexes).collect())
    }

    /// Locks `keys`, so that neither plain writes nor younger transactions can starve this
    /// transaction.
    async fn lock(&self, attempt: &mut Attempt, keys: &BTreeSet<Bytes>) -> Result<()> {
        let mut missing: BTreeMap<PartitionId, Vec<Bytes>> = BTreeMap::new();
        for key in keys {
            missing.entry(attempt.partitioner.partition_of(key)).or_default().push(key.clone());
        }
        if attempt.locks_all_keys {
            for partition in (0..attempt.partitioner.partitions()).map(PartitionId) {
                missing.entry(partition).or_default().push(ALL_KEYS.clone());
            }
        }

        let clock = &self.participants.clock;
        let mut waits = 0;
        loop {
            let lock = |keys: &Vec<Bytes>| TransactionWrite::Lock { keys: keys.clone() };
            let steps = missing.iter().map(|(partition, keys)| (*partition, lock(keys))).collect();
            let statuses = self.participants.send(attempt.id, steps).await;
            attempt.note_locks(&statuses);

            for (partition, status) in statuses {
                match status {
                    Ok(Status::Locked) => drop(missing.remove(&partition)),
                    Ok(Status::Closed) => {
                        let reason = "this cluster is demoted or a standby, and serves no clients";
                        return Err(Failure::Request(RequestError::TryLater(reason.into())));
                    }
                    Ok(Status::Busy) | Err(RequestError::Unknown(_))
                        if clock.monotonic_ms() < attempt.deadline_ms => {}
                    Ok(_) | Err(RequestError::Unknown(_)) => {
                        return Err(Failure::Aborted(Abort::Conflict));
                    }
                    Err(error) => return Err(Failure::Request(error)),
                }
            }

            if missing.is_empty() {
                return Ok(());
            }
            clock.sleep(pause(waits)).await;
            waits += 1;
        }
    }

    /// Runs the body once and adds the keys that it used to the `plan`.
    async fn execute<T>(
        &self,
        attempt: &mut Attempt,
        plan: &mut Plan,
        body: &mut impl FnMut(&mut Transaction<'_>) -> Result<T, Abort>,
    ) -> Result<(T, Commit)> {
        let replicas = self.replicas(attempt);
        let failure = |abort| Failure::from_read_abort(abort, &replicas);
        let level = self.participants.requests.topology().entry_feature_level();
        let restarts_for_lock = level >= FeatureLevel::SIXTH && !attempt.locks_all_keys;
        let mut txn =
            OptimisticTxn::new(attempt.partitioner.clone(), self.participants.clock.now())
                .with_page_elements(self.page_elements)
                .with_budget(plan.budget.clone())
                .with_feature_level(level)
                .with_restart_for_lock(restarts_for_lock);

        self.prefetch(&replicas, plan, &mut txn).await.map_err(failure)?;

        let output = body(&mut txn.transaction(&replicas));
        if txn.lacks_values() {
            plan.overwritten.clear();
            return Err(Failure::Aborted(Abort::Restart));
        }
        if restarts_for_lock && txn.needs_all_keys_locked() {
            attempt.locks_all_keys = true;
            return Err(Failure::Aborted(Abort::Restart));
        }

        // The restarted transaction omits the script that caused the restart, so prefetching that
        // script's keys would be wasted work.
        if !matches!(output, Err(Abort::Restart)) {
            plan.keys.extend(txn.keys().cloned());
        }
        Ok((output.map_err(failure)?, txn.into_commit().map_err(failure)?))
    }

    fn replicas(&self, attempt: &Attempt) -> Replicas<'_, R> {
        Replicas {
            participants: &self.participants,
            partitioner: attempt.partitioner.clone(),
            may_block: self.may_block,
            error: OnceLock::new(),
        }
    }

    async fn commit(
        &self,
        attempt: &mut Attempt,
        mut prepares: BTreeMap<PartitionId, Prepare>,
    ) -> Result<Committed> {
        let is_read_only = prepares.values().all(|prepare| prepare.changes.is_empty());
        if is_read_only
            && prepares.values().all(|prepare| prepare.participants.len() == 1)
            && let Some((partition, prepare)) = prepares.pop_first()
        {
            self.validate(partition, &prepare).await?;
        }

        let step = |share: Prepare| (share.read_index, TransactionWrite::Prepare(share.into()));
        let steps = prepares.into_iter().map(|(partition, share)| (partition, step(share)));
        let statuses = self.participants.prepare(attempt.id, steps).await;
        attempt.note_locks(&statuses);

        if has_committed(&statuses) {
            let has_locks = !attempt.locked.is_empty();
            attempt.locked.extend(statuses.into_keys());
            let partitions = attempt.locked.iter().copied().collect();
            return Ok(Committed { id: attempt.id, partitions, has_locks });
        }

        Err(match prepare_failure(statuses) {
            Failure::Request(error) if is_read_only => definite_failure(error),
            failure => failure,
        })
    }

    /// Checks that the keys that `prepare` read are unchanged. A transaction that only reads one
    /// partition needs no log entry, because it takes effect at an instant when all its keys still
    /// match what it read.
    async fn validate(&self, partition: PartitionId, prepare: &Prepare) -> Result<()> {
        let level = self.participants.requests.topology().entry_feature_level();
        let (reads, expected) = prepare.checks(level);
        let found =
            self.participants.requests.read(partition, reads).await.map_err(definite_failure)?;
        if found == expected { Ok(()) } else { Err(Failure::Aborted(Abort::Conflict)) }
    }
}

impl Failure {
    /// Converts an `abort` that occurred while reading `replicas` to a failure. If the replicas
    /// were unavailable, the error that they recorded is used instead.
    fn from_read_abort<R>(abort: Abort, replicas: &Replicas<'_, R>) -> Failure {
        replicas.error.get().cloned().map_or(Failure::Aborted(abort), definite_failure)
    }
}

impl Attempt {
    fn note_locks(&mut self, statuses: &Statuses) {
        for (partition, status) in statuses {
            match status {
                Ok(Status::Locked | Status::Prepared) | Err(RequestError::Unknown(_)) => {
                    _ = self.locked.insert(*partition)
                }
                Ok(_) => _ = self.locked.remove(partition),
                Err(_) => {}
            }
        }
    }
}

/// Returns the reason why a transaction with these replies to `Prepare` has not committed. A single
/// participant that has definitely not prepared decides the outcome.
fn prepare_failure(statuses: Statuses) -> Failure {
    let refusal = statuses.into_values().find_map(|status| match status {
        Ok(Status::Aborted | Status::Restoring) => Some(Failure::Aborted(Abort::Conflict)),
        Ok(_) | Err(RequestError::Unknown(_)) => None,
        Err(error) => Some(Failure::Request(error)),
    });
    let unknown = "a partition of the transaction did not confirm it";
    refusal.unwrap_or_else(|| Failure::Request(RequestError::Unknown(unknown.into())))
}

/// Converts the error of a step that cannot have changed any key, and whose outcome is therefore
/// never unknown.
fn definite_failure(error: RequestError) -> Failure {
    Failure::Request(match error {
        RequestError::Unknown(message) => RequestError::TryLater(message),
        error => error,
    })
}

fn pause(earlier_pauses: u32) -> Duration {
    PAUSE_MIN.saturating_mul(2_u32.saturating_pow(earlier_pauses)).min(PAUSE_MAX)
}
