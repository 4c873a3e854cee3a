//! Chooses where the transactions of a pipeline run. If this node leads the partition of all their keys, its executor runs them.
//! What it declines, and everything else, runs as an optimistic transaction.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use flin_data::slot::partition_of_key;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::Job;
use flin_groups::routing::requests::{JobsResult, RequestError, Requests};
use flin_resp::Value;
use flin_storage::ids::PartitionId;

use super::Services;
use super::atomic::{AtomicRequest, Output};
use crate::auth::Login;
use crate::keyspace::transactions::{Interrupt, Scheduling};

/// So many kinds of requests are told apart.
const KINDS: usize = 256;
/// After this many declines in a row, a kind skips the executor for 2 to this power of requests.
const DECLINES_MAX: u8 = 6;

/// A request with the output of its last run.
struct RequestJob {
    keys: Vec<Bytes>,
    kind: u64,
    services: Arc<Services>,
    login: Option<Login>,
    state: Mutex<(AtomicRequest, Option<Output>)>,
}

/// The kinds of requests that executors have declined. Each attempt wastes a time slice, so they back off exponentially.
pub(super) struct Declined(Vec<Mutex<Backoff>>);

#[derive(Default)]
struct Backoff {
    declines: u8,
    skips: u8,
}

/// Runs the requests of one client in their order. Returns the replies of the first ones, and why the others have none.
pub(super) async fn run_all(
    cluster: &impl Requests,
    partitions: u16,
    services: &Arc<Services>,
    login: Option<&Login>,
    requests: Vec<AtomicRequest>,
) -> (Vec<Value>, Option<RequestError>) {
    let job = |mut request: AtomicRequest| {
        let (keys, kind) = (std::mem::take(&mut request.keys), request.kind);
        let (services, login) = (services.clone(), login.cloned());
        Arc::new(RequestJob { keys, kind, services, login, state: Mutex::new((request, None)) })
    };
    let jobs: Vec<_> = requests.into_iter().map(job).collect();
    let JobsResult { mut committed, mut error } = match only_partition(&jobs, partitions) {
        Some(partition) if !services.declined.skips(jobs[0].kind) => {
            let erased: Vec<_> = jobs.iter().map(|job| job.clone() as Arc<dyn Job>).collect();
            cluster.run_jobs(partition, &erased).await
        }
        _ => JobsResult::default(),
    };
    if error.is_none() && committed < jobs.len() {
        error = run_optimistically(services, &jobs[committed..]).await.err();
        committed = if error.is_none() { jobs.len() } else { committed };
    }
    services.options.stats.transactions.count(committed, jobs.len() - committed, error.as_ref());
    (jobs[..committed].iter().map(|job| job.take_reply()).collect(), error)
}

/// The partition of all keys, if every request names some.
fn only_partition(jobs: &[Arc<RequestJob>], partitions: u16) -> Option<PartitionId> {
    let first = partition_of_key(jobs.first()?.keys.first()?, partitions);
    let is_there = |key: &Bytes| partitions == 1 || partition_of_key(key, partitions) == first;
    jobs.iter().all(|job| !job.keys.is_empty() && job.keys.iter().all(is_there)).then_some(first)
}

/// Runs `jobs` with one commit.
async fn run_optimistically(
    services: &Services,
    jobs: &[Arc<RequestJob>],
) -> Result<(), RequestError> {
    let keys = jobs.iter().flat_map(|job| &job.keys).cloned().collect();
    let shared = jobs.to_vec();
    let body = move |transaction: &mut Transaction<'_>, scheduling| {
        shared.iter().try_for_each(|job| job.run_in(transaction, scheduling))
    };
    services.transactions.run(keys, body).await?;
    jobs.iter().for_each(|job| job.committed());
    Ok(())
}

impl RequestJob {
    fn run_in(
        &self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<(), Interrupt> {
        let (request, output) = &mut *lock(&self.state);
        *output =
            Some(request.run(transaction, scheduling, &self.services, self.login.as_ref())?);
        Ok(())
    }

    fn take_reply(&self) -> Value {
        lock(&self.state).1.take().expect("what has committed has run").0
    }
}

impl Job for RequestJob {
    fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    fn run(&self, transaction: &mut Transaction<'_>) -> Result<(), Abort> {
        let result =
            self.run_in(transaction, Scheduling::Executor).map_err(|interrupt| match interrupt {
                Interrupt::Aborted(abort) => abort,
                Interrupt::Slow => Abort::Declined,
            });
        if matches!(result, Ok(()) | Err(Abort::Declined)) {
            self.services.declined.record(self.kind, result.is_err());
        }
        result
    }

    fn committed(&self) {
        let effects = lock(&self.state).1.as_mut().map(|(_, effects)| std::mem::take(effects));
        effects.into_iter().flatten().for_each(|effect| effect());
    }
}

impl Default for Declined {
    fn default() -> Self {
        Declined((0..KINDS).map(|_| Mutex::default()).collect())
    }
}

impl Declined {
    fn of(&self, kind: u64) -> MutexGuard<'_, Backoff> {
        lock(&self.0[kind as usize % KINDS])
    }

    /// Whether the next request of `kind` starts as an optimistic transaction.
    fn skips(&self, kind: u64) -> bool {
        let mut backoff = self.of(kind);
        let skips = backoff.skips;
        backoff.skips = skips.saturating_sub(1);
        skips > 0
    }

    fn record(&self, kind: u64, is_declined: bool) {
        let mut backoff = self.of(kind);
        *backoff = match is_declined {
            true => Backoff {
                declines: DECLINES_MAX.min(backoff.declines + 1),
                skips: (1 << backoff.declines) - 1,
            },
            false => Backoff::default(),
        };
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_that_is_declined_again_and_again_skips_more_requests_each_time() {
        let declined = Declined::default();
        let skipped_after = |is_declined| {
            declined.record(7, is_declined);
            assert!(!declined.skips(8), "another kind is not concerned");
            (0..).take_while(|_| declined.skips(7)).count()
        };
        assert_eq!([true; 8].map(skipped_after), [0, 1, 3, 7, 15, 31, 63, 63]);
        assert_eq!([false, true, true].map(skipped_after), [0, 0, 1]);
    }
}
