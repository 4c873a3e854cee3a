//! Stores and settles [receipts](crate::receipt), and keeps them across a flush.

use bytes::Bytes;
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;
use flin_storage::mutant::{Bug, is_active};

use crate::apply::context::ApplyContext;
use crate::database::Database;
use crate::keys::Record;
use crate::receipt::{
    CONTENT_BYTES_MAX, ReceiptWrite, SEQUENCE_BYTES, Ticket, Verdict, sequence_of,
};
use crate::reply::Reply;

/// The maximum number of receipts that a flush removes along with all other keys, and then puts
/// back.
const FLUSHED_RECEIPTS_MAX: u64 = 10_000;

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
