//! Parses replies, with an [`OperationError`] for one that its operation cannot have.

use flin_data::operation::Reply;
use flin_data::{ReplyForm, UnexpectedReply};

use super::{OperationError, Result};

/// A reply that the operation cannot have: the node that sent it has another version, or a fault.
pub fn unexpected() -> OperationError {
    OperationError::unknown("a partition sent a reply of an unexpected form".into())
}

impl From<UnexpectedReply> for OperationError {
    fn from(error: UnexpectedReply) -> Self {
        match error {
            UnexpectedReply::Refused(refusal) => refusal.into(),
            UnexpectedReply::Form(_) => unexpected(),
        }
    }
}

/// The result in a reply.
pub fn parse<T: ReplyForm>(reply: Reply) -> Result<T> {
    Ok(reply.parse()?)
}

/// A number that is not negative.
pub fn number(reply: &Reply) -> Result<u64> {
    Ok(reply.to_integer()?.unsigned_abs())
}

/// The elements of an array.
pub fn array(reply: Reply) -> Result<Vec<Reply>> {
    Ok(reply.into_array()?)
}
