//! Defines the events about a FlinCluster or its backups.

/// The maximum size of a note that the API server accepts, in bytes.
const NOTE_BYTES_MAX: usize = 1000;

/// An event for `kubectl describe`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEvent {
    /// Whether the event is a warning.
    pub is_warning: bool,
    /// The reason, in CamelCase.
    pub reason: String,
    /// The description.
    pub note: String,
    /// What the operator was doing. Events with the same reason and action are merged.
    pub action: String,
    /// The node that the event is about, if any.
    pub node: Option<String>,
}

impl ClusterEvent {
    pub(super) fn normal(reason: &str, note: impl Into<String>) -> Self {
        let reason = reason.to_owned();
        let action = "Reconcile".to_owned();
        Self { is_warning: false, reason, note: note.into(), action, node: None }
    }

    /// Creates a warning, truncating the message if necessary.
    pub(crate) fn warning(reason: &str, message: &str) -> Self {
        Self { is_warning: true, ..Self::normal(reason, truncated(message)) }
    }

    pub(super) fn about(self, action: String) -> Self {
        Self { action, ..self }
    }

    pub(super) fn on(self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self }
    }
}

/// Truncates a message to the maximum size of a note.
pub(super) fn truncated(message: &str) -> String {
    let mut end = message.len().min(NOTE_BYTES_MAX);
    while !message.is_char_boundary(end) {
        end -= 1;
    }
    message[..end].to_owned()
}
