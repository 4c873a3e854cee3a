//! Presents all partitions as a single keyspace, with the key, queue and topic operations that RESP
//! and gRPC share.

pub(crate) mod partitions;
pub mod reply;
pub(crate) mod shard_counts;
pub mod status;
mod store;
mod take;
pub(crate) mod versions;
mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::{Call, Command, Exec, Mode, Step};
use flin_data::database::Database;
use flin_data::operation::{
    Read, Refusal, Reply, WaitFor, WaiterId, WaiterRequest, WaiterStep, Write,
};
use flin_groups::routing::requests::{
    BatchResult, Operations, RequestError, Requests, Route, Topology,
};
use flin_resp::{Protocol, Value};
use flin_storage::ids::{PartitionId, Timestamp};
use futures::future::join_all;

pub use wait::{Deadline, SeenStreams, WaitOutcome};

use crate::batch::request::{Content, LocatedRequest};
use crate::batch::typed::TypedRequest;
use crate::batch::{ClientReply, RequestBatch, Requester};
use crate::transaction::submission::{Origin, Submission};
use crate::{Client, Services, errors};

/// Access to all keys of the cluster, regardless of which nodes lead their partitions.
#[derive(Clone, Copy)]
pub struct Keyspace<'a> {
    /// This node's services.
    pub services: &'a Arc<Services>,
    /// The number of partitions.
    pub partitions: u16,
    /// The route, which determines the nodes that may execute the operations.
    pub route: Route,
    /// The only database that operations may use, or `None` if the caller has already checked the
    /// keys.
    pub database: Option<Database>,
    /// The connection that waits for the operations, if they do not end when it is closed.
    pub client: Option<&'a dyn Client>,
}

/// The result of a keyspace operation.
pub(crate) type Result<T, E = OperationError> = std::result::Result<T, E>;

/// The reason why an operation failed.
#[derive(Clone, Debug, derive_more::From)]
pub enum OperationError {
    /// The state machine rejected the operation. Nothing was changed, and retrying will not help.
    #[from]
    Refused(Refusal),
    /// The request that carried the operation failed.
    Failed {
        /// The cause of the failure.
        error: RequestError,
        /// Whether the operation would have changed data.
        is_write: bool,
    },
}

impl OperationError {
    /// Converts the error to an unknown outcome. Use this when an earlier step has already changed
    /// data, because the error must not claim that nothing was done.
    pub fn into_unknown_outcome(self) -> Self {
        Self::unknown(format!("a part of the request may be done: {}", self.reason()))
    }

    /// Creates the error for a write that may or may not have taken effect.
    fn unknown(words: String) -> Self {
        OperationError::Failed { error: RequestError::Unknown(words), is_write: true }
    }

    /// Returns a human-readable description of the error.
    pub fn reason(&self) -> String {
        match self {
            OperationError::Refused(refusal) => refusal.to_string(),
            OperationError::Failed { error, .. } => error.to_string(),
        }
    }

    /// Returns the error reply for `command`, which ran the failed operation as one of its steps.
    pub fn reply(
        &self,
        command: &Command,
        slot: Option<u16>,
        mode: Mode,
        topology: &Topology,
    ) -> Value {
        match self {
            OperationError::Refused(refusal) => Value::error(refusal.error_for(command.name)),
            OperationError::Failed { error, is_write } => {
                errors::failed(error, *is_write, slot, mode, topology)
            }
        }
    }

    /// Returns whether the operation has definitely changed nothing and never will.
    fn had_no_effect(&self) -> bool {
        !matches!(self, OperationError::Failed { error: RequestError::Unknown(_), is_write: true })
    }
}

impl<'a> Keyspace<'a> {
    /// Returns a linearizable view of the keyspace.
    pub fn new(services: &'a Arc<Services>) -> Self {
        let partitions = services.router.topology().partitions();
        Keyspace { services, partitions, route: Route::LEADER, database: None, client: None }
    }

    /// Executes a single write and returns its reply.
    pub async fn write(&self, write: Write) -> Result<Reply> {
        write.check()?;
        single_reply(self.run(Operations::Writes(vec![write])).await?)
    }

    /// Executes the pop of a blocked client, after the pops of the clients that are ahead of
    /// `waiter` in the key's wait queue.
    pub(crate) async fn pop(&self, write: Write, waiter: WaiterId) -> Result<Reply> {
        write.check()?;
        let request =
            TypedRequest { waiter: Some(waiter), ..Operations::Writes(vec![write]).into() };
        single_reply(checked(self.run_typed(vec![request]).await?.remove(0), 1, true)?)
    }

    /// Executes a single read and returns its reply.
    pub async fn read(&self, read: Read) -> Result<Reply> {
        read.check()?;
        single_reply(self.run(Operations::Reads(vec![read])).await?)
    }

    /// Executes `operations` atomically. Individual replies may be rejections.
    pub async fn run(&self, operations: Operations) -> Result<Vec<Reply>> {
        self.run_each(vec![operations]).await.pop().ok_or_else(reply::unexpected)?
    }

    /// Executes several sets of operations. Each set is atomic, and the sets are independent of
    /// each other.
    pub async fn run_each(&self, all: Vec<Operations>) -> Vec<Result<Vec<Reply>>> {
        let shapes: Vec<_> =
            all.iter().map(|operations| (operations.count(), operations.are_writes())).collect();
        let check = |(result, (count, is_write))| checked(result, count, is_write);

        match self.run_typed(all.into_iter().map(TypedRequest::from).collect()).await {
            Ok(results) => results.into_iter().zip(shapes).map(check).collect(),
            Err(refusal) => vec![Err(refusal.into()); shapes.len()],
        }
    }

    /// Applies writes to any number of partitions and returns the replies in the order of `writes`.
    /// The writes to each partition are applied together and in order. The caller must have checked
    /// that the writes are within the size limits.
    pub async fn write_all(&self, writes: Vec<Write>) -> Result<Vec<Reply>> {
        // Group the writes by partition, and remember their positions to reorder the replies.
        let mut replies = vec![Reply::Nil; writes.len()];
        let mut by_partition: BTreeMap<PartitionId, (Vec<usize>, Vec<Write>)> = BTreeMap::new();
        let topology = self.services.router.topology();
        for (position, write) in writes.into_iter().enumerate() {
            let partition = topology.partitioner.partition_of(&write.keys()[0]);
            let (positions, writes) = by_partition.entry(partition).or_default();
            positions.push(position);
            writes.push(write);
        }

        let (positions, writes): (Vec<_>, Vec<_>) = by_partition.into_values().unzip();
        let results = combine_write_results(
            self.run_each(writes.into_iter().map(Operations::Writes).collect()).await,
        )?;

        for (position, reply) in positions.into_iter().flatten().zip(results.into_iter().flatten())
        {
            replies[position] = reply;
        }
        Ok(replies)
    }

    /// Applies `writes` to any number of partitions as one transaction, provided that each read in
    /// `conditions` returns its expected reply. Returns `None` if a condition does not hold.
    pub async fn write_if(
        &self,
        conditions: Vec<(Read, Reply)>,
        writes: Vec<Write>,
    ) -> Result<Option<Vec<Reply>>> {
        let count = writes.len();
        let has_conditions = !conditions.is_empty();
        let request = TypedRequest { conditions, ..Operations::Writes(writes).into() };
        let mut result = self.run_typed(vec![request]).await?.remove(0);

        // If the conditions hold, the replies end with an extra marker. Otherwise there are no
        // replies at all.
        if has_conditions && result.as_mut().is_ok_and(|replies| replies.pop().is_none()) {
            return Ok(None);
        }

        let replies = checked(result, count, true)?;
        let is_restoring = replies.contains(&Refusal::Restoring.into());
        if is_restoring { Err(Refusal::Restoring.into()) } else { Ok(Some(replies)) }
    }

    /// Runs commands as one `EXEC` without a connection. Returns the first error, or else the last
    /// reply, in RESP2 form. Returns `None` if the version of a `watched` key has changed.
    pub async fn call(&self, calls: Vec<Call>, watched: Vec<(Bytes, u64)>) -> Option<Value> {
        let steps = calls.into_iter().map(Step::Call).collect();
        let exec = Content::Exec(Exec { steps, watched });
        match self.run_batch(vec![exec]).await.remove(0).decoded(Protocol::Resp2)? {
            Value::Array(replies) => {
                replies.into_iter().reduce(|kept, next| if kept.is_error() { kept } else { next })
            }
            error @ Value::Error(_) => Some(error),
            _ => None,
        }
    }

    /// Sends a read directly to `partition`. This is for reads that do not address specific keys,
    /// such as scans, and for reads that wait on the leader.
    pub async fn read_partition(&self, partition: PartitionId, read: Read) -> Result<Reply> {
        read.check()?;
        read.keys().iter().try_for_each(|key| self.check_database(key))?;

        let reads = Operations::Reads(vec![read]);
        single_reply(checked(
            self.services.router.run(partition, reads, self.route).await,
            1,
            false,
        )?)
    }

    /// Waits until the clients that are blocked on `keys` have had their turn to pop a value.
    pub(crate) async fn yield_to_waiters(&self, keys: BTreeSet<Bytes>) {
        let router = &self.services.router;
        let id = WaiterId { since: Timestamp(0), node: router.topology().node, sequence: 0 };

        let mut yields = Vec::new();
        for key in keys {
            let partition = self.partition_of(&key);
            let request = WaiterRequest { key, id, what: WaitFor::Value, step: WaiterStep::Yield };
            yields.push(router.read(partition, vec![Read::Waiter(request.into())]));
        }
        join_all(yields).await;
    }

    /// Returns the partition that stores `key`.
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.services.router.topology().partitioner.partition_of(key)
    }

    fn check_database(&self, key: &[u8]) -> Result<(), Refusal> {
        self.database.map_or(Ok(()), |database| database.check(key))
    }

    async fn run_typed(&self, requests: Vec<TypedRequest>) -> Result<Vec<BatchResult>, Refusal> {
        let mut checked = Ok(());
        for request in &requests {
            request.each_key(&mut |key| checked = checked.and(self.check_database(key)));
        }
        checked?;

        let replies = self.run_batch(requests.into_iter().map(Content::Typed).collect()).await;
        Ok(replies.into_iter().map(ClientReply::into_typed).collect())
    }

    /// Runs `contents` as a request batch and returns the replies in request order.
    async fn run_batch(&self, contents: Vec<Content>) -> Vec<ClientReply> {
        let topology = self.services.router.topology();
        let Route { forward, stale_reads } = self.route;
        let request = |(place, content)| {
            LocatedRequest::new(place, content, Protocol::Resp2, stale_reads, &topology)
        };
        let requests = contents.into_iter().enumerate().map(request).collect();

        let mode = if forward { Mode::Proxy } else { Mode::Redirect };
        let submission = Submission::new(self.services.clone(), Origin::Client(None), mode);

        // Each caller charges the replies to its own client's memory, so do not count them here.
        let uncounted = self.services.memory.reservation_above(u64::MAX);
        let batch = RequestBatch::new(Arc::new(submission), topology, requests);
        let requester =
            Requester { reservation: &uncounted, client: self.client, may_pause: false };
        // Box the future so that it does not inflate every future that loops over shards.
        let mut finished = Box::pin(batch.run_all(requester)).await.finished;

        finished.sort_unstable_by_key(|finished| finished.place);
        finished.into_iter().map(|finished| finished.reply).collect()
    }
}

/// Unwraps a batch result and checks that it contains one reply for each of `count` operations.
fn checked(result: BatchResult, count: usize, is_write: bool) -> Result<Vec<Reply>> {
    let failed = |error| OperationError::Failed { error, is_write };
    let replies = result.map_err(failed)?;
    if replies.len() != count {
        let message = format!("{} replies came for {count} operations", replies.len());
        return Err(failed(RequestError::Unknown(message)));
    }
    Ok(replies)
}

/// Returns the reply to a single operation, turning a rejection into an error.
fn single_reply(mut replies: Vec<Reply>) -> Result<Reply> {
    Ok(replies.pop().ok_or_else(reply::unexpected)?.accepted()?)
}

/// Combines the results of the writes that make up one request. Returns all replies, or one error
/// for the whole request.
///
/// Any error other than [`RequestError::Unknown`] promises that nothing was done, so such an error
/// is only returned if none of the writes took effect. Otherwise a client that retries would repeat
/// the writes that succeeded.
pub fn combine_write_results<T>(results: Vec<Result<T>>) -> Result<Vec<T>> {
    let total = results.len();
    let mut done = Vec::with_capacity(total);
    let mut errors = Vec::new();
    for result in results {
        match result {
            Ok(reply) => done.push(reply),
            Err(error) => errors.push(error),
        }
    }

    if errors.is_empty() {
        return Ok(done);
    }

    // Prefer an error with an unknown outcome, because the other errors claim that nothing was
    // done.
    let unknown = errors.iter().position(|error| !error.had_no_effect());
    let error = errors.swap_remove(unknown.unwrap_or(0));
    if done.is_empty() {
        return Err(error);
    }

    let message = format!(
        "{} of {total} partitions did their part, {} did not: {}; read before trying again",
        done.len(),
        total - done.len(),
        error.reason()
    );
    Err(OperationError::unknown(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(error: RequestError) -> Result<(), OperationError> {
        Err(OperationError::Failed { error, is_write: true })
    }

    fn error_of(results: Vec<Result<(), OperationError>>) -> RequestError {
        match combine_write_results(results) {
            Err(OperationError::Failed { error, .. }) => error,
            other => panic!("{other:?} is not a failed request"),
        }
    }

    #[test]
    fn partly_executed_request_is_never_reported_as_not_executed() {
        let busy = || failed(RequestError::TryLater("busy".into()));
        let lost = || failed(RequestError::Unknown("lost".into()));
        assert!(combine_write_results(vec![Ok(()), Ok(())]).is_ok());
        assert_eq!(error_of(vec![busy(), busy()]), RequestError::TryLater("busy".into()));
        assert_eq!(error_of(vec![lost()]), RequestError::Unknown("lost".into()));
        for results in [
            vec![Ok(()), busy()],
            vec![busy(), lost()],
            vec![Ok(()), Err(Refusal::WrongType.into())],
        ] {
            assert!(matches!(error_of(results), RequestError::Unknown(_)));
        }
        let refused = combine_write_results(vec![busy(), Err(Refusal::WrongType.into())]);
        assert!(refused.is_err_and(|error| error.had_no_effect()));
    }
}
