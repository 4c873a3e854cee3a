//! Reads of several partitions that see every transaction whole or not at all, without a log entry.
//!
//! Each partition counts the transactions that have changed it. If all counts are those that were known before a read began,
//! every transaction that it saw had committed by then, and so the other partitions showed it too.

use std::sync::atomic::{AtomicI64, Ordering};

use flin_data::operation::{Read, Reply};
use flin_data::slot::PARTITIONS_MAX;
use flin_data::transaction::TransactionRead;
use flin_groups::routing::requests::{Batch, Operations, Requests};
use flin_storage::ids::PartitionId;

use super::{Keyspace, OperationError, checked, only};

/// How often reads are tried before a transaction has to do them.
const ATTEMPTS: usize = 3;

/// The counts that this node has seen.
pub struct CommitCounts(Vec<AtomicI64>);

impl Default for CommitCounts {
    fn default() -> Self {
        CommitCounts((0..PARTITIONS_MAX).map(|_| AtomicI64::new(0)).collect())
    }
}

impl Keyspace<'_> {
    /// The replies to one read in each of some partitions; `None` if transactions kept changing these.
    pub(crate) async fn read_atomically(
        &self,
        reads: &[Read],
    ) -> Result<Option<Vec<Reply>>, OperationError> {
        let reads =
            Vec::from_iter(reads.iter().map(|read| (self.partition_of(&read.keys()[0]), read)));
        let count =
            |partition: &PartitionId| &self.services.commit_counts.0[usize::from(partition.0)];
        let batch = |(partition, read): &(PartitionId, &Read)| {
            let reads = vec![Read::Transaction(TransactionRead::Commits), (*read).clone()];
            Batch { partition: *partition, operations: Operations::Reads(reads), route: self.route }
        };
        for _ in 0..ATTEMPTS {
            let before: Vec<i64> = reads
                .iter()
                .map(|(partition, _)| count(partition).load(Ordering::Acquire))
                .collect();
            let results = self.services.router.run_all(reads.iter().map(batch).collect()).await;
            let (mut after, mut replies) = (Vec::new(), Vec::new());
            for ((partition, _), result) in reads.iter().zip(results) {
                let found = checked(result, 2, false)?;
                let commits = found[0].to_integer()?;
                count(partition).store(commits, Ordering::Release);
                after.push(commits);
                replies.push(only(found)?);
            }
            if after == before {
                return Ok(Some(replies));
            }
        }
        Ok(None)
    }
}
