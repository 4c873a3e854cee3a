//! Fetches rows for a transaction: from this node's replica if that seems up to date, else from the leader.

use std::sync::OnceLock;

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_data::slot::partition_of_key;
use flin_data::transaction::{Abort, Fetch, Rows, Source, TransactionRead};
use flin_storage::ids::PartitionId;

use super::participants::Participants;
use crate::routing::requests::{RequestError, Requests};

/// The replicas that one attempt reads.
pub(super) struct Replicas<'a, R> {
    pub participants: &'a Participants<R>,
    pub partitions: u16,
    /// Why a read ended in [`Abort::Unavailable`].
    pub error: OnceLock<RequestError>,
}

impl<R: Requests> Replicas<'_, R> {
    pub async fn rows(&self, key: &Bytes, fetch: Fetch) -> Result<Rows, Abort> {
        let partition = partition_of_key(key, self.partitions);
        let read = Read::Transaction(TransactionRead::Rows { key: key.clone(), fetch });
        if let Some(index) = self.participants.recent_index(partition)
            && let Some(reply) = self.participants.requests.read_stale_now(partition, &read)
            && let Some(rows) = Rows::from_reply(reply).filter(|rows| rows.applied >= index)
        {
            return Ok(rows);
        }
        Rows::from_reply(self.read_leader(partition, read).await?).ok_or(Abort::Unavailable)
    }

    async fn read_leader(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        match self.participants.requests.read(partition, vec![read]).await {
            Ok(mut replies) => replies.pop().ok_or(Abort::Unavailable),
            Err(error) => {
                let _ = self.error.set(error);
                Err(Abort::Unavailable)
            }
        }
    }
}

impl<R: Requests> Source for Replicas<'_, R> {
    fn fetch(&self, key: &Bytes, fetch: Fetch) -> Result<Rows, Abort> {
        pollster::block_on(self.rows(key, fetch))
    }

    fn read(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        pollster::block_on(self.read_leader(partition, read))
    }
}
