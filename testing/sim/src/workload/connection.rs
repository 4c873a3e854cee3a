//! How clients reach the cluster.
//!
//! As for a Redis client, a task on the node that it is connected to handles the request, and ends with that node.

use flin_data::operation::{Read, Reply, Write};
use flin_groups::routing::requests::{Batch, Operations, RequestError, Requests, Route};
use flin_groups::routing::router::Router;
use flin_storage::ids::PartitionId;
use tokio::sync::oneshot;

use super::read_job::ReadJob;
use crate::endpoints::Endpoint;
use crate::ids::MachineId;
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

/// The way of a request on its node.
#[derive(Clone, Copy)]
struct Way {
    /// Whether its operation may be forwarded to the leader.
    route: Route,
    /// Whether a read is first tried as a job, as that of a Redis client is.
    as_job: bool,
    /// Whether a leader gives that job to its executor.
    as_script: bool,
}

impl Way {
    fn random(prng: &mut Prng) -> Self {
        let route = if prng.percent(20) { Route::LOCAL } else { Route::LEADER };
        Way { route, as_job: prng.percent(75), as_script: prng.percent(60) }
    }
}

impl Request {
    /// Sends the request through the router of a node.
    async fn send(
        self,
        router: &Router,
        partition: PartitionId,
        way: Way,
    ) -> Result<Vec<Reply>, RequestError> {
        if let Request::Read(read) = &self
            && way.as_job
            && let Some(job) = ReadJob::new(partition, read)
            && let Some(reply) = job.read(router, way.as_script).await
        {
            return Ok(vec![reply]);
        }

        let operations = match self {
            Request::Write(write) => Operations::Writes(vec![write]),
            Request::Read(read) => Operations::Reads(vec![read]),
        };
        router.run_all(vec![Batch { partition, operations, route: way.route }]).await.remove(0)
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
        let (way, endpoint) = (Way::random(prng), self.endpoint);
        self.spawner.spawn(Owner::Process(self.machine_id), async move {
            let _ = reply.send(request.send(&endpoint.router, partition, way).await);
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
