//! A read of any data type as a job, which takes the ways of the reads of a Redis client.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_data::transaction::{Abort, Transaction};
use flin_groups::routing::requests::{RequestError, Requests};
use flin_groups::routing::router::{Attempt, Router};
use flin_groups::{Job, SharedJob};
use flin_storage::ids::PartitionId;

use crate::outgoing::ONE_THREAD;

/// A job of one read. Its methods return `None` if the read has to take another way.
pub(super) struct ReadJob {
    partition: PartitionId,
    read: Read,
    /// The reply of the last run, which counts only once the job is done.
    reply: Option<Reply>,
}

impl ReadJob {
    /// `None` if `read` names no key.
    pub fn new(partition: PartitionId, read: &Read) -> Option<Self> {
        let has_keys = read.names_its_keys() && !read.keys().is_empty();
        has_keys.then(|| ReadJob { partition, read: read.clone(), reply: None })
    }

    /// Reads on the node of `router`, as its leader or as its follower. On a leader a read
    /// `as_script` goes straight to the executor.
    pub async fn read(mut self, router: &Router, as_script: bool) -> Option<Reply> {
        let (topology, partitions) = (router.topology(), partitions_if_serving(router)?);
        let leader = topology.leader_of(self.partition)?;
        if leader != topology.node {
            let done = router.read_as_follower(leader, &mut self, 1, partitions).await;
            return self.reply.filter(|_| done == 1);
        }

        if !as_script {
            let attempt = router.read_as_leader(&mut self, 1, partitions).await;
            match attempt {
                Attempt::Done(Ok(0)) => {}
                Attempt::Done(Ok(_)) => return self.reply,
                Attempt::Done(Err(_)) | Attempt::Retry(_) => return None,
            }
        }
        self.execute(router, partitions).await
    }

    /// Reads from a follower on the node of `router`, if that is recent enough.
    pub async fn read_stale(mut self, router: &Router) -> Option<Reply> {
        let done = router.read_stale(&mut self, 1, partitions_if_serving(router)?).await;
        self.reply.filter(|_| done == 1)
    }

    async fn execute(self, router: &Router, partitions: u16) -> Option<Reply> {
        let job = Arc::new(Mutex::new(self));
        let shared: SharedJob = job.clone();
        let attempt = router.execute_job(&shared, partitions).await;

        let is_done = matches!(attempt, Attempt::Done(Ok(progress)) if progress.done == 1);
        let reply = job.lock().expect(ONE_THREAD).reply.take();
        reply.filter(|_| is_done)
    }
}

impl Job for ReadJob {
    fn count(&self) -> usize {
        1
    }

    fn partition(&self, _: usize) -> PartitionId {
        self.partition
    }

    fn each_key(&self, _: usize, visit: &mut dyn FnMut(&Bytes)) {
        self.read.keys().iter().for_each(visit);
    }

    fn run(&mut self, _: usize, transaction: &mut Transaction<'_>) -> Result<usize, Abort> {
        Ok(self.reply.insert(transaction.read(self.read.clone())?).value_bytes())
    }

    fn refuse(&mut self, _: usize, _: RequestError) {
        self.reply = None;
    }
}

/// The number of partitions, if the node serves clients.
fn partitions_if_serving(router: &Router) -> Option<u16> {
    let topology = router.topology();
    topology.cluster.as_ref().filter(|_| topology.serving.is_ok()).map(|it| it.partitions)
}
