//! Fetches rows for a transaction from this node's replica if it appears to be up to date, and from
//! the leader otherwise.

use std::sync::OnceLock;

use bytes::Bytes;
use flin_data::operation::{Read, Refusal, Reply};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Fetch, Rows, Source, TransactionRead};
use flin_storage::ids::PartitionId;
use futures::FutureExt as _;

use super::participants::Participants;
use crate::routing::requests::{Operations, RequestError, Requests, Route};

/// The replicas that one attempt reads.
pub(super) struct Replicas<'a, R> {
    pub participants: &'a Participants<R>,
    pub partitioner: Partitioner,
    /// Whether the transaction's body may block its thread.
    pub may_block: bool,
    /// The error that made a read fail with [`Abort::Unavailable`].
    pub error: OnceLock<RequestError>,
}

impl<R: Requests> Replicas<'_, R> {
    pub async fn rows(&self, key: &Bytes, fetch: Fetch) -> Result<Rows, Abort> {
        let partition = self.partitioner.partition_of(key);
        Ok(self.leading_rows(partition, &[(key.clone(), fetch)]).await?.remove(0))
    }

    /// Performs as many leading `fetches` in `partition` as fit in one request, and at least one.
    pub async fn leading_rows(
        &self,
        partition: PartitionId,
        fetches: &[(Bytes, Fetch)],
    ) -> Result<Vec<Rows>, Abort> {
        let read = |(key, fetch)| Read::Transaction(TransactionRead::Rows { key, fetch });
        let reads: Vec<_> = fetches.iter().cloned().map(read).collect();
        let parse = |replies: Vec<Reply>| -> Vec<_> {
            replies.into_iter().map_while(Rows::from_reply).collect()
        };

        if let Some(index) = self.participants.recent_index(partition) {
            let reads = Operations::Reads(reads.clone());
            let replies = self.participants.requests.run(partition, reads, Route::NEAREST).await;
            let rows = parse(replies.unwrap_or_default());
            if rows.first().is_some_and(|rows| rows.applied >= index) {
                return Ok(rows);
            }
        }

        let replies = self.read_all(partition, reads).await?;
        if let [
            Reply::Refused(why @ (Refusal::Standby | Refusal::Demoted | Refusal::Restoring)),
            ..,
        ] = replies[..]
        {
            return Err(Abort::Closed(why));
        }

        let rows = parse(replies);
        if rows.is_empty() { Err(Abort::Unavailable) } else { Ok(rows) }
    }

    fn wait_for<T>(&self, read: impl Future<Output = Result<T, Abort>>) -> Result<T, Abort> {
        match self.may_block {
            true => pollster::block_on(read),
            false => read.now_or_never().unwrap_or(Err(Abort::Unavailable)),
        }
    }

    async fn read_leader(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        self.read_all(partition, vec![read]).await?.pop().ok_or(Abort::Unavailable)
    }

    /// Executes `reads` on the leader, and records the error if they fail.
    async fn read_all(
        &self,
        partition: PartitionId,
        reads: Vec<Read>,
    ) -> Result<Vec<Reply>, Abort> {
        self.participants.requests.read(partition, reads).await.map_err(|error| {
            let _ = self.error.set(error);
            Abort::Unavailable
        })
    }
}

impl<R: Requests> Source for Replicas<'_, R> {
    fn fetch(&self, key: &Bytes, fetch: Fetch) -> Result<Rows, Abort> {
        self.wait_for(self.rows(key, fetch))
    }

    fn fetch_records(&self, partition: PartitionId, keys: &[Bytes]) -> Result<Vec<Rows>, Abort> {
        let read = |key: &Bytes| {
            Read::Transaction(TransactionRead::Rows { key: key.clone(), fetch: Fetch::Record })
        };
        let replies = self.wait_for(self.read_all(partition, keys.iter().map(read).collect()))?;
        Ok(replies.into_iter().map_while(Rows::from_reply).collect())
    }

    fn read(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        self.wait_for(self.read_leader(partition, read))
    }
}
