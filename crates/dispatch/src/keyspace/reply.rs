//! Parses operation replies. A reply of the wrong form becomes an [`OperationError`].

use flin_data::operation::Reply;
use flin_data::{ReplyForm, UnexpectedReply};

use super::{OperationError, Result};

/// Returns the error for a reply that does not match its operation. This means that the node that
/// sent the reply runs a different version or is faulty.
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

/// Parses a reply into a typed result.
pub fn parse<T: ReplyForm>(reply: Reply) -> Result<T> {
    Ok(reply.parse()?)
}

/// Parses a reply as a non-negative integer.
pub fn number(reply: &Reply) -> Result<u64> {
    Ok(reply.to_integer()?.unsigned_abs())
}

/// Parses a reply as an array and returns its elements.
pub fn array(reply: Reply) -> Result<Vec<Reply>> {
    Ok(reply.into_array()?)
}
