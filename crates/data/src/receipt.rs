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
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;
use flin_storage::mutant::{Bug, is_active};

use crate::apply::context::ApplyContext;
use crate::codec::wire;
use crate::database::Database;
use crate::keys::Record;
use crate::limits::VALUE_BYTES_MAX;
use crate::reply::Reply;

/// The maximum size of a receipt's content, which is enough for the pop of the largest value.
pub const CONTENT_BYTES_MAX: usize = VALUE_BYTES_MAX + (1 << 20);

/// The size of the sequence number at the start of a receipt's value. The content follows it.
const SEQUENCE_BYTES: usize = 8;

/// How long a ticket is accepted.
const TICKET_MS: u64 = 30_000;
/// The minimum lifetime of a receipt.
const RECEIPT_MS: u64 = 300_000;
/// Expiry times are rounded up to a multiple of this duration, so that a receipt that is
/// overwritten constantly rarely moves in the expiry index.
const EXPIRY_STEP_MS: u64 = 60_000;

/// The maximum number of receipts that a flush removes along with all other keys, and then puts
/// back.
const FLUSHED_RECEIPTS_MAX: u64 = 10_000;

/// The permission to run one step of writes once.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The [key](Database::receipt_key) of the receipt. Only one node uses the key, for one ticket
    /// at a time.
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
    fn expires(&self) -> Timestamp {
        let earliest = self.issued.0.min(u64::MAX / 4) + RECEIPT_MS;
        Timestamp(earliest.next_multiple_of(EXPIRY_STEP_MS))
    }
}

impl Verdict {
    fn into_reply(self) -> Reply {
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
fn sequence_of(value: &[u8]) -> u64 {
    value.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Applies a write to a receipt. No limit applies to it, because the writes that it records have
/// already run.
pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    ticket: &Ticket,
    write: ReceiptWrite,
) -> Result<Reply> {
    let now = context.now();
    let is_writable = context.state.is_writable();
    let mut entry = context.entry(&ticket.key)?;
    let stored = entry.record().map(|record| record.value.clone());

    // A later ticket may have been issued at an earlier time, and must not shorten the time for
    // which earlier tickets are shut out.
    let expires = entry.record().and_then(|record| record.expires).max(Some(ticket.expires()));
    let mut store = |content: &[u8]| {
        let value = [&ticket.sequence.to_be_bytes()[..], content].concat();
        entry.set(Record::string(expires, value));
    };

    match (write, stored) {
        (ReceiptWrite::Store(content), stored) => {
            let verdict = ticket.verdict(stored.as_ref(), now);
            if verdict == Verdict::Valid {
                store(&content);
            }
            Ok(verdict.into_reply())
        }
        (ReceiptWrite::Settle, Some(value)) if sequence_of(&value) >= ticket.sequence => {
            let content = value.get(SEQUENCE_BYTES..).map(|content| value.slice_ref(content));
            Ok(Reply::from_value(content.filter(|_| sequence_of(&value) == ticket.sequence)))
        }
        // The receipt may have expired, or a restore may have removed it.
        (ReceiptWrite::Settle, _) if now >= ticket.expires() || !is_writable => Ok(Reply::Nil),
        (ReceiptWrite::Settle, _) => {
            if !is_active(Bug::SettleStoresNothing) {
                store(&[]);
            }
            Ok(Reply::Bytes(Bytes::new()))
        }
    }
}

/// Flushes the `selected` databases in one step if the partition contains only their keys and
/// receipts. Returns whether it has done so. The receipts are kept, because their writes would
/// otherwise run again.
pub(crate) fn flush_around_receipts(
    context: &mut ApplyContext<'_>,
    selected: &[Database],
) -> Result<bool> {
    let mut system_keys = 0;
    let mut selected_keys = 0;
    for (database, count) in context.buffer.key_counts() {
        if database == Database::SYSTEM {
            system_keys = count;
        } else if selected.contains(&database) {
            selected_keys += count;
        } else {
            return Ok(false);
        }
    }

    // Removing the keys one by one is cheaper unless they outnumber the receipts.
    let is_worthwhile = (1..=FLUSHED_RECEIPTS_MAX).contains(&system_keys);
    if !context.allows_format_6() || !is_worthwhile || selected_keys <= system_keys {
        return Ok(false);
    }

    let keys = context.buffer.keys_by_hash(Database::SYSTEM, 0, system_keys as usize)?;
    let receipts = keys.iter().filter(|(_, key)| Database::is_receipt_key(key));
    if receipts.count() as u64 != system_keys {
        return Ok(false);
    }

    let mut kept = Vec::with_capacity(keys.len());
    let mut bytes = 0;
    for (_, key) in keys {
        let record = context.buffer.entry(&key, Timestamp(0))?.record().cloned();
        bytes += record.as_ref().map_or(0, Record::size_bytes);
        if bytes > CONTENT_BYTES_MAX {
            return Ok(false);
        }
        kept.extend(record.map(|record| (key, record)));
    }

    context.buffer.flush();
    for (key, record) in kept {
        context.buffer.entry_without_value(&key, Timestamp(0))?.restore(record);
    }
    Ok(true)
}
