//! Runs transactions on this node. If it leads the raft group of all their keys, its executor runs them. What that declines, and
//! everything else, runs as an optimistic transaction.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::Job;
use flin_groups::routing::requests::{JobsResult, RequestError, Requests, Topology};
use flin_resp::Value;
use flin_storage::ids::PartitionId;

use super::optimistic::{Interrupt, Scheduling};
use super::request::{Content, Output, TransactionRequest};
use super::submission::Submission;

/// A request with the output of its last run.
struct RequestJob {
    keys: Vec<Bytes>,
    kind: u64,
    submission: Arc<Submission>,
    state: Mutex<(Content, Option<Output>)>,
}

/// Runs `requests` in their order. Returns the replies of the first ones, and why the others have none. Without a reason they are
/// handed back.
pub(super) async fn run_all(
    cluster: &impl Requests,
    topology: &Topology,
    submission: &Arc<Submission>,
    requests: Vec<TransactionRequest>,
) -> (Vec<Value>, Option<RequestError>) {
    let job = |TransactionRequest { content, keys, kind, .. }| {
        let (submission, state) = (submission.clone(), Mutex::new((content, None)));
        Arc::new(RequestJob { keys, kind, submission, state })
    };
    let (jobs, services) = (Vec::from_iter(requests.into_iter().map(job)), &submission.services);
    let JobsResult { mut committed, mut error } = match first_partition(&jobs, topology) {
        Some(partition) if !services.declined.skips(jobs[0].kind) => {
            let erased: Vec<_> = jobs.iter().map(|job| job.clone() as Arc<dyn Job>).collect();
            cluster.run_jobs(partition, &erased).await
        }
        _ => JobsResult::default(),
    };
    // A node that has given up the leadership may be about to stop.
    let has_moved = || {
        submission.is_forwarded()
            && !jobs[0].keys.first().is_some_and(|key| leads_key(&cluster.topology(), key))
    };
    if error.is_none() && committed < jobs.len() && !submission.is_handed_back() && !has_moved() {
        let spanning = jobs[committed..].iter().filter(|job| topology.spans_groups(&job.keys));
        services.metrics.spanning.inc_by(spanning.count() as u64);
        let rest = run_optimistically(submission, &jobs[committed..]).await;
        (committed, error) = (committed + rest.committed, rest.error);
    }
    // The cause may lie in this node, which may be stopping. What is surely not done gets another try on the client's node.
    error.take_if(|error| submission.is_forwarded() && !matches!(error, RequestError::Unknown(_)));
    services.metrics.count(committed, jobs.len() - committed, error.as_ref());
    (jobs[..committed].iter().map(|job| job.take_reply()).collect(), error)
}

fn leads_key(topology: &Topology, key: &[u8]) -> bool {
    topology.partition_of(key).is_some_and(|partition| topology.leads(partition))
}

/// The partition of the first key, if every request names keys and one group has all of them.
fn first_partition(jobs: &[Arc<RequestJob>], topology: &Topology) -> Option<PartitionId> {
    let is_together = jobs.iter().all(|job| !job.keys.is_empty())
        && !topology.spans_groups(jobs.iter().flat_map(|job| &job.keys));
    topology.partition_of(jobs.first()?.keys.first()?).filter(|_| is_together)
}

/// Runs `jobs` with one commit, or with one for each if they are too large together.
async fn run_optimistically(submission: &Arc<Submission>, jobs: &[Arc<RequestJob>]) -> JobsResult {
    match commit_together(submission, jobs).await {
        Ok(committed) => return JobsResult { committed, error: None },
        Err(RequestError::Refused(_)) if jobs.len() > 1 => {}
        Err(error) => return JobsResult { committed: 0, error: Some(error) },
    }
    for (committed, job) in jobs.chunks(1).enumerate() {
        let result = commit_together(submission, job).await;
        if result != Ok(1) {
            return JobsResult { committed, error: result.err() };
        }
    }
    JobsResult { committed: jobs.len(), error: None }
}

/// Returns how many of `jobs` have committed: all, or none if they are handed back.
async fn commit_together(
    submission: &Arc<Submission>,
    jobs: &[Arc<RequestJob>],
) -> Result<usize, RequestError> {
    let keys = jobs.iter().flat_map(|job| &job.keys).cloned().collect();
    let (shared, shared_jobs) = (submission.clone(), jobs.to_vec());
    let body = move |transaction: &mut Transaction<'_>, scheduling| {
        if shared.is_handed_back() || (shared.is_forwarded() && scheduling == Scheduling::Alone) {
            return Ok(0);
        }
        let result = shared_jobs.iter().try_for_each(|job| {
            job.run_in(transaction, scheduling)?;
            // A large copy holds up no other client, and no later request of its own client makes it fetch the whole value.
            match (transaction.has_paged_copy(), scheduling) {
                (true, Scheduling::Batched) => Err(Interrupt::Slow),
                (true, _) if shared_jobs.len() > 1 => Err(Abort::TooLarge.into()),
                _ => Ok(()),
            }
        });
        match shared.is_handed_back() {
            // The others of the batch go on without them.
            true => Err(Abort::Restart.into()),
            false => result.map(|()| shared_jobs.len()),
        }
    };
    // Not here afterwards: the node that has forwarded them may leave, which drops this future.
    let jobs = jobs.to_vec();
    let notify = move |committed: &usize| jobs[..*committed].iter().for_each(|job| job.committed());
    submission.services.transactions.run_and_notify(keys, body, notify).await
}

impl RequestJob {
    fn run_in(
        &self,
        transaction: &mut Transaction<'_>,
        scheduling: Scheduling,
    ) -> Result<(), Interrupt> {
        let (content, output) = &mut *self.state();
        *output = Some(content.run(transaction, scheduling, &self.submission)?);
        Ok(())
    }

    fn take_reply(&self) -> Value {
        self.state().1.take().expect("what has committed has run").0
    }

    fn state(&self) -> MutexGuard<'_, (Content, Option<Output>)> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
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
        if matches!(result, Ok(()) | Err(Abort::Declined)) && !self.submission.is_handed_back() {
            self.submission.services.declined.record(self.kind, result.is_err());
        }
        result
    }

    fn size_bytes(&self) -> usize {
        let (content, output) = &*self.state();
        content.size_bytes() + output.as_ref().map_or(0, |(reply, _)| reply.approximate_bytes())
    }

    fn committed(&self) {
        let effects = self.state().1.as_mut().map(|(_, effects)| std::mem::take(effects));
        effects.into_iter().flatten().for_each(|effect| effect());
    }
}
