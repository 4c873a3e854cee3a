//! What is inside a [`Reply`] whose form follows from the operation.

use flin_data::UnexpectedReply;
use flin_data::operation::Reply;
use flin_groups::routing::requests::RequestError;

use super::OperationError;

/// A reply that the operation cannot have: the node that sent it has another version, or a fault.
pub fn unexpected() -> OperationError {
    let error = RequestError::Unknown("a partition sent a reply of an unexpected form".into());
    OperationError::Failed { error, is_write: true }
}

fn operation_error(error: UnexpectedReply) -> OperationError {
    match error {
        UnexpectedReply::Refused(refusal) => refusal.into(),
        UnexpectedReply::Form(_) => unexpected(),
    }
}

/// A number that is not negative.
pub fn number(reply: &Reply) -> Result<u64, OperationError> {
    reply.to_integer().map(i64::unsigned_abs).map_err(operation_error)
}

/// The elements of an array.
pub fn array(reply: Reply) -> Result<Vec<Reply>, OperationError> {
    reply.into_array().map_err(operation_error)
}

/// The elements of an array that has `N` of them.
pub fn parts<const N: usize>(reply: Reply) -> Result<[Reply; N], OperationError> {
    reply.into_parts().map_err(operation_error)
}

/// The numbers of an array that has `N` of them.
pub fn numbers<const N: usize>(reply: Reply) -> Result<[u64; N], OperationError> {
    let numbers = array(reply)?.iter().map(number).collect::<Result<Vec<_>, _>>()?;
    numbers.try_into().map_err(|_| unexpected())
}
