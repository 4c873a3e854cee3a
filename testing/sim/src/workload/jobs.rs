//! Transactions that the executor of a leader runs, as it runs scripts.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{Reply, Write};
use flin_data::transaction::{Abort, Transaction};
use flin_groups::Job;
use flin_groups::routing::requests::{BatchResult, JobsResult, RequestError, Requests};
use flin_groups::routing::router::Router;
use flin_storage::ids::PartitionId;

use crate::outgoing::ONE_THREAD;

/// Operations that run as one transaction.
pub(super) struct SimulatedJob {
    keys: Vec<Bytes>,
    writes: Vec<Write>,
    replies: Mutex<Vec<Reply>>,
    /// So many more runs are undone at their end.
    restarts: AtomicU32,
    /// How often it was told that it has committed. A script would publish its messages then.
    notifications: AtomicU32,
}

impl SimulatedJob {
    /// Unless it `names_keys`, the executor finds out about other partitions and locks only while it runs.
    pub(super) fn new(writes: Vec<Write>, names_keys: bool, restarts: u32) -> Arc<Self> {
        let keys = writes.iter().filter(|_| names_keys).flat_map(Write::keys).collect();
        let (replies, notifications) = Default::default();
        Arc::new(SimulatedJob { keys, writes, replies, restarts: restarts.into(), notifications })
    }

    /// Runs `jobs` as the pipeline of one client, and returns the result of each.
    ///
    /// # Panics
    /// If a job was notified of a commit that has not happened.
    pub(super) async fn run_all(
        router: &Router,
        partition: PartitionId,
        jobs: &[Arc<Self>],
    ) -> Vec<BatchResult> {
        let erased: Vec<_> = jobs.iter().map(|job| job.clone() as Arc<dyn Job>).collect();
        let JobsResult { committed, error } = router.run_jobs(partition, &erased).await;
        let error = error.unwrap_or(RequestError::TryLater("the executor has declined it".into()));
        let result = |(position, job): (usize, &Arc<Self>)| {
            let (is_committed, notifications) =
                (position < committed, job.notifications.load(Relaxed));
            let is_unknown =
                !is_committed && matches!(error, RequestError::Unknown(_)) && notifications == 1;
            assert!(
                notifications == u32::from(is_committed) || is_unknown,
                "a transaction has sent its messages {notifications} times; committed: {is_committed}"
            );
            if is_committed {
                Ok(job.replies.lock().expect(ONE_THREAD).clone())
            } else {
                Err(error.clone())
            }
        };
        jobs.iter().enumerate().map(result).collect()
    }
}

impl Job for SimulatedJob {
    fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    fn run(&self, transaction: &mut Transaction<'_>) -> Result<(), Abort> {
        let replies = self.writes.iter().map(|write| transaction.write(write.clone()));
        *self.replies.lock().expect(ONE_THREAD) = replies.collect::<Result<_, _>>()?;
        let restarts = self.restarts.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        restarts.map_or(Ok(()), |_| Err(Abort::Restart))
    }

    fn committed(&self) {
        self.notifications.fetch_add(1, Relaxed);
    }
}
