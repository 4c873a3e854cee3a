//! Several writes in one call: batches and deletions, which are atomic in each partition, and transactions.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use flin_commands::keyspace::OperationError;
use flin_commands::keyspace::reply::number;
use flin_data::database::Database;
use flin_data::operation::{Read, Reply, Write};
use flin_data::slot::partition_of_key;
use flin_data::transaction::Transaction;
use flin_groups::routing::requests::Requests;
use flin_proto::keys::batch_request::Write as WireWrite;
use flin_proto::keys::batch_request::write::Write as Body;
use flin_proto::keys::batch_response::Result as WireResult;
use flin_proto::keys::batch_response::result::Result as Outcome;
use flin_proto::keys::{
    DeleteResponse, IncrementRequest, IncrementResponse, SetResponse, TransactionRequest,
};
use flin_storage::ids::PartitionId;
use tonic::Status;

use super::{KeysService, WRITES_MAX, convert};
use crate::grpc::caller::Caller;

impl<R: Requests> KeysService<R> {
    /// Removes `keys` and returns how many existed.
    pub(super) async fn delete_all(&self, keys: Vec<Bytes>) -> Result<u64, Status> {
        limit("keys", keys.len())?;
        let keyspace = self.keyspace()?;
        let mut plan = Plan::new(keyspace.partitions);
        let deletions = plan.delete(keys)?;
        deleted(&keyspace.write_all(plan.writes).await?[deletions])
    }

    /// Applies `writes` and returns the result of each.
    pub(super) async fn write_all(
        &self,
        writes: Vec<WireWrite>,
    ) -> Result<Vec<WireResult>, Status> {
        let keyspace = self.keyspace()?;
        let plan = Plan::of(writes, keyspace.partitions)?;
        let replies = keyspace.write_all(plan.writes).await?;
        plan.results.into_iter().map(|result| result.of(&replies)).collect()
    }

    /// The same as one transaction; `None` if a condition does not hold.
    pub(super) async fn write_atomically(
        &self,
        TransactionRequest { conditions, writes }: TransactionRequest,
    ) -> Result<Option<Vec<WireResult>>, Status> {
        limit("conditions", conditions.len())?;
        let Plan { writes, results, .. } = Plan::of(writes, self.keyspace()?.partitions)?;
        let conditions: Vec<_> = conditions
            .into_iter()
            .map(|it| (Read::Get { key: it.key }, Reply::of_value(it.expected)))
            .collect();
        conditions.iter().try_for_each(|(read, _)| read.check()).map_err(convert::refusal)?;
        let read_keys = conditions.iter().flat_map(|(read, _)| read.keys()).cloned();
        let keys: Vec<Bytes> =
            read_keys.chain(writes.iter().flat_map(|(_, write)| write.keys())).collect();
        keys.iter().try_for_each(|key| Database::DEFAULT.check(key)).map_err(convert::refusal)?;
        let body = move |transaction: &mut Transaction<'_>, _| {
            for (read, expected) in &conditions {
                if transaction.read(read.clone())? != *expected {
                    return Ok(None);
                }
            }
            let replies = writes.iter().map(|(_, write)| transaction.write(write.clone()));
            Ok(Some(replies.collect::<Result<Vec<_>, _>>()?))
        };
        let replies = self
            .transactions
            .run(keys, body)
            .await
            .map_err(|error| OperationError::Failed { error, is_write: true })?;
        replies
            .map(|replies| results.into_iter().map(|result| result.of(&replies)).collect())
            .transpose()
    }
}

/// Checks that `caller` may do all of `writes`.
pub(super) fn authorize(mut caller: Caller, writes: &[WireWrite]) -> Result<(), Status> {
    writes.iter().filter_map(|write| write.write.as_ref()).try_for_each(|write| match write {
        Body::Set(set) => caller.check("set", &set.key),
        Body::Increment(increment) => caller.check("incrby", &increment.key),
        Body::Delete(delete) => delete.keys.iter().try_for_each(|key| caller.check("del", key)),
    })
}

fn limit(what: &str, count: usize) -> Result<(), Status> {
    if count <= WRITES_MAX {
        return Ok(());
    }
    Err(Status::invalid_argument(format!("{count} {what} in one call, at most {WRITES_MAX}")))
}

/// How many writes one of the wire is.
fn weight(write: &WireWrite) -> usize {
    match &write.write {
        Some(Body::Delete(delete)) => delete.keys.len().max(1),
        _ => 1,
    }
}

/// The writes of a batch, each with its partition, and how their replies become results.
struct Plan {
    partitions: u16,
    writes: Vec<(PartitionId, Write)>,
    results: Vec<PlannedResult>,
}

/// The result of a write of the request, by the positions of its replies.
enum PlannedResult {
    Set(usize),
    Increment(usize),
    /// One reply for each partition that has some of the keys.
    Delete(Range<usize>),
}

impl Plan {
    fn new(partitions: u16) -> Self {
        Plan { partitions, writes: Vec::new(), results: Vec::new() }
    }

    fn of(writes: Vec<WireWrite>, partitions: u16) -> Result<Self, Status> {
        limit("writes", writes.iter().map(weight).sum())?;
        let mut plan = Plan::new(partitions);
        for (index, write) in writes.into_iter().enumerate() {
            plan.add(write).map_err(|status| {
                Status::new(status.code(), format!("write {index}: {}", status.message()))
            })?;
        }
        Ok(plan)
    }

    fn add(&mut self, write: WireWrite) -> Result<(), Status> {
        let result = match write.write {
            Some(Body::Set(request)) => {
                let partition = partition_of_key(&request.key, self.partitions);
                PlannedResult::Set(self.push(partition, convert::set(request)?)?)
            }
            Some(Body::Increment(IncrementRequest { key, by })) => {
                let partition = partition_of_key(&key, self.partitions);
                PlannedResult::Increment(self.push(partition, Write::Increment { key, by })?)
            }
            Some(Body::Delete(request)) => PlannedResult::Delete(self.delete(request.keys)?),
            None => {
                return Err(Status::invalid_argument("it says neither set, delete nor increment"));
            }
        };
        self.results.push(result);
        Ok(())
    }

    fn delete(&mut self, keys: Vec<Bytes>) -> Result<Range<usize>, Status> {
        let mut parts: BTreeMap<PartitionId, Vec<Bytes>> = BTreeMap::new();
        for key in keys {
            parts.entry(partition_of_key(&key, self.partitions)).or_default().push(key);
        }
        let first = self.writes.len();
        for (partition, keys) in parts {
            self.push(partition, Write::Delete { keys })?;
        }
        Ok(first..self.writes.len())
    }

    /// Appends a write and returns the position of its reply. Nothing is proposed if one exceeds a limit.
    fn push(&mut self, partition: PartitionId, write: Write) -> Result<usize, Status> {
        write.check().map_err(convert::refusal)?;
        self.writes.push((partition, write));
        Ok(self.writes.len() - 1)
    }
}

impl PlannedResult {
    fn of(self, replies: &[Reply]) -> Result<WireResult, Status> {
        let outcome = match self {
            PlannedResult::Set(position) => match &replies[position] {
                Reply::Refused(why) => Outcome::Refused(why.to_string()),
                reply => Outcome::Set(SetResponse { applied: convert::applied(reply)? }),
            },
            PlannedResult::Increment(position) => match &replies[position] {
                Reply::Refused(why) => Outcome::Refused(why.to_string()),
                reply => Outcome::Increment(IncrementResponse { value: convert::integer(reply)? }),
            },
            PlannedResult::Delete(positions) => {
                Outcome::Delete(DeleteResponse { deleted: deleted(&replies[positions])? })
            }
        };
        Ok(WireResult { result: Some(outcome) })
    }
}

/// How many keys some deletions have removed.
fn deleted(replies: &[Reply]) -> Result<u64, Status> {
    replies.iter().map(|reply| Ok(number(reply)?)).sum()
}
