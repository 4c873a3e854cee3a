//! Recorded histories of message queues.

use std::collections::BTreeMap;

/// Everything that was recorded until the queues were drained.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The clients' operations, in any order.
    pub records: Vec<Record>,
    /// The takes that got no response, each as the queue name and the number of messages requested.
    pub unanswered_takes: Vec<(String, u64)>,
    /// The dead letters at the end of the run.
    pub dead: Vec<DeadLetter>,
    /// The number of deliveries after which an unacknowledged message becomes a dead letter, or 0
    /// for no limit.
    pub deliveries_max: u32,
    /// The FIFO group of each message that has one.
    pub groups: BTreeMap<String, String>,
}

/// One operation of a client on one message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The queue.
    pub queue: String,
    /// The message's payload, which identifies it among all messages that were ever pushed.
    pub message: String,
    /// When the operation was invoked.
    pub from: u64,
    /// When the operation completed or the client timed out, on the same clock as `from`.
    pub to: u64,
    /// The operation and its response.
    pub action: Action,
}

/// An operation and its response. Operations that failed are not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The client pushed the message with a deduplication id.
    Push {
        /// The id that the queue returned, or `None` if there was no response.
        id: Option<u64>,
    },
    /// The client received the message.
    Take {
        /// The delivery that the client received.
        delivery: Delivery,
        /// The duration of the lease, measured from the invocation.
        lease: u64,
    },
    /// The client acknowledged the message.
    Acknowledge {
        /// The delivery that was acknowledged.
        delivery: Delivery,
        /// Whether the receipt was still valid, or `None` if there was no response.
        accepted: Option<bool>,
    },
    /// The client returned the message to the queue.
    Return {
        /// The delivery that was returned.
        delivery: Delivery,
        /// Whether the receipt was still valid, or `None` if there was no response.
        accepted: Option<bool>,
    },
}

/// One delivery of a message to a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Delivery {
    /// The id that the queue assigned to the message.
    pub id: u64,
    /// The number of deliveries so far, including this one.
    pub number: u32,
}

/// A message that reached the maximum number of deliveries without being acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The queue.
    pub queue: String,
    /// The message's payload, as in [`Record::message`].
    pub message: String,
    /// The message's id and its last delivery.
    pub delivery: Delivery,
}

impl Action {
    /// Returns the delivery that the operation refers to.
    pub(super) fn delivery(&self) -> Option<Delivery> {
        match self {
            Action::Push { .. } => None,
            Action::Take { delivery, .. }
            | Action::Acknowledge { delivery, .. }
            | Action::Return { delivery, .. } => Some(*delivery),
        }
    }

    /// Returns the message id, if the operation reveals it.
    pub(super) fn id(&self) -> Option<u64> {
        match self {
            Action::Push { id } => *id,
            action => action.delivery().map(|delivery| delivery.id),
        }
    }

    /// Returns whether the operation got no response.
    pub(super) fn is_unknown(&self) -> bool {
        match self {
            Action::Push { id } => id.is_none(),
            Action::Take { .. } => false,
            Action::Acknowledge { accepted, .. } | Action::Return { accepted, .. } => {
                accepted.is_none()
            }
        }
    }
}
