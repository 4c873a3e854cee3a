//! Converts between the messages in `keys.proto` and partition operations.

use flin_data::UnexpectedReply;
use flin_data::operation::{Condition, Expiry, Reply, Write};
pub(in crate::api::grpc) use flin_dispatch::keyspace::status::refusal;
use flin_groups::routing::requests::Route;
use flin_proto::keys::set_request::Condition as WireCondition;
use flin_proto::keys::{Consistency, GetResponse, SetRequest};
use tonic::Status;

/// Returns the route to the replicas that may serve reads with the requested `consistency`.
pub(super) fn route(consistency: i32) -> Result<Route, Status> {
    match Consistency::try_from(consistency) {
        Ok(Consistency::BoundedStaleness) => Ok(Route::NEAREST),
        Ok(Consistency::Linearizable) => Ok(Route::LEADER),
        Err(_) => Err(Status::invalid_argument(format!("consistency {consistency} is not known"))),
    }
}

/// Converts a set request into a write.
pub(super) fn set(request: SetRequest) -> Result<Write, Status> {
    let SetRequest { key, value, ttl_ms, condition } = request;
    let condition = match WireCondition::try_from(condition) {
        Ok(WireCondition::Always) => Condition::Always,
        Ok(WireCondition::IfAbsent) => Condition::IfAbsent,
        Ok(WireCondition::IfPresent) => Condition::IfPresent,
        Err(_) => {
            return Err(Status::invalid_argument(format!("condition {condition} is not known")));
        }
    };

    let expiry = match ttl_ms {
        None => Expiry::None,
        Some(ms) => match i64::try_from(ms) {
            Ok(ms) if ms > 0 => Expiry::In(ms),
            _ => {
                let message = format!("ttl_ms is {ms}, it must be from 1 to {}", i64::MAX);
                return Err(Status::invalid_argument(message));
            }
        },
    };

    Ok(Write::Set { key, value, expiry, condition, return_old: false })
}

/// Converts the reply to a read of a value and its TTL.
pub(super) fn found(reply: Reply) -> Result<GetResponse, Status> {
    if reply == Reply::Nil {
        return Ok(GetResponse::default());
    }
    match reply.into_parts::<2>().map_err(status)? {
        [Reply::Bytes(value), Reply::Nil] => Ok(GetResponse { found: true, value, ttl_ms: None }),
        [Reply::Bytes(value), Reply::Int(ms)] => {
            Ok(GetResponse { found: true, value, ttl_ms: Some(ms.max(0).unsigned_abs()) })
        }
        [first, _] => Err(unexpected(&first)),
    }
}

/// Returns whether a conditional write took effect.
pub(super) fn applied(reply: &Reply) -> Result<bool, Status> {
    match reply {
        Reply::Ok => Ok(true),
        Reply::Nil => Ok(false),
        reply => Err(unexpected(reply)),
    }
}

/// Converts a reply to a signed integer.
pub(super) fn integer(reply: &Reply) -> Result<i64, Status> {
    reply.to_integer().map_err(status)
}

/// Returns the status for a reply that the operation should never produce.
pub(in crate::api::grpc) fn unexpected(reply: &Reply) -> Status {
    status(reply.unexpected())
}

fn status(error: UnexpectedReply) -> Status {
    match error {
        UnexpectedReply::Refused(reason) => refusal(reason),
        UnexpectedReply::Form(_) => Status::internal(error.to_string()),
    }
}
