//! The interface through which multi-shard commands read and write keys.

use bytes::Bytes;
use flin_data::UnexpectedReply;
use flin_data::operation::{QueueRead, QueueSettings, Read, Refusal, Reply, Write, check_level};
use flin_storage::ids::{FeatureLevel, Timestamp};

/// Executes operations on keys. A rejected operation returns an error.
#[expect(async_fn_in_trait, reason = "only some of its futures are sent to other threads")]
pub trait Store {
    /// The error that a failed operation returns.
    type Error: From<Refusal> + From<UnexpectedReply>;

    /// Returns the rejection that `error` represents, if any.
    fn as_rejection(error: &Self::Error) -> Option<Refusal>;

    /// Returns the error for a command in which one step failed with `error`. If `has_changed` is
    /// set, an earlier step has changed data, so the returned error must not claim that the command
    /// had no effect.
    fn error_after_steps(error: Self::Error, has_changed: bool) -> Self::Error;

    /// Combines the results of the writes that make up one command. Returns all their values, or
    /// the error for the command as a whole.
    fn collect_step_results<T>(results: Vec<Result<T, Self::Error>>)
    -> Result<Vec<T>, Self::Error>;

    /// Returns the wall-clock time.
    fn now(&self) -> Timestamp;

    /// Returns the cluster's feature level, as far as this node knows it. A node that runs an older
    /// version cannot decode an operation of a higher level.
    fn feature_level(&self) -> FeatureLevel;

    /// Rejects an operation that requires a feature level that the cluster has not reached.
    fn check_level(&self, required: FeatureLevel) -> Result<(), Refusal> {
        // Looking up the cluster's level is not free, and most operations need no such lookup.
        if required <= FeatureLevel::OLDEST_SERVED {
            return Ok(());
        }
        check_level(self.feature_level(), required)
    }

    /// Executes a write.
    async fn write(&self, write: Write) -> Result<Reply, Self::Error>;

    /// Executes `writes` as one transaction if every read in `conditions` returns its expected
    /// reply. Returns `None` otherwise. Individual replies may be rejections.
    async fn write_if(
        &self,
        conditions: Vec<(Read, Reply)>,
        writes: Vec<Write>,
    ) -> Result<Option<Vec<Reply>>, Self::Error>;

    /// Executes a read.
    async fn read(&self, read: Read) -> Result<Reply, Self::Error>;

    /// Executes several reads of one key. Individual replies may be rejections.
    async fn read_all(&self, reads: Vec<Read>) -> Result<Vec<Reply>, Self::Error>;

    /// Executes a read like [`Store::read`], but later changes to the key do not conflict with the
    /// transaction.
    async fn read_committed(&self, read: Read) -> Result<Reply, Self::Error> {
        self.read(read).await
    }

    /// Returns the number of shards in a queue. The value may be cached.
    async fn queue_shards(&self, queue: &Bytes) -> Result<u32, Self::Error> {
        let read = Read::Queue { key: queue.clone(), read: QueueRead::Settings };
        Ok(self.read_committed(read).await?.parse::<QueueSettings>()?.shards())
    }

    /// Removes the queue's shard count from the cache.
    fn forget_shards(&self, _queue: &Bytes) {}
}
