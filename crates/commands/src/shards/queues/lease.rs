//! Leases messages from the shards of a queue.

use bytes::Bytes;
use flin_data::operation::{
    QueueLengths, QueueMessage, QueueRead, QueueWrite, Read, Reply, queue_shard_key,
};

use super::{Queues, pick_shard};
use crate::shards::Store;

impl<S: Store> Queues<S> {
    /// Leases messages from the first shard that has any. The starting shard varies from call to
    /// call so that no shard is starved.
    pub(super) async fn lease(&self, queue: &Bytes, lease: QueueWrite) -> Result<Reply, S::Error> {
        let shards = self.store.queue_shards(queue).await?;
        let first = pick_shard(shards);

        for shard in (first..shards).chain(0..first) {
            // Skip empty shards with a read, which is cheaper than a write.
            let read_lengths =
                Read::Queue { key: queue_shard_key(queue, shard), read: QueueRead::Lengths };
            if shards > 1
                && self.store.read_committed(read_lengths).await?.parse::<QueueLengths>()?.ready
                    == 0
            {
                continue;
            }

            let taken = self.lease_from(queue, shard, &lease).await?;
            if !taken.is_empty() {
                return Ok(Reply::Array(taken));
            }
        }
        Ok(Reply::Array(Vec::new()))
    }

    /// Executes a `lease` on one shard, and returns the messages with receipts that name the shard.
    pub async fn lease_from(
        &self,
        queue: &Bytes,
        shard: u32,
        lease: &QueueWrite,
    ) -> Result<Vec<Reply>, S::Error> {
        let mut taken = self.write_shard(queue, shard, lease.clone()).await?.into_array()?;

        // Receipts from the first shard have no suffix.
        if shard > 0 {
            for receipt in taken.iter_mut().filter_map(QueueMessage::note_mut) {
                *receipt = [&receipt[..], format!("-{shard}").as_bytes()].concat().into();
            }
        }
        Ok(taken)
    }
}
