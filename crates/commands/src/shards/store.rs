//! What the steps over shards need of the keys.

use bytes::Bytes;
use flin_data::UnexpectedReply;
use flin_data::operation::{QueueRead, QueueSettings, Read, Refusal, Reply, Write};
use flin_storage::ids::Timestamp;

/// Executes operations on keys. One that is refused ends in an error.
#[expect(async_fn_in_trait, reason = "only some of its futures are sent to other threads")]
pub trait Store {
    /// Why an operation has no reply.
    type Error: From<Refusal> + From<UnexpectedReply>;

    /// The refusal that `error` stands for, if it is one.
    fn refusal_in(error: &Self::Error) -> Option<Refusal>;

    /// The error of a command whose step has failed with `error`. If an earlier step `has_changed`
    /// something, it must not say that nothing was done.
    fn step_failed(error: Self::Error, has_changed: bool) -> Self::Error;

    /// The results of writes that are steps of one command, or the error of that command.
    fn all_done<T>(results: Vec<Result<T, Self::Error>>) -> Result<Vec<T>, Self::Error>;

    /// The wall clock.
    fn now(&self) -> Timestamp;

    /// Executes a write.
    async fn write(&self, write: Write) -> Result<Reply, Self::Error>;

    /// Executes `writes` as one transaction, if the reads of the `conditions` have the expected
    /// replies; else `None`. The replies may be refusals.
    async fn write_if(
        &self,
        conditions: Vec<(Read, Reply)>,
        writes: Vec<Write>,
    ) -> Result<Option<Vec<Reply>>, Self::Error>;

    /// Executes a read.
    async fn read(&self, read: Read) -> Result<Reply, Self::Error>;

    /// Executes several reads of one key. The replies may be refusals.
    async fn read_all(&self, reads: Vec<Read>) -> Result<Vec<Reply>, Self::Error>;

    /// As [`Store::read`], but a transaction does not conflict with later changes of the key.
    async fn read_committed(&self, read: Read) -> Result<Reply, Self::Error> {
        self.read(read).await
    }

    /// The number of shards of a queue, which may be from a cache.
    async fn queue_shards(&self, queue: &Bytes) -> Result<u32, Self::Error> {
        let read = Read::Queue { key: queue.clone(), read: QueueRead::Settings };
        Ok(self.read_committed(read).await?.parse::<QueueSettings>()?.shards())
    }

    /// Removes that number from the cache.
    fn forget_shards(&self, _queue: &Bytes) {}
}
