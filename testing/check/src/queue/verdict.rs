//! The result of a queue check.

use std::fmt;

use super::record::{Action, Delivery, Record};
use crate::verdict::ANOMALIES_SHOWN;

/// The kinds of anomaly that a message can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyKind {
    /// A message in a FIFO group was delivered while an earlier message was still outstanding.
    GroupOutOfOrder,
    /// The message was pushed, but was neither acknowledged nor turned into a dead letter.
    Lost,
    /// The message is in the queue twice, was delivered to two workers concurrently, or was
    /// acknowledged twice.
    Duplicated,
    /// The message was delivered again after it had been acknowledged.
    Redelivered,
    /// The message's lease ended too early.
    LeaseCutShort,
    /// The message was delivered without having been pushed.
    Unexpected,
    /// The number of deliveries or of dead letters is wrong.
    WrongDeliveryCount,
}

/// An anomaly found in a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Anomaly {
    /// The queue.
    pub queue: String,
    /// The message, or `None` if the anomaly concerns the whole queue.
    pub message: Option<String>,
    /// The kind of anomaly.
    pub kind: AnomalyKind,
    /// The evidence.
    pub reason: String,
    /// All records of the message, ordered by time.
    pub records: Vec<Record>,
}

/// Statistics about the checked history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of messages that are known to have been in a queue.
    pub messages: u64,
    /// The number of deliveries to workers.
    pub deliveries: u64,
    /// The number of deliveries that were not a message's first.
    pub redeliveries: u64,
    /// The number of dead letters.
    pub dead: u64,
    /// The number of requests that got no response.
    pub unknown: u64,
    /// The longest time from the first attempt to push a message until its first delivery.
    pub longest_wait: u64,
}

/// The result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Statistics about the checked history.
    pub counts: Counts,
    /// Every anomaly, ordered by queue and message.
    pub anomalies: Vec<Anomaly>,
}

impl Verdict {
    /// Returns whether the check found no anomalies.
    pub fn is_clean(&self) -> bool {
        self.anomalies.is_empty()
    }
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::GroupOutOfOrder => "group out of order",
            Self::Lost => "lost",
            Self::Duplicated => "duplicated",
            Self::Redelivered => "redelivered",
            Self::LeaseCutShort => "lease cut short",
            Self::Unexpected => "unexpected",
            Self::WrongDeliveryCount => "wrong delivery count",
        })
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.id, self.number)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let result = |accepted: &Option<bool>| match accepted {
            Some(true) => "accepted",
            Some(false) => "receipt no longer valid",
            None => "no response",
        };
        match self {
            Self::Push { id: Some(id) } => write!(f, "pushed as {id}"),
            Self::Push { id: None } => f.write_str("pushed, no response"),
            Self::Take { delivery, lease } => write!(f, "taken as {delivery} for {lease}"),
            Self::Acknowledge { delivery, accepted } => {
                write!(f, "acknowledged as {delivery}, {}", result(accepted))
            }
            Self::Return { delivery, accepted } => {
                write!(f, "returned as {delivery}, {}", result(accepted))
            }
        }
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.queue)?;
        if let Some(message) = &self.message {
            write!(f, " {message:?}")?;
        }
        write!(f, ": {}", self.reason)?;
        self.records.iter().try_for_each(|Record { from, to, action, .. }| {
            write!(f, "\n    {from} to {to}: {action}")
        })
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { messages, deliveries, redeliveries, dead, unknown, .. } = self.counts;
        write!(
            f,
            "{messages} messages, {deliveries} deliveries ({redeliveries} redeliveries), {dead} \
             dead letters, {unknown} requests without a response; "
        )?;
        if self.is_clean() {
            return f.write_str("no anomalies");
        }

        write!(f, "{} ANOMALIES", self.anomalies.len())?;
        self.anomalies
            .iter()
            .take(ANOMALIES_SHOWN)
            .try_for_each(|anomaly| write!(f, "\n  {anomaly}"))
    }
}
