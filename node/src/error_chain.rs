//! Formats an error together with its causes.

use std::error::Error;

/// Formats an error and its causes on one line, omitting causes that the message already includes.
pub(crate) fn error_chain(error: &dyn Error) -> String {
    let mut message = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_message = cause.to_string();
        if !message.ends_with(&cause_message) {
            message = format!("{message}: {cause_message}");
        }
        next = cause.source();
    }
    message
}
