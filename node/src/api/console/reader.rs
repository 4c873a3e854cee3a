//! Reads data on behalf of console users. If a partition has no leader, its data is reported as
//! missing (a *gap*) instead of making the user wait.

use std::sync::Arc;
use std::time::Duration;

use flin_data::operation::{Read, Reply};
use flin_dispatch::Services;
use flin_dispatch::keyspace::{Keyspace, OperationError};
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::RequestError;
use flin_storage::ids::{FeatureLevel, PartitionId};
use futures::{StreamExt as _, stream};
use tokio::time::timeout;

use crate::peer::cluster::has_leader;

/// The timeout for reading a partition that has a leader. An election takes less time than this.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of partitions that a single call queries concurrently.
pub(super) const CONCURRENCY: usize = 4;

pub(super) type ReadResult<T = Reply> = Result<T, OperationError>;

/// A handle for reading from partitions. It is cheap to clone.
#[derive(Clone)]
pub(super) struct Reader {
    services: Arc<Services>,
    cluster_view: Arc<ClusterView>,
}

impl Reader {
    pub(super) fn new(services: Arc<Services>, cluster_view: Arc<ClusterView>) -> Reader {
        Reader { services, cluster_view }
    }

    /// Returns the current time in milliseconds since the Unix epoch.
    pub(super) fn now_ms(&self) -> u64 {
        self.services.clock().now().0
    }

    /// Returns the keyspace. Operations on it are not subject to this reader's timeout.
    pub(super) fn keyspace(&self) -> ReadResult<Keyspace<'_>> {
        self.cluster_view.topology().serving.clone().map_err(try_later)?;
        Ok(Keyspace::new(&self.services))
    }

    /// Returns whether all nodes know the operations of `level`.
    pub(super) fn allows(&self, level: FeatureLevel) -> bool {
        self.cluster_view.topology().cluster.as_ref().is_some_and(|cluster| cluster.allows(level))
    }

    /// Reads a key.
    pub(super) async fn read(&self, read: Read) -> ReadResult {
        let key = read.keys()[0].clone();
        self.limited(&key, self.keyspace()?.read(read)).await
    }

    /// Reads a whole partition.
    pub(super) async fn scan(&self, partition: PartitionId, read: Read) -> ReadResult {
        self.with_partition_timeout(partition, self.keyspace()?.read_partition(partition, read))
            .await
    }

    /// Runs `reads` on `key`. Fails if the key's partition has no leader or does not respond in
    /// time.
    pub(super) async fn limited<T>(
        &self,
        key: &[u8],
        reads: impl Future<Output = ReadResult<T>>,
    ) -> ReadResult<T> {
        self.with_partition_timeout(self.keyspace()?.partition_of(key), reads).await
    }

    async fn with_partition_timeout<T>(
        &self,
        partition: PartitionId,
        reads: impl Future<Output = ReadResult<T>>,
    ) -> ReadResult<T> {
        let known = self.cluster_view.partition_leadership(partition);
        if !has_leader(&known, self.services.clock().monotonic_ms()) {
            return Err(try_later(format!("partition {partition} has no leader")));
        }
        let late = |_| Err(try_later(format!("partition {partition} does not respond")));
        timeout(READ_TIMEOUT, reads).await.unwrap_or_else(late)
    }
}

/// Runs reads of several partitions with limited concurrency, and returns the results in order.
pub(super) async fn run_buffered<F: Future>(reads: Vec<F>) -> Vec<F::Output> {
    stream::iter(reads).buffered(CONCURRENCY).collect().await
}

/// A record of the data that is missing from a page because partitions could not be read.
#[derive(Clone, Default)]
pub(super) struct Gaps {
    failed: usize,
    first_reason: Option<String>,
}

impl Gaps {
    /// Returns the value of `result`, or records its error as a gap.
    pub(super) fn note<T>(&mut self, result: ReadResult<T>) -> Option<T> {
        if let Err(error) = &result {
            self.first_reason.get_or_insert_with(|| error.reason());
            self.failed += 1;
        }
        result.ok()
    }

    /// Returns a message that describes the first gap and gives the total count, or nothing if
    /// there are no gaps.
    pub(super) fn sentences(&self) -> Vec<String> {
        let Some(reason) = &self.first_reason else { return Vec::new() };
        match self.failed {
            1 => vec![format!("A part is missing: {reason}.")],
            parts => vec![format!("{parts} parts are missing. The first: {reason}.")],
        }
    }
}

fn try_later(words: String) -> OperationError {
    OperationError::Failed { error: RequestError::TryLater(words), is_write: false }
}
