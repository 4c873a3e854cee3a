//! Converts operation errors to gRPC statuses. [`crate::errors`] does the same for RESP.

use flin_data::operation::Refusal;
use flin_groups::routing::requests::RequestError;
use tonic::{Code, Status};

use super::OperationError;

/// Returns the status for a rejected operation, which either violates a limit, is malformed, or
/// finds a stored value that it cannot work with.
pub fn refusal(refusal: Refusal) -> Status {
    let code = match refusal {
        Refusal::NotAnInteger | Refusal::Overflow | Refusal::WrongType | Refusal::QueueFull => {
            Code::FailedPrecondition
        }
        Refusal::ShardsAreFixed
        | Refusal::GroupInUse
        | Refusal::GroupFull
        | Refusal::TooManyGroups
        | Refusal::NeedsUpgrade
        | Refusal::NeedsLevel5
        | Refusal::NeedsLevel6
        | Refusal::TopicHasShards
        | Refusal::TooManyWithId
        | Refusal::GroupsFixShards
        | Refusal::FewerLeasesThanShards
        | Refusal::StaleTake
        | Refusal::SequenceTooSmall => Code::FailedPrecondition,
        Refusal::Locked | Refusal::Restoring | Refusal::Standby | Refusal::Demoted => {
            Code::Unavailable
        }
        Refusal::NoTopic | Refusal::NoGroup | Refusal::NoStream => Code::NotFound,
        _ => Code::InvalidArgument,
    };
    Status::new(code, refusal.to_string())
}

/// Returns the status for a failed request. Only [`Code::Unknown`] means that the request may have
/// taken effect.
fn failure(error: RequestError) -> Status {
    let message = error.to_string();
    match error {
        RequestError::NotLeader { .. } | RequestError::TryLater(_) => Status::unavailable(message),
        RequestError::NoSpace(_) => Status::resource_exhausted(message),
        RequestError::Unknown(_) => Status::unknown(message),
        RequestError::Refused(_) => Status::invalid_argument(message),
    }
}

impl From<OperationError> for Status {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Refused(reason) => refusal(reason),
            OperationError::Failed { error, .. } => failure(error),
        }
    }
}
