//! Recorded histories of message queues.

use std::collections::BTreeMap;

/// Everything that was recorded until the queues were drained.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// What clients did, in any order.
    pub records: Vec<Record>,
    /// Takes without a response: the queue, and how many messages were requested.
    pub unanswered_takes: Vec<(String, u64)>,
    /// The dead letters at the end.
    pub dead: Vec<DeadLetter>,
    /// The number of deliveries after which an unacknowledged message becomes a dead letter; 0
    /// means never.
    pub deliveries_max: u32,
    /// The FIFO group of each message that has one.
    pub groups: BTreeMap<String, String>,
}

/// One operation of a client on one message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The queue.
    pub queue: String,
    /// Identifies the message among all that were ever pushed: its payload.
    pub message: String,
    /// When the operation was invoked.
    pub from: u64,
    /// When it completed, or the client timed out; from the same clock.
    pub to: u64,
    /// What was done, with the response.
    pub action: Action,
}

/// An operation and its response. Operations that failed are not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Pushed the message, with a deduplication id.
    Push {
        /// The id that the queue returned; `None` without a response.
        id: Option<u64>,
    },
    /// Received the message.
    Take {
        /// Which delivery this is.
        delivery: Delivery,
        /// The duration of the lease, counted from the invocation.
        lease: u64,
    },
    /// Acknowledged the message.
    Acknowledge {
        /// The delivery that was acknowledged.
        delivery: Delivery,
        /// Whether the receipt was still valid; `None` without a response.
        accepted: Option<bool>,
    },
    /// Returned the message to the queue.
    Return {
        /// The delivery that was returned.
        delivery: Delivery,
        /// Whether the receipt was still valid; `None` without a response.
        accepted: Option<bool>,
    },
}

/// One delivery of a message to a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Delivery {
    /// The id that the queue gave to the message.
    pub id: u64,
    /// The number of deliveries up to this one, itself included.
    pub number: u32,
}

/// A dead letter: a message that was delivered as often as it may be and never acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The queue.
    pub queue: String,
    /// As in [`Record::message`].
    pub message: String,
    /// Its id, and its last delivery.
    pub delivery: Delivery,
}

impl Action {
    /// The delivery that the operation refers to.
    pub(super) fn delivery(&self) -> Option<Delivery> {
        match self {
            Action::Push { .. } => None,
            Action::Take { delivery, .. }
            | Action::Acknowledge { delivery, .. }
            | Action::Return { delivery, .. } => Some(*delivery),
        }
    }

    /// The id of the message, if the operation shows it.
    pub(super) fn id(&self) -> Option<u64> {
        match self {
            Action::Push { id } => *id,
            action => action.delivery().map(|delivery| delivery.id),
        }
    }

    /// Whether there was no response.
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
