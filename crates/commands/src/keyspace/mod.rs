//! All partitions as one keyspace: the operations on keys, queues and topics that RESP and gRPC share.

pub mod atomic_reads;
pub(crate) mod queue_settings;
pub mod queues;
pub mod reply;
pub mod shard_counts;
pub mod status;
pub mod topics;
mod wait;

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Read, Refusal, Reply, Write};
use flin_data::slot::partition_of_key;
use flin_groups::routing::requests::{Batch, Operations, RequestError, Requests, Route};
use flin_storage::ids::PartitionId;

pub use wait::Deadline;

/// The keys of a cluster, wherever their partitions are led.
pub struct Keyspace<'a, R> {
    /// The cluster.
    pub requests: &'a R,
    /// The number of partitions.
    pub partitions: u16,
    /// Which node may execute the operations.
    pub route: Route,
    /// The only database that may be used; `None` if the caller has checked its keys.
    pub database: Option<Database>,
}

/// Why an operation has no reply.
#[derive(Clone, Debug)]
pub enum OperationError {
    /// The state machine refused it: nothing was changed, and trying again does not help.
    Refused(Refusal),
    /// The request failed on its way.
    Failed {
        /// How it failed.
        error: RequestError,
        /// Whether it would have changed something.
        is_write: bool,
    },
}

impl From<Refusal> for OperationError {
    fn from(refusal: Refusal) -> Self {
        OperationError::Refused(refusal)
    }
}

impl OperationError {
    /// The same error after an earlier step has changed something: it must not say that nothing was done.
    pub fn after_a_change(self) -> Self {
        let words = format!("a part of the request may be done: {}", self.reason());
        OperationError::Failed { error: RequestError::Unknown(words), is_write: true }
    }

    /// What went wrong, in words.
    pub fn reason(&self) -> String {
        match self {
            OperationError::Refused(refusal) => refusal.to_string(),
            OperationError::Failed { error, .. } => error.to_string(),
        }
    }

    /// Whether the operation has changed nothing and never will.
    fn is_surely_undone(&self) -> bool {
        !matches!(self, OperationError::Failed { error: RequestError::Unknown(_), is_write: true })
    }
}

impl<'a, R: Requests> Keyspace<'a, R> {
    /// The keyspace as a linearizable client sees it.
    pub fn new(requests: &'a R, partitions: u16) -> Self {
        Keyspace { requests, partitions, route: Route::LEADER, database: None }
    }

    fn check_database(&self, key: &[u8]) -> Result<(), Refusal> {
        self.database.map_or(Ok(()), |database| database.check(key))
    }

    /// Executes `write` in the partition of `key`.
    pub async fn write(&self, key: &Bytes, write: Write) -> Result<Reply, OperationError> {
        write.check()?;
        only(self.run(key, Operations::Writes(vec![write])).await?)
    }

    /// Executes `read` in the partition of `key`.
    pub async fn read(&self, key: &Bytes, read: Read) -> Result<Reply, OperationError> {
        read.check()?;
        only(self.run(key, Operations::Reads(vec![read])).await?)
    }

    /// The replies to several reads of one key, all of one moment.
    pub async fn read_all(
        &self,
        key: &Bytes,
        reads: Vec<Read>,
    ) -> Result<Vec<Reply>, OperationError> {
        self.run(key, Operations::Reads(reads)).await
    }

    /// Applies writes of any partitions: those of one partition together, in their order. Returns the replies in the order of
    /// the writes, whose limits the caller has checked.
    pub async fn write_all(
        &self,
        writes: Vec<(PartitionId, Write)>,
    ) -> Result<Vec<Reply>, OperationError> {
        let mut parts: BTreeMap<PartitionId, (Vec<usize>, Vec<Write>)> = BTreeMap::new();
        let count = writes.len();
        for (position, (partition, write)) in writes.into_iter().enumerate() {
            write.keys().iter().try_for_each(|key| self.check_database(key))?;
            let (positions, writes) = parts.entry(partition).or_default();
            positions.push(position);
            writes.push(write);
        }
        let (mut positions, mut batches) = (Vec::new(), Vec::new());
        for (partition, (places, writes)) in parts {
            positions.push(places);
            let (operations, route) = (Operations::Writes(writes), self.route);
            batches.push(Batch { partition, operations, route });
        }
        let results = self.requests.run_all(batches).await.into_iter();
        let results = results
            .zip(&positions)
            .map(|(result, places)| checked(result, places.len(), true))
            .collect();
        let mut replies: Vec<Option<Reply>> = vec![None; count];
        for (places, found) in positions.into_iter().zip(all_writes(results)?) {
            for (place, reply) in places.into_iter().zip(found) {
                replies[place] = Some(reply);
            }
        }
        replies.into_iter().map(|reply| reply.ok_or_else(reply::unexpected)).collect()
    }

    async fn run(&self, key: &[u8], operations: Operations) -> Result<Vec<Reply>, OperationError> {
        self.check_database(key)?;
        let (count, is_write) = (operations.count(), operations.are_writes());
        let partition = partition_of_key(key, self.partitions);
        checked(self.requests.run(partition, operations, self.route).await, count, is_write)
    }
}

/// The replies to `count` operations.
pub fn checked(
    result: Result<Vec<Reply>, RequestError>,
    count: usize,
    is_write: bool,
) -> Result<Vec<Reply>, OperationError> {
    match result {
        Ok(replies) if replies.len() == count => Ok(replies),
        Ok(replies) => {
            let words = format!("{} replies came for {count} operations", replies.len());
            Err(OperationError::Failed { error: RequestError::Unknown(words), is_write })
        }
        Err(error) => Err(OperationError::Failed { error, is_write }),
    }
}

fn only(mut replies: Vec<Reply>) -> Result<Reply, OperationError> {
    Ok(replies.pop().ok_or_else(reply::unexpected)?.accepted()?)
}

/// The replies to writes that are parts of one request, or the error of the whole request.
///
/// An error other than [`RequestError::Unknown`] promises that nothing was done, so it is only returned if that is true of
/// every part. Otherwise a client that tries again would repeat what was done already.
pub fn all_writes<T>(results: Vec<Result<T, OperationError>>) -> Result<Vec<T>, OperationError> {
    let total = results.len();
    let (mut done, mut errors) = (Vec::with_capacity(total), Vec::new());
    for result in results {
        match result {
            Ok(reply) => done.push(reply),
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() {
        return Ok(done);
    }
    let unknown = errors.iter().position(|error| !error.is_surely_undone());
    let error = errors.swap_remove(unknown.unwrap_or(0));
    if done.is_empty() {
        return Err(error);
    }
    let words = format!(
        "{} of {total} partitions did their part, {} did not: {}; read before trying again",
        done.len(),
        total - done.len(),
        error.reason()
    );
    Err(OperationError::Failed { error: RequestError::Unknown(words), is_write: true })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(error: RequestError) -> Result<(), OperationError> {
        Err(OperationError::Failed { error, is_write: true })
    }

    fn error_of(results: Vec<Result<(), OperationError>>) -> RequestError {
        match all_writes(results) {
            Err(OperationError::Failed { error, .. }) => error,
            other => panic!("{other:?} is no failed request"),
        }
    }

    #[test]
    fn request_that_is_partly_done_never_says_that_nothing_was_done() {
        let busy = || failed(RequestError::TryLater("busy".into()));
        let lost = || failed(RequestError::Unknown("lost".into()));
        assert!(all_writes(vec![Ok(()), Ok(())]).is_ok());
        assert_eq!(error_of(vec![busy(), busy()]), RequestError::TryLater("busy".into()));
        assert_eq!(error_of(vec![lost()]), RequestError::Unknown("lost".into()));
        for results in [
            vec![Ok(()), busy()],
            vec![busy(), lost()],
            vec![Ok(()), Err(Refusal::WrongType.into())],
        ] {
            assert!(matches!(error_of(results), RequestError::Unknown(_)));
        }
        let refused = all_writes(vec![busy(), Err(Refusal::WrongType.into())]);
        assert!(refused.is_err_and(|error| error.is_surely_undone()));
    }
}
