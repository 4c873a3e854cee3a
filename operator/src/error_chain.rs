//! Formats errors for log messages.

use std::error::Error;
use std::iter::successors;

/// Formats an error and all its causes as a single line.
pub(crate) fn error_chain(error: &dyn Error) -> String {
    let causes = successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |message, cause| format!("{message}: {cause}"))
}
