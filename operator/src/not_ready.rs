//! Describes why a resource does not match its spec.

/// Why a resource is not ready, expressed as the reason and message of its condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}: {message}")]
pub struct NotReady {
    /// The reason, in CamelCase.
    pub reason: &'static str,
    /// The message, which tells the user what to do.
    pub message: String,
}

impl NotReady {
    pub(crate) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}
