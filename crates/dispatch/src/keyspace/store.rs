//! Implements the store for queues and topics on top of the keyspace. Each step of a queue or topic
//! operation runs as a separate request.

use bytes::Bytes;
use flin_commands::shards::Store;
use flin_commands::shards::queues::Queues;
use flin_commands::shards::topics::Topics;
use flin_data::operation::{QueueRead, QueueSettings, Read, Refusal, Reply, Write};
use flin_groups::routing::requests::{Operations, Requests};
use flin_storage::ids::{FeatureLevel, Timestamp};
use tokio::time::timeout;

use super::take::LAST_GRACE;
use super::{Keyspace, OperationError, Result, combine_write_results};

impl Keyspace<'_> {
    /// Returns the queues in this keyspace.
    pub fn queues(self) -> Queues<Self> {
        Queues { store: self, chosen: None }
    }

    /// Returns the topics in this keyspace.
    pub fn topics(self) -> Topics<Self> {
        Topics { store: self, chosen: None }
    }

    /// Reads the shard count of `queue` from its settings and caches it.
    async fn count_shards(&self, queue: &Bytes) -> Result<u32> {
        let read = Read::Queue { key: queue.clone(), read: QueueRead::Settings };
        let shards = Keyspace::read(self, read).await?.parse::<QueueSettings>()?.shards();
        self.services.shard_counts.note(queue, shards);
        Ok(shards)
    }
}

impl Store for Keyspace<'_> {
    type Error = OperationError;

    fn as_rejection(error: &OperationError) -> Option<Refusal> {
        if let OperationError::Refused(refusal) = error { Some(*refusal) } else { None }
    }

    fn error_after_steps(error: OperationError, has_changed: bool) -> OperationError {
        if has_changed { error.into_unknown_outcome() } else { error }
    }

    fn collect_step_results<T>(results: Vec<Result<T>>) -> Result<Vec<T>> {
        combine_write_results(results)
    }

    fn now(&self) -> Timestamp {
        self.services.clock.now()
    }

    fn feature_level(&self) -> FeatureLevel {
        self.services.router.topology().entry_feature_level()
    }

    async fn write(&self, write: Write) -> Result<Reply> {
        Keyspace::write(self, write).await
    }

    async fn write_if(
        &self,
        conditions: Vec<(Read, Reply)>,
        writes: Vec<Write>,
    ) -> Result<Option<Vec<Reply>>> {
        Keyspace::write_if(self, conditions, writes).await
    }

    async fn read(&self, read: Read) -> Result<Reply> {
        Keyspace::read(self, read).await
    }

    async fn read_all(&self, reads: Vec<Read>) -> Result<Vec<Reply>> {
        self.run(Operations::Reads(reads)).await
    }

    async fn queue_shards(&self, queue: &Bytes) -> Result<u32> {
        if let Some(shards) = self.services.shard_counts.shards(queue) {
            return Ok(shards);
        }

        let Some(cached) = self.services.shard_counts.stale(queue) else {
            return self.count_shards(queue).await;
        };

        match timeout(LAST_GRACE, self.count_shards(queue)).await {
            Ok(Ok(shards)) => Ok(shards),
            Ok(Err(refused @ OperationError::Refused(_))) => Err(refused),
            // The first shard stores the count. If it is unavailable, keep using the cached count
            // so that the other shards are not blocked.
            Ok(Err(OperationError::Failed { .. })) | Err(_) => {
                self.services.shard_counts.note(queue, cached);
                Ok(cached)
            }
        }
    }

    fn forget_shards(&self, queue: &Bytes) {
        self.services.shard_counts.forget(queue);
    }
}
