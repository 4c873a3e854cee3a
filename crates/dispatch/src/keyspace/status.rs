//! The gRPC status for an operation without a reply. [`crate::errors`] does the same for RESP.

use flin_data::operation::Refusal;
use flin_groups::routing::requests::RequestError;
use tonic::{Code, Status};

use super::OperationError;

/// What a refused operation is told: a broken limit or shape, or a value that is not what it needs.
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
        | Refusal::GroupsFixShards
        | Refusal::SequenceTooSmall => Code::FailedPrecondition,
        Refusal::Locked | Refusal::Restoring | Refusal::Standby | Refusal::Demoted => {
            Code::Unavailable
        }
        Refusal::NoTopic | Refusal::NoGroup | Refusal::NoStream => Code::NotFound,
        _ => Code::InvalidArgument,
    };
    Status::new(code, refusal.to_string())
}

/// What a failed request is told; only [`Code::Unknown`] leaves open whether it was done.
fn failure(error: RequestError) -> Status {
    let words = error.to_string();
    match error {
        RequestError::NotLeader { .. } | RequestError::TryLater(_) => Status::unavailable(words),
        RequestError::NoSpace(_) => Status::resource_exhausted(words),
        RequestError::Unknown(_) => Status::unknown(words),
        RequestError::Refused(_) => Status::invalid_argument(words),
    }
}

impl From<OperationError> for Status {
    fn from(error: OperationError) -> Self {
        match error {
            OperationError::Refused(why) => refusal(why),
            OperationError::Failed { error, .. } => failure(error),
        }
    }
}
