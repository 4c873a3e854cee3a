//! Reads ahead for a script that loops over `SCAN`.
//!
//! Each page of a scan may cost a round trip to a leader, and most scripts ask for ten keys at a
//! time. When a script continues its scan, the next read therefore examines several times as many
//! keys as the previous one. The script still receives about `COUNT` keys per call, and the other
//! keys are kept for its next calls. A script that reads a single page pays nothing extra.

use std::collections::VecDeque;

use bytes::Bytes;
use flin_data::keys::hash_of;
use flin_data::operation::SCAN_COUNT_MAX;

use super::listing::{Listing, encode_cursor};
use super::partitions::InTransaction;
use crate::procedure::Filter;
use crate::redis::steps::kind_of;
use crate::reply::scan_page;
use crate::{Result, Tx};

/// The factor by which each read of a scan exceeds the previous one.
const GROWTH: u32 = 4;

/// The part of a transaction's latest scan that has been read, but not returned yet.
pub(crate) struct ScanReadAhead {
    filter: Filter,
    /// The remaining key names in ascending order of their cursors. The cursor of a key is the
    /// highest one from which a scan still finds the key.
    keys: VecDeque<(u64, Bytes)>,
    /// The cursor that follows the last of the keys.
    end: u64,
    /// The number of keys that the read was asked to examine.
    examined: u32,
}

/// Implements `SCAN` inside a transaction.
pub(super) fn scan(tx: &mut Tx, filter: Filter, cursor: u64, count: u32) -> Result {
    let earlier = tx.scan_read_ahead.take().filter(|ahead| ahead.continues_at(&filter, cursor));
    let mut ahead = match earlier {
        Some(ahead) if !ahead.keys.is_empty() => ahead,
        Some(ahead) => {
            let examined = ahead.examined.saturating_mul(GROWTH).min(SCAN_COUNT_MAX).max(count);
            ScanReadAhead::read(tx, filter, cursor, examined)?.into()
        }
        None => ScanReadAhead::read(tx, filter, cursor, count)?.into(),
    };

    // Without reading ahead, the page is the same as outside of a transaction.
    let count = if ahead.examined > count { count as usize } else { usize::MAX };
    let mut page = Vec::new();
    for name in ahead.take(count) {
        // The script may have removed or replaced the key since it was read.
        let key = ahead.filter.database.key(&name);
        let is_wanted = |kind| ahead.filter.kind.is_none_or(|wanted| wanted == kind);
        if !tx.transaction()?.has_used(&key) || kind_of(tx, &key)?.is_some_and(is_wanted) {
            page.push(name);
        }
    }

    let next = ahead.cursor();
    tx.scan_read_ahead = Some(ahead);
    Ok(scan_page(next, page))
}

impl ScanReadAhead {
    fn read(tx: &mut Tx, filter: Filter, cursor: u64, examined: u32) -> Result<Self> {
        let partitioner = tx.partitioner().clone();
        let listing = Listing { partitions: &InTransaction::new(tx)?, filter: &filter };
        let (end, names) = pollster::block_on(listing.scan(cursor, examined))?;

        let with_cursor = |name: Bytes| {
            let key = filter.database.key(&name);
            (encode_cursor(partitioner.partition_of(&key), hash_of(&key)), name)
        };
        let mut keys: Vec<_> = names.into_iter().map(with_cursor).collect();
        keys.sort_by_key(|(cursor, _)| *cursor);
        Ok(ScanReadAhead { filter, keys: keys.into(), end, examined })
    }

    fn continues_at(&self, filter: &Filter, cursor: u64) -> bool {
        cursor > 0 && self.cursor() == cursor && self.filter == *filter
    }

    /// Returns the cursor at which the scan continues.
    fn cursor(&self) -> u64 {
        self.keys.front().map_or(self.end, |(cursor, _)| *cursor)
    }

    /// Removes the next `count` keys, and any further keys that have the same cursor as the last.
    fn take(&mut self, count: usize) -> Vec<Bytes> {
        let last = self.keys.get(count - 1).map_or(u64::MAX, |(cursor, _)| *cursor);
        let taken = self.keys.partition_point(|(cursor, _)| *cursor <= last);
        self.keys.drain(..taken).map(|(_, name)| name).collect()
    }
}
