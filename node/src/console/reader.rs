//! Reads for people, who would rather see a gap than wait for a partition without a leader.

use std::sync::Arc;
use std::time::Duration;

use flin_data::operation::{Read, Reply};
use flin_dispatch::Services;
use flin_dispatch::keyspace::{Keyspace, OperationError};
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::requests::RequestError;
use flin_storage::ids::PartitionId;
use futures::{StreamExt as _, stream};
use tokio::time::timeout;

use crate::cluster::has_leader;

/// How long a partition with a leader may take. An election takes less.
const READ_TIME: Duration = Duration::from_secs(3);
/// How many partitions one call asks at a time.
const CONCURRENCY: usize = 4;

pub(super) type ReadResult<T = Reply> = Result<T, OperationError>;

/// The way to the partitions. Cheap to clone.
#[derive(Clone)]
pub(super) struct Reader {
    services: Arc<Services>,
    cluster_view: Arc<ClusterView>,
}

impl Reader {
    pub(super) fn new(services: Arc<Services>, cluster_view: Arc<ClusterView>) -> Reader {
        Reader { services, cluster_view }
    }

    /// Milliseconds since the Unix epoch.
    pub(super) fn now_ms(&self) -> u64 {
        self.services.clock().now().0
    }

    /// The keyspace, without the time limit of this reader.
    pub(super) fn keyspace(&self) -> ReadResult<Keyspace<'_>> {
        self.cluster_view.topology().serving.clone().map_err(try_later)?;
        Ok(Keyspace::new(&self.services))
    }

    /// Reads a key.
    pub(super) async fn read(&self, read: Read) -> ReadResult {
        let key = read.keys()[0].clone();
        self.limited(&key, self.keyspace()?.read(read)).await
    }

    /// Reads a whole partition.
    pub(super) async fn scan(&self, partition: PartitionId, read: Read) -> ReadResult {
        self.limited_to(partition, self.keyspace()?.read_partition(partition, read)).await
    }

    /// Runs reads of `key`, unless its partition has no leader or takes long.
    pub(super) async fn limited<T>(
        &self,
        key: &[u8],
        reads: impl Future<Output = ReadResult<T>>,
    ) -> ReadResult<T> {
        self.limited_to(self.keyspace()?.partition_of(key), reads).await
    }

    async fn limited_to<T>(
        &self,
        partition: PartitionId,
        reads: impl Future<Output = ReadResult<T>>,
    ) -> ReadResult<T> {
        let known = self.cluster_view.partition_leadership(partition);
        if !has_leader(&known, self.services.clock().monotonic_ms()) {
            return Err(try_later(format!("partition {partition} has no leader")));
        }
        let late = |_| Err(try_later(format!("partition {partition} does not respond")));
        timeout(READ_TIME, reads).await.unwrap_or_else(late)
    }
}

/// Runs reads of several partitions, a few at a time, and returns their results in order.
pub(super) async fn few_at_a_time<F: Future>(reads: Vec<F>) -> Vec<F::Output> {
    stream::iter(reads).buffered(CONCURRENCY).collect().await
}

/// What a page lacks, because partitions could not be read.
#[derive(Clone, Default)]
pub(super) struct Gaps {
    failed: usize,
    first_reason: Option<String>,
}

impl Gaps {
    /// The value of `result`; an error becomes a gap.
    pub(super) fn note<T>(&mut self, result: ReadResult<T>) -> Option<T> {
        if let Err(error) = &result {
            self.first_reason.get_or_insert_with(|| error.reason());
            self.failed += 1;
        }
        result.ok()
    }

    /// No sentence, or one that names the first gap and counts the others.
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
