//! Reads several partitions atomically without writing a log entry. Such a read sees each
//! transaction either completely or not at all.
//!
//! Each partition counts the transactions that have changed it, and returns that count with the
//! read. If no count differs from the one that this node knew before the read began, then every
//! transaction that the read saw had committed before the read began. The read therefore saw that
//! transaction in all other partitions too.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::{Acquire, Release};

use flin_data::operation::{Read, Reply};
use flin_data::slot::PARTITIONS_MAX;
use flin_data::transaction::TransactionRead;
use flin_groups::routing::requests::{Batch, Operations, Requests};
use flin_storage::ids::PartitionId;

use super::{Keyspace, Result, checked, single_reply};

/// The number of attempts before the reads fall back to a transaction.
const ATTEMPTS: usize = 3;

/// The latest commit count that this node has seen for each partition.
pub struct CommitCounts(Vec<AtomicI64>);

impl Default for CommitCounts {
    fn default() -> Self {
        CommitCounts((0..PARTITIONS_MAX).map(|_| AtomicI64::new(0)).collect())
    }
}

impl Keyspace<'_> {
    /// Executes `reads` atomically, each on a different partition. If transactions keep changing
    /// these partitions, the reads fall back to running as a transaction themselves.
    pub(crate) async fn read_atomically(&self, reads: Vec<Read>) -> Result<Vec<Reply>> {
        let partitions: Vec<_> =
            reads.iter().map(|read| self.partition_of(&read.keys()[0])).collect();
        let count =
            |partition: &PartitionId| &self.services.commit_counts.0[usize::from(partition.0)];
        let batch = |(partition, read): (&PartitionId, &Read)| {
            let reads = vec![Read::Transaction(TransactionRead::Commits), read.clone()];
            Batch { partition: *partition, operations: Operations::Reads(reads), route: self.route }
        };

        for _ in 0..ATTEMPTS {
            let before: Vec<_> =
                partitions.iter().map(|partition| count(partition).load(Acquire)).collect();
            let batches = partitions.iter().zip(&reads).map(batch).collect();
            let results = self.services.router.run_all(batches).await;

            let mut after = Vec::new();
            let mut replies = Vec::new();
            for (partition, result) in partitions.iter().zip(results) {
                let found = checked(result, 2, false)?;
                let commits = found[0].to_integer()?;
                count(partition).store(commits, Release);
                after.push(commits);
                replies.push(single_reply(found)?);
            }

            if after == before {
                return Ok(replies);
            }
        }

        let replies = self.run(Operations::Reads(reads)).await?;
        replies.into_iter().map(|reply| Ok(reply.accepted()?)).collect()
    }
}
