//! Between the messages of `keys.proto` and the operations of a partition.

use flin_data::UnexpectedReply;
use flin_data::operation::{Condition, Expiry, Reply, Write};
pub(in crate::grpc) use flin_dispatch::keyspace::status::refusal;
use flin_groups::routing::requests::Route;
use flin_proto::keys::set_request::Condition as WireCondition;
use flin_proto::keys::{Consistency, GetResponse, SetRequest};
use tonic::Status;

/// The replicas that may execute reads with the `consistency` that a request asks for.
pub(super) fn route(consistency: i32) -> Result<Route, Status> {
    match Consistency::try_from(consistency) {
        Ok(Consistency::BoundedStaleness) => Ok(Route::NEAREST),
        Ok(Consistency::Linearizable) => Ok(Route::LEADER),
        Err(_) => Err(Status::invalid_argument(format!("consistency {consistency} is not known"))),
    }
}

/// The write that sets a key.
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
                let words = format!("ttl_ms is {ms}, it must be from 1 to {}", i64::MAX);
                return Err(Status::invalid_argument(words));
            }
        },
    };
    Ok(Write::Set { key, value, expiry, condition, return_old: false })
}

/// What a read of a value with its life found.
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

/// Whether a conditional write took effect.
pub(super) fn applied(reply: &Reply) -> Result<bool, Status> {
    match reply {
        Reply::Ok => Ok(true),
        Reply::Nil => Ok(false),
        reply => Err(unexpected(reply)),
    }
}

/// A number of any sign.
pub(super) fn integer(reply: &Reply) -> Result<i64, Status> {
    reply.to_integer().map_err(status)
}

/// A reply that the operation cannot have.
pub(in crate::grpc) fn unexpected(reply: &Reply) -> Status {
    status(reply.unexpected())
}

fn status(error: UnexpectedReply) -> Status {
    match error {
        UnexpectedReply::Refused(why) => refusal(why),
        UnexpectedReply::Form(_) => Status::internal(error.to_string()),
    }
}
