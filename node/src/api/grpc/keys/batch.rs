//! Calls that contain several writes: batches and deletions, which are atomic within each
//! partition, and transactions.

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_dispatch::keyspace::reply::{number, unexpected};
use flin_proto::keys::batch_request::Write as WireWrite;
use flin_proto::keys::batch_request::write::Write as Body;
use flin_proto::keys::batch_response::Result as WireResult;
use flin_proto::keys::batch_response::result::Result as Outcome;
use flin_proto::keys::transaction_request::Condition;
use flin_proto::keys::{DeleteResponse, IncrementRequest, IncrementResponse, SetResponse};
use tonic::Status;

use super::{WRITES_MAX, convert};
use crate::api::grpc::caller::Caller;

/// Checks that `caller` may perform all of `writes`.
pub(super) fn authorize(mut caller: Caller, writes: &[WireWrite]) -> Result<(), Status> {
    writes.iter().filter_map(|write| write.write.as_ref()).try_for_each(|write| match write {
        Body::Set(set) => caller.check("set", &set.key),
        Body::Increment(increment) => caller.check("incrby", &increment.key),
        Body::Delete(delete) => delete.keys.iter().try_for_each(|key| caller.check("del", key)),
    })
}

pub(super) fn check_count(what: &str, count: usize) -> Result<(), Status> {
    if count <= WRITES_MAX {
        return Ok(());
    }
    Err(Status::invalid_argument(format!("{count} {what} in one call, at most {WRITES_MAX}")))
}

/// Returns how many operations `write` counts as.
fn operation_count(write: &WireWrite) -> usize {
    match &write.write {
        Some(Body::Delete(delete)) => delete.keys.len().max(1),
        _ => 1,
    }
}

/// Converts `writes` to operations, in order. Fails if any write exceeds a limit, so that nothing
/// is proposed.
pub(super) fn operations(writes: &[WireWrite]) -> Result<Vec<Write>, Status> {
    check_count("writes", writes.iter().map(operation_count).sum())?;

    let mut operations = Vec::with_capacity(writes.len());
    for (index, write) in writes.iter().enumerate() {
        let named = |status: Status| {
            Status::new(status.code(), format!("write {index}: {}", status.message()))
        };
        match write.write.clone() {
            Some(Body::Set(set)) => {
                operations.push(convert::set(set).and_then(validate_write).map_err(named)?)
            }
            Some(Body::Increment(IncrementRequest { key, by })) => {
                operations.push(validate_write(Write::Increment { key, by }).map_err(named)?)
            }
            Some(Body::Delete(delete)) => operations.extend(deletions(delete.keys).map_err(named)?),
            None => {
                return Err(named(Status::invalid_argument(
                    "it says neither set, delete nor increment",
                )));
            }
        }
    }
    Ok(operations)
}

/// Returns one delete operation per key, because the keys may belong to different partitions.
pub(super) fn deletions(keys: Vec<Bytes>) -> Result<Vec<Write>, Status> {
    check_count("keys", keys.len())?;
    keys.into_iter().map(|key| validate_write(Write::Delete { keys: vec![key] })).collect()
}

fn validate_write(write: Write) -> Result<Write, Status> {
    write.check().map(|()| write).map_err(convert::refusal)
}

/// Converts `conditions` to reads, each paired with the reply that it must return.
pub(super) fn conditions(conditions: Vec<Condition>) -> Result<Vec<(Read, Reply)>, Status> {
    check_count("conditions", conditions.len())?;
    let condition = |Condition { key, expected }| {
        let read = Read::Get { key };
        read.check().map(|()| (read, Reply::from_value(expected))).map_err(convert::refusal)
    };
    conditions.into_iter().map(condition).collect()
}

/// Returns the result of each of `writes`, given the `replies` to their [`operations`].
pub(super) fn results(
    writes: &[WireWrite],
    replies: Vec<Reply>,
) -> Result<Vec<WireResult>, Status> {
    let mut replies = replies.into_iter();
    let result = |write: &WireWrite| {
        let outcome = match &write.write {
            Some(Body::Delete(delete)) => {
                let deleted = deleted(replies.by_ref().take(delete.keys.len()))?;
                Outcome::Delete(DeleteResponse { deleted })
            }
            body => match (body, replies.next().ok_or_else(unexpected)?) {
                (_, Reply::Refused(refusal)) => Outcome::Refused(refusal.to_string()),
                (Some(Body::Set(_)), reply) => {
                    Outcome::Set(SetResponse { applied: convert::applied(&reply)? })
                }
                (_, reply) => {
                    Outcome::Increment(IncrementResponse { value: convert::integer(&reply)? })
                }
            },
        };
        Ok(WireResult { result: Some(outcome) })
    };
    writes.iter().map(result).collect()
}

/// Returns the total number of keys that the deletions removed.
pub(super) fn deleted(replies: impl IntoIterator<Item = Reply>) -> Result<u64, Status> {
    replies.into_iter().map(|reply| Ok(number(&reply)?)).sum()
}
