//! Receipts, which let the outcome of a write survive the leader that executed it
//! (docs/internals/receipts.md).
//!
//! A node that forwards writes gives them a [`Ticket`], which names a hidden key and a sequence
//! number. The leader stores the replies under that key, in the same log entry or transaction as
//! the writes. If the replies are lost, the node *settles* the ticket with the partition's next
//! leader. That either returns the stored replies, or stores an empty receipt, which shuts out the
//! writes for good.
//!
//! ```text
//! client's node          old leader                     new leader
//!   LPOP, ticket 7 ---->  pop, and store 7: "job"
//!                         (the entry commits, and the leader dies)
//!   settle 7 ----------------------------------------->  finds 7
//!   "job" <--------------------------------------------
//! ```
//!
//! The invariant is that **the writes of a ticket run at most once, and never after the ticket has
//! been settled.** A receipt expires, so a ticket is only accepted while any receipt with its
//! number would still exist. Both times are compared with the partition's own time, which means
//! that a wrong clock can reject a ticket, but cannot admit it twice.
//!
//! The idea is from RIFL (Lee et al., "Implementing Linearizability at Large Scale and Low
//! Latency", SOSP 2015).

use bytes::Bytes;
use flin_storage::ids::Timestamp;

use crate::codec::wire;
use crate::limits::VALUE_BYTES_MAX;
use crate::reply::Reply;

/// The maximum size of a receipt's content, which is enough for the pop of the largest value.
pub const CONTENT_BYTES_MAX: usize = VALUE_BYTES_MAX + (1 << 20);

/// The size of the sequence number at the start of a receipt's value. The content follows it.
pub(crate) const SEQUENCE_BYTES: usize = 8;

/// How long a ticket is accepted.
const TICKET_MS: u64 = 30_000;
/// The minimum lifetime of a receipt.
const RECEIPT_MS: u64 = 300_000;
/// Expiry times are rounded up to a multiple of this duration, so that a receipt that is
/// overwritten constantly rarely moves in the expiry index.
const EXPIRY_STEP_MS: u64 = 60_000;

/// The permission to run one step of writes once.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The key of the receipt. Only one node uses the key, for one ticket at a time.
    pub key: Bytes,
    /// A number that is higher than the numbers of all earlier tickets with this key.
    pub sequence: u64,
    /// The time at which the ticket was issued.
    pub issued: Timestamp,
}

/// A write to a receipt.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReceiptWrite {
    /// Stores the content, which must not be empty, if the ticket is valid. Returns a [`Verdict`].
    Store(Bytes) = 1,
    /// Returns `Bytes`: the content that was stored for the ticket. The content is empty if the
    /// ticket's writes have not run, and they then never will. Returns `Nil` if the partition
    /// cannot tell. This write is safe to repeat.
    Settle = 2,
}

/// Whether the writes of a ticket may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The writes may run.
    Valid,
    /// The ticket is too old at this time of the partition.
    Late(Timestamp),
    /// The ticket has been used or settled.
    Used,
}

impl Ticket {
    /// Checks the ticket against the `stored` value of its key, at the partition's time `now`.
    pub(crate) fn verdict(&self, stored: Option<&Bytes>, now: Timestamp) -> Verdict {
        if stored.is_some_and(|value| sequence_of(value) >= self.sequence) {
            return Verdict::Used;
        }
        if now.0 > self.issued.0.saturating_add(TICKET_MS) {
            return Verdict::Late(now);
        }
        Verdict::Valid
    }

    /// Returns the time at which the ticket's receipt expires.
    pub(crate) fn expires(&self) -> Timestamp {
        let earliest = self.issued.0.min(u64::MAX / 4) + RECEIPT_MS;
        Timestamp(earliest.next_multiple_of(EXPIRY_STEP_MS))
    }
}

impl Verdict {
    pub(crate) fn into_reply(self) -> Reply {
        match self {
            Verdict::Valid => Reply::Ok,
            Verdict::Late(now) => Reply::from_count(now.0),
            Verdict::Used => Reply::Nil,
        }
    }

    /// Parses the reply to [`ReceiptWrite::Store`]. Returns `None` if the write was rejected.
    pub fn from_reply(reply: &Reply) -> Option<Verdict> {
        match reply {
            Reply::Ok => Some(Verdict::Valid),
            Reply::Int(now) => Some(Verdict::Late(Timestamp(now.cast_unsigned()))),
            Reply::Nil => Some(Verdict::Used),
            _ => None,
        }
    }
}

/// Returns the sequence number in a receipt's value.
pub(crate) fn sequence_of(value: &[u8]) -> u64 {
    value.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}
