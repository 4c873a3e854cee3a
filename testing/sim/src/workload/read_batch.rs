//! Runs a read of any data type in a leader's executor, which is where a script's reads run.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Transaction};
use flin_groups::routing::requests::{RequestError, Requests};
use flin_groups::routing::router::{Attempt, Router};
use flin_groups::{RequestBatch, SharedBatch};
use flin_storage::ids::PartitionId;

use crate::outgoing::ONE_THREAD;

/// A request batch that consists of one read.
struct ReadBatch {
    partitioner: Partitioner,
    partition: PartitionId,
    read: Read,
    /// The reply from the most recent execution. It is only valid once the batch is done.
    reply: Option<Reply>,
}

/// Runs `read` in the local leader's executor. Returns `None` if the read has to take another path.
pub(super) async fn read_in_executor(
    router: &Router,
    partition: PartitionId,
    read: &Read,
) -> Option<Reply> {
    let topology = router.topology();
    if topology.serving.is_err() || !topology.leads(partition) || !read.accesses_only_named_keys() {
        return None;
    }

    let partitioner = topology.partitioner.clone();
    let batch = ReadBatch { partitioner, partition, read: read.clone(), reply: None };
    let batch = Arc::new(Mutex::new(batch));
    let shared: SharedBatch = batch.clone();
    let attempt = router.execute_batch(&shared).await;

    let is_done = matches!(attempt, Attempt::Done(Ok(progress)) if progress.done == 1);
    let reply = batch.lock().expect(ONE_THREAD).reply.take();
    reply.filter(|_| is_done)
}

impl RequestBatch for ReadBatch {
    fn count(&self) -> usize {
        1
    }

    fn partitioner(&self) -> Partitioner {
        self.partitioner.clone()
    }

    fn partition(&self, _: usize) -> PartitionId {
        self.partition
    }

    fn each_key(&self, _: usize, visit: &mut dyn FnMut(PartitionId, &Bytes)) {
        self.read.keys().iter().for_each(|key| visit(self.partition, key));
    }

    fn run(&mut self, _: usize, transaction: &mut Transaction<'_>) -> Result<usize, Abort> {
        Ok(self.reply.insert(transaction.read(self.read.clone())?).value_bytes())
    }

    fn refuse(&mut self, _: usize, _: RequestError) {
        self.reply = None;
    }
}
