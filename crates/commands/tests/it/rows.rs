//! An in-memory database.

use bytes::Bytes;
use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply};
use flin_data::partitioner::Partitioner;
use flin_data::read::{ReadOutcome, read_partition};
use flin_data::transaction::{Abort, Fetch, Rows, Source, TransactionRead};
use flin_storage::engine::{self, Reader, Visit};
use flin_storage::ids::{PartitionId, Timestamp};

pub const PARTITIONS: u16 = 4;
/// The fixed time at which every script runs: 1,700,000,000 seconds after the Unix epoch.
pub const NOW: Timestamp = Timestamp(1_700_000_000_000);

/// A set of empty partitions. A script's writes stay in its transaction.
pub struct Empty;

impl Reader for Empty {
    fn get(&self, _: &[u8]) -> engine::Result<Option<Bytes>> {
        Ok(None)
    }

    fn scan(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> engine::Result<()> {
        Ok(())
    }

    fn scan_back(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> engine::Result<()> {
        Ok(())
    }
}

impl Source for Empty {
    fn fetch(&self, key: &Bytes, fetch: Fetch) -> Result<Rows, Abort> {
        let read = Read::Transaction(TransactionRead::Rows { key: key.clone(), fetch });
        let reply = self.read(Partitioner::new(PARTITIONS).partition_of(key), read)?;
        Rows::from_reply(reply).ok_or(Abort::Unavailable)
    }

    fn read(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort> {
        let mut state = PartitionState::initial();
        state.separate();
        match read_partition(self, partition, &state, NOW, &read) {
            Ok(ReadOutcome::Reply(reply)) => Ok(reply),
            _ => Err(Abort::Unavailable),
        }
    }
}
