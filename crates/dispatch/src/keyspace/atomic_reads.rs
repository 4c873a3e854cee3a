//! Reads of several partitions that see every transaction whole or not at all, without a log entry.
//!
//! Each partition counts the transactions that have changed it. If all counts are those that were
//! known before a read began, every transaction that it saw had committed by then, and so the other
//! partitions showed it too.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::{Acquire, Release};

use flin_data::operation::{Read, Reply};
use flin_data::slot::PARTITIONS_MAX;
use flin_data::transaction::TransactionRead;
use flin_groups::routing::requests::{Batch, Operations, Requests};
use flin_storage::ids::PartitionId;

use super::{Keyspace, Result, checked, only};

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
    /// Executes one read in each of some partitions. If transactions keep changing these, the reads
    /// become a transaction too.
    pub(crate) async fn read_atomically(&self, reads: Vec<Read>) -> Result<Vec<Reply>> {
        let partitions: Vec<_> = reads.iter().map(|it| self.partition_of(&it.keys()[0])).collect();
        let count = |it: &PartitionId| &self.services.commit_counts.0[usize::from(it.0)];
        let batch = |(partition, read): (&PartitionId, &Read)| {
            let reads = vec![Read::Transaction(TransactionRead::Commits), read.clone()];
            Batch { partition: *partition, operations: Operations::Reads(reads), route: self.route }
        };
        for _ in 0..ATTEMPTS {
            let before: Vec<_> = partitions.iter().map(|it| count(it).load(Acquire)).collect();
            let batches = partitions.iter().zip(&reads).map(batch).collect();
            let results = self.services.router.run_all(batches).await;
            let mut after = Vec::new();
            let mut replies = Vec::new();
            for (partition, result) in partitions.iter().zip(results) {
                let found = checked(result, 2, false)?;
                let commits = found[0].to_integer()?;
                count(partition).store(commits, Release);
                after.push(commits);
                replies.push(only(found)?);
            }
            if after == before {
                return Ok(replies);
            }
        }
        let replies = self.run(Operations::Reads(reads)).await?;
        replies.into_iter().map(|reply| Ok(reply.accepted()?)).collect()
    }
}
