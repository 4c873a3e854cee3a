//! Connects simulated clients to the cluster.
//!
//! As with a real Redis client, a request is handled by a task on the node that the client is
//! connected to, and that task dies with the node.

use flin_data::operation::{Read, Reply, Write};
use flin_dispatch::keyspace::{Keyspace, OperationError};
use flin_groups::routing::requests::{BatchResult, Operations, RequestError, Requests, Route};
use flin_storage::ids::PartitionId;
use tokio::sync::oneshot;

use super::read_batch::read_in_executor;
use crate::endpoints::Endpoint;
use crate::ids::MachineId;
use crate::prng::Prng;
use crate::runtime::{Owner, Spawner, Time};

/// How long a client waits for a response.
pub(super) const TIMEOUT_US: u64 = 4_000_000;
/// The maximum one-way latency between a client and a node.
const LATENCY_US: u64 = 2_000;

/// A request to a partition.
pub(crate) enum Request {
    Write(Write),
    Read(Read),
}

/// The path that a request takes through its node.
#[derive(Clone, Copy)]
struct RequestPath {
    /// Whether the operation may be forwarded to the leader.
    route: Route,
    /// Whether the request is sent in a request batch. Otherwise it goes directly to its partition,
    /// as commit steps do.
    in_part: bool,
    /// Whether a leader runs a read in its executor, as it does with scripts.
    as_script: bool,
}

impl RequestPath {
    fn random(prng: &mut Prng) -> Self {
        let route = if prng.percent(20) { Route::LOCAL } else { Route::LEADER };
        RequestPath { route, in_part: prng.percent(75), as_script: prng.percent(45) }
    }
}

impl Request {
    /// Sends the request through a node.
    async fn send(
        self,
        endpoint: &Endpoint,
        partition: PartitionId,
        way: RequestPath,
    ) -> BatchResult {
        if let Request::Read(read) = &self
            && way.as_script
            && let Some(reply) = read_in_executor(&endpoint.router, partition, read).await
        {
            return Ok(vec![reply]);
        }
        self.send_via(endpoint, partition, way.route, way.in_part).await
    }

    /// Sends the request via `route`. It goes in a request batch if `in_part` is set and the
    /// request names keys.
    pub async fn send_via(
        self,
        endpoint: &Endpoint,
        partition: PartitionId,
        route: Route,
        in_part: bool,
    ) -> BatchResult {
        let (has_keys, operations) = match self {
            Request::Write(write) => (!write.keys().is_empty(), Operations::Writes(vec![write])),
            Request::Read(read) => (read.accesses_only_named_keys(), Operations::Reads(vec![read])),
        };
        if !(in_part && has_keys) {
            return endpoint.router.run(partition, operations, route).await;
        }

        let keyspace = Keyspace { route, ..Keyspace::new(&endpoint.services) };
        keyspace.run(operations).await.map_err(|error| match error {
            OperationError::Failed { error, .. } => error,
            OperationError::Refused(refusal) => RequestError::Refused(refusal.to_string()),
        })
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
    /// Sends a request and waits for its result. Returns `None` if the request timed out or the
    /// node stopped.
    pub async fn request(
        self,
        prng: &mut Prng,
        partition: PartitionId,
        request: Request,
    ) -> Option<Result<Vec<Reply>, RequestError>> {
        self.time.sleep(1 + prng.below(LATENCY_US)).await;
        let (reply, result) = oneshot::channel();
        let way = RequestPath::random(prng);
        let endpoint = self.endpoint;
        self.spawner.spawn(Owner::Process(self.machine_id), async move {
            let _ = reply.send(request.send(&endpoint, partition, way).await);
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
