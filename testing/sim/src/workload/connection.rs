//! How clients reach the cluster.
//!
//! As for a Redis client, a task on the node that it is connected to handles the request, and ends with that node.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_data::transaction::{Abort, Transaction};
use flin_groups::Job;
use flin_groups::routing::requests::{Batch, Operations, RequestError, Requests, Route};
use flin_groups::routing::router::Router;
use flin_storage::ids::PartitionId;
use tokio::sync::oneshot;

use crate::endpoints::Endpoint;
use crate::ids::MachineId;
use crate::outgoing::ONE_THREAD;
use crate::prng::Prng;
use crate::runtime::{Owner, Spawner, Time};

/// How long a client waits for a response.
pub(super) const TIMEOUT_US: u64 = 4_000_000;
/// The longest latency between a client and a node, in each direction.
const LATENCY_US: u64 = 2_000;

/// A request to a partition.
pub(crate) enum Request {
    Write(Write),
    Read(Read),
}

impl Request {
    /// Sends the request through the router of a node, to the leader of the partition or, if `locally`, only to the node
    /// itself. A read `as_script` is first offered to the executor of that node.
    async fn send(
        self,
        router: &Router,
        partition: PartitionId,
        locally: bool,
        as_script: bool,
    ) -> Result<Vec<Reply>, RequestError> {
        if let Request::Read(read) = &self
            && as_script
            && read.names_its_keys()
        {
            let job = Arc::new(ReadJob { read: read.clone(), reply: Mutex::new(Reply::Nil) });
            if router.run_jobs(partition, &[job.clone() as _]).await.committed == 1 {
                return Ok(vec![job.reply.lock().expect(ONE_THREAD).clone()]);
            }
        }
        let operations = match self {
            Request::Write(write) => Operations::Writes(vec![write]),
            Request::Read(read) => Operations::Reads(vec![read]),
        };
        let route = if locally { Route::LOCAL } else { Route::LEADER };
        // As a pipeline does it.
        router.run_all(vec![Batch { partition, operations, route }]).await.remove(0)
    }
}

/// A read of any data type as a transaction in an executor.
struct ReadJob {
    read: Read,
    reply: Mutex<Reply>,
}

impl Job for ReadJob {
    fn keys(&self) -> &[Bytes] {
        self.read.keys()
    }

    fn run(&self, transaction: &mut Transaction<'_>) -> Result<(), Abort> {
        *self.reply.lock().expect(ONE_THREAD) = transaction.read(self.read.clone())?;
        Ok(())
    }
}

/// A connection between a client and a node.
pub(super) struct Connection<'a> {
    pub time: &'a Time,
    pub spawner: &'a Spawner,
    pub machine_id: MachineId,
    pub endpoint: Endpoint,
}

impl Connection<'_> {
    /// Sends a request and waits for its result; `None` if it timed out or the node stopped.
    pub async fn request(
        self,
        prng: &mut Prng,
        partition: PartitionId,
        request: Request,
    ) -> Option<Result<Vec<Reply>, RequestError>> {
        self.time.sleep(1 + prng.below(LATENCY_US)).await;
        let (reply, result) = oneshot::channel();
        let (locally, as_script, endpoint) = (prng.percent(20), prng.percent(50), self.endpoint);
        self.spawner.spawn(Owner::Process(self.machine_id), async move {
            let _ = reply.send(request.send(&endpoint.router, partition, locally, as_script).await);
        });
        let result = tokio::select! {
            biased;
            result = result => result.ok(),
            () = self.time.sleep(TIMEOUT_US) => None,
        };
        self.time.sleep(1 + prng.below(LATENCY_US)).await;
        result
    }
}
