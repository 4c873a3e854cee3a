//! Wraps one partition's read operations in a single-request batch, so that they take the same path
//! as any other read.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{DatabaseRead, RUN_REPLY_BYTES, Read, Refusal, Reply};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Transaction};
use flin_storage::ids::PartitionId;

use crate::batch::{BatchProgress, RequestBatch};
use crate::read::batches::{ReadAccess, Thread};
use crate::read::confirmation::LeadershipProof;
use crate::read::local::KEYS_MAX;
use crate::read::partitions::Partitions;
use crate::routing::requests::{BatchResult, RequestError};

/// Point-in-time reads of a few keys, of a page of key names, or of the partition's record.
pub(crate) struct ReadOperations<'a> {
    partition: PartitionId,
    reads: &'a [Read],
    /// The result of the last run.
    result: Option<BatchResult>,
}

impl<'a> ReadOperations<'a> {
    /// Returns `None` if the reads need an executor, or would occupy a connection's thread for too
    /// long.
    pub(crate) fn new(partition: PartitionId, reads: &'a [Read]) -> Option<Self> {
        let is_short = |read: &Read| {
            read.accesses_only_named_keys()
                || matches!(
                    read,
                    Read::Await { ms: 0, .. }
                        | Read::Transaction(_)
                        | Read::Changes(_)
                        | Read::Count
                        | Read::ScanByHash { .. }
                        | Read::Database(DatabaseRead::Count(_) | DatabaseRead::Scan { .. })
                )
        };
        let keys: usize = reads.iter().map(|read| read.keys().len()).sum();
        let batch = ReadOperations { partition, reads, result: None };
        (keys <= KEYS_MAX && reads.iter().all(is_short)).then_some(batch)
    }

    /// Returns the replies if `progress` shows that the last run was valid.
    pub(crate) fn into_result(self, progress: BatchProgress) -> Option<BatchResult> {
        self.result.filter(|_| progress.done == 1)
    }
}

impl RequestBatch for ReadOperations<'_> {
    fn count(&self) -> usize {
        1
    }

    /// Returns a placeholder. No key is hashed, because each read is given its partition
    /// explicitly.
    fn partitioner(&self) -> Partitioner {
        Partitioner::new(1)
    }

    fn partition(&self, _: usize) -> PartitionId {
        self.partition
    }

    fn each_key(&self, _: usize, visit: &mut dyn FnMut(PartitionId, &Bytes)) {
        self.reads.iter().flat_map(Read::keys).for_each(|key| visit(self.partition, key));
    }

    fn run(&mut self, _: usize, transaction: &mut Transaction<'_>) -> Result<usize, Abort> {
        let mut replies = Vec::with_capacity(self.reads.len());
        let mut bytes = 0;
        for read in self.reads {
            let reply = match bytes > RUN_REPLY_BYTES {
                true => Refusal::ReplyTooLarge.into(),
                false => transaction.read_committed(self.partition, read.clone())?,
            };
            bytes += reply.value_bytes();
            replies.push(reply);
        }

        self.result = Some(Ok(replies));
        Ok(bytes)
    }

    fn refuse(&mut self, _: usize, error: RequestError) {
        self.result = Some(Err(error));
    }
}

impl Partitions {
    /// Answers `reads` if this node leads their group and can confirm that without the Raft thread.
    pub(crate) async fn read_if_confirmed(
        &self,
        partition: PartitionId,
        reads: &[Read],
        proof: Option<LeadershipProof>,
    ) -> Option<BatchResult> {
        let batch = ReadOperations::new(partition, reads)?;
        let access = self.leader_access(partition, proof).await?;

        let counted = match reads {
            [Read::Count] => Some(Database::DEFAULT),
            [Read::Database(DatabaseRead::Count(database))] => Some(*database),
            _ => None,
        };
        if let Some(database) = counted
            && let Some(count) = self.known_key_count(partition, database, &access)
        {
            return Some(Ok(vec![Reply::from_count(count)]));
        }
        self.read_on_loop(batch, &access)
    }

    /// Answers `reads` if this node holds their group's lease.
    pub(crate) fn read_under_lease(
        &self,
        partition: PartitionId,
        reads: &[Read],
    ) -> Option<BatchResult> {
        self.read_on_loop(ReadOperations::new(partition, reads)?, &ReadAccess::Lease)
    }

    /// Blocks only on a disk that is quick.
    fn read_on_loop(
        &self,
        mut batch: ReadOperations<'_>,
        access: &ReadAccess,
    ) -> Option<BatchResult> {
        let progress = self.read_on(Thread::EventLoop, &mut batch, 1, access).progress();
        batch.into_result(progress)
    }
}
