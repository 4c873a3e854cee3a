//! Serves the reads that coordinators issue, and determines which reads must wait for a
//! transaction.

use std::ops::ControlFlow;

use bytes::Bytes;
use flin_storage::mutant::{Bug, is_active};

use crate::apply::element_changes::ElementChanges;
use crate::arena::Arena;
use crate::keys::Record;
use crate::limits::PAGE_BYTES_MAX;
use crate::operation::Read;
use crate::read::view::{PartitionView, ReadResult};
use crate::reply::{PairPage, Reply};
use crate::transaction::fetch::{Fetch, Rows};
use crate::transaction::operation::{NEVER_REMOVED, Prepare, TransactionRead};
use crate::transaction::table::{Participation, TransactionTable};
use flin_storage::engine::Result;
use flin_storage::ids::{FeatureLevel, LogIndex};

/// The size up to which [`Fetch::Header`] returns a value anyway.
const SHORT_VALUE_BYTES: usize = 64;

/// Returns whether `reads` must wait for a transaction to finish, given that `arrived` was the
/// commit index when they arrived. Waiting is necessary because the transaction's client may
/// already know that it has committed.
pub fn is_locked(table: &TransactionTable, reads: &[Read], arrived: LogIndex) -> bool {
    // A single-key read can be ordered before all transactions that prepared after it arrived,
    // which keeps those transactions from starving it. That is not safe for a read of several keys,
    // which might see a write that followed those transactions. It is not safe during a multi-step
    // flush either, because the read might see a partial flush.
    let ignores_later = || reads.iter().map(|read| read.keys().len()).sum::<usize>() <= 1;
    !is_active(Bug::ReadThroughLocks)
        && table.entries.values().any(|entry| {
            reads.iter().any(|read| blocks(entry, read))
                && (entry.is_flush() || entry.since <= arrived || !ignores_later())
        })
}

fn blocks(transaction: &Participation, read: &Read) -> bool {
    let locks = match read {
        Read::Transaction(TransactionRead::Commits | TransactionRead::Applied) => return false,
        Read::Transaction(TransactionRead::Unlocked { .. }) => &transaction.locked,
        _ => &transaction.changed,
    };
    match read.keys() {
        [] => !locks.is_empty() || transaction.is_flush(),
        keys => keys.iter().any(|key| locks.contains(key) || transaction.flushes(key)),
    }
}

impl Prepare {
    /// Returns the reads that validate this `Prepare`, along with the replies that they produce if
    /// no key has changed since the transaction read it.
    pub fn checks(&self, level: FeatureLevel) -> (Vec<Read>, Vec<Reply>) {
        let check = |(key, mark): (Bytes, u64)| match mark {
            0 => (Read::Exists { keys: vec![key] }, Reply::Int(0)),
            version if level >= FeatureLevel::SIXTH => {
                (Read::VersionSince { key, version }, Reply::Int(version.cast_signed()))
            }
            NEVER_REMOVED => (Read::Version { key }, Reply::Int(0)),
            mark => (Read::Version { key }, Reply::Int(mark.cast_signed())),
        };
        self.versions().cloned().map(check).unzip()
    }
}

pub(crate) fn read(view: &PartitionView<'_>, read: &TransactionRead) -> ReadResult {
    Ok(match read {
        TransactionRead::Rows { key, fetch } => {
            let mut record = view.record(key)?;
            let page = elements(view, key, record.as_ref(), fetch)?;

            let mark = match &mut record {
                _ if !view.state.is_separate() => None,
                None => Some(view.mark(key)?),
                Some(record) if *fetch == Fetch::Header && has_long_value(record) => {
                    let mark = record.mark();
                    record.value = Bytes::new();
                    Some(mark)
                }
                Some(_) => Some(0),
            };
            Rows {
                applied: view.state.applied,
                index_offset: view.state.restore.index_offset,
                time: view.state.last_time,
                record: record.map(Record::without_namespace),
                page,
                mark,
            }
            .into_reply()
        }
        TransactionRead::Unlocked { .. } => Reply::Ok,
        TransactionRead::Commits => Reply::from_count(view.state.transactions.commits),
        TransactionRead::Applied => Reply::from_count(view.state.applied.0),
    })
}

/// Returns whether the record contains a value that is worth omitting.
fn has_long_value(record: &Record) -> bool {
    !record.header().has_elements()
        && !record.kind.is_collection()
        && record.value.len() > SHORT_VALUE_BYTES
}

fn elements(
    view: &PartitionView<'_>,
    key: &[u8],
    record: Option<&Record>,
    fetch: &Fetch,
) -> Result<PairPage> {
    let unchanged = ElementChanges::new(record);
    let stored = unchanged.over(view.reader, view.partition, key);
    let mut page = PairPage::default();
    match fetch {
        Fetch::Record | Fetch::Header => {}
        Fetch::Element(element) => {
            page.pairs.extend(stored.get(element)?.map(|value| (element.clone(), value)));
        }
        Fetch::Range { from, to, direction, limit } => {
            let mut arena = Arena::default();
            let mut bytes = 0;
            stored.visit(from, to.as_deref(), *direction, &mut |element, value| {
                bytes += element.len() + value.len();
                page.pairs.push((arena.copy(element), arena.copy(value)));
                if page.pairs.len() < *limit as usize && bytes < PAGE_BYTES_MAX {
                    return ControlFlow::Continue(());
                }
                page.next = Some(Bytes::copy_from_slice(element));
                ControlFlow::Break(())
            })?;
        }
    }
    Ok(page)
}
