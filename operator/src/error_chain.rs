//! Errors in log messages.

use std::error::Error;
use std::iter::successors;

/// An error with all its causes, in one line.
pub(crate) fn error_chain(error: &dyn Error) -> String {
    let causes = successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |message, cause| format!("{message}: {cause}"))
}
