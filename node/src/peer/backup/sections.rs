//! Extracts one partition's log from the logs of this node's Raft groups.
//!
//! Each partition numbers its own sections. They are interleaved with other partitions' sections in
//! the log of whichever Raft group owned the partition at the time. This module therefore indexes
//! the logs page by page, as far as backups request them.
//!
//! A backup requests the partitions in round-robin order. Each response stops at the end of a
//! *window* of pages, so all partitions advance through a log together, and the most recent pages
//! are cached in decoded form. As a result, a busy log is read once for all partitions rather than
//! once per partition.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use flin_data::envelope::Envelope;
use flin_data::keys::GroupState;
use flin_storage::engine::Reader;
use flin_storage::ids::{GroupId, LogIndex, PartitionId, ReplicaId};
use flin_storage::log::{Entry, EntryKind, GroupRecord, Log, LogError};

/// The number of entry bytes at which a page is full.
const PAGE_BYTES: u64 = 256 << 10;
/// The number of entry bytes at which a window is full. A window must fit in one message between
/// nodes, including its last page, which may end with an entry of the maximum size.
const WINDOW_BYTES: u64 = 3 << 20;
/// The maximum size of the decoded page cache. It holds one window for each of two Raft groups
/// whose partitions are requested alternately.
const DECODED_BYTES_MAX: u64 = 8 << 20;

type LogId = (GroupId, ReplicaId);

/// An index of where each partition's sections are stored.
#[derive(Default)]
pub(super) struct SectionIndex {
    logs: BTreeMap<LogId, VecDeque<Page>>,
    /// The cache of decoded pages, most recently used first.
    decoded: VecDeque<DecodedPage>,
}

/// A contiguous range of log entries.
struct Page {
    entries: RangeInclusive<LogIndex>,
    /// The total size of all earlier pages of this log, including pages that have been dropped.
    offset: u64,
    bytes: u64,
    /// The range of section indexes that the page contains for each partition.
    sections: BTreeMap<PartitionId, RangeInclusive<LogIndex>>,
}

struct DecodedPage {
    entries: (LogId, RangeInclusive<LogIndex>),
    bytes: u64,
    envelopes: Arc<[Envelope]>,
}

impl SectionIndex {
    /// Indexes the entries that were applied since the last call, and forgets entries that are no
    /// longer in the log.
    pub(super) fn update(&mut self, engine: &dyn Reader, log: &dyn Log) -> Result<(), LogError> {
        let mut known = std::mem::take(&mut self.logs);
        for (group, record) in log.groups() {
            let GroupRecord::Hosted(replica) = record else { continue };
            let Ok(Some(state @ GroupState { is_separate: true, .. })) =
                GroupState::load(engine, group)
            else {
                continue;
            };

            let pages = known.remove(&(group, replica)).unwrap_or_default();
            let pages = self.logs.entry((group, replica)).or_insert(pages);
            // While a snapshot is being installed, the log may end with entries that were never
            // committed.
            if log.term(group, state.applied).ok() == Some(state.applied_term) {
                extend(pages, log, group, state.applied)?;
            }
        }
        Ok(())
    }

    /// Returns the `wanted` sections of `partition` that are in the same window as the first wanted
    /// section, each encoded as a separate entry. Returns an empty list if no log contains the
    /// first section.
    pub(super) fn read(
        &mut self,
        log: &dyn Log,
        partition: PartitionId,
        wanted: RangeInclusive<LogIndex>,
    ) -> Result<Vec<Bytes>, LogError> {
        let mut found = Vec::new();
        let mut next = *wanted.start();
        let mut first_window = None;

        while wanted.contains(&next)
            && let Some((id, page)) = self.page_of(partition, next)
            && let window = (id, page.offset / WINDOW_BYTES)
            && *first_window.get_or_insert(window) == window
        {
            let entries = log.first_index(id.0).max(*page.entries.start())..=*page.entries.end();
            let before = next;
            for envelope in &*self.decode(log, (id, entries), page.bytes)? {
                let section =
                    envelope.section(partition).filter(|candidate| candidate.index == next);
                if let Some(section) = section.filter(|_| wanted.contains(&next)) {
                    let sections = vec![section.clone()];
                    found.push(Envelope { sections, step: None, ..*envelope }.encode());
                    next = next.next();
                }
            }

            if next == before {
                break;
            }
        }
        Ok(found)
    }

    fn page_of(&self, partition: PartitionId, index: LogIndex) -> Option<(LogId, &Page)> {
        let has_section = |page: &&Page| {
            page.sections.get(&partition).is_some_and(|range| range.contains(&index))
        };
        self.logs.iter().find_map(|(id, pages)| Some((*id, pages.iter().rfind(has_section)?)))
    }

    /// Returns the envelopes in a page's `entries`. They can be cached because the entries are
    /// committed and never change.
    fn decode(
        &mut self,
        log: &dyn Log,
        entries: (LogId, RangeInclusive<LogIndex>),
        bytes: u64,
    ) -> Result<Arc<[Envelope]>, LogError> {
        let known = self.decoded.iter().position(|page| page.entries == entries);
        let envelopes = match known.and_then(|at| self.decoded.remove(at)) {
            Some(page) => page.envelopes,
            None => {
                let ((group, _), range) = &entries;
                let read = log.entries(*group, *range.start(), range.end().next(), u64::MAX)?;
                read.into_iter().filter_map(envelope).collect()
            }
        };

        if bytes <= WINDOW_BYTES {
            self.decoded.push_front(DecodedPage { entries, bytes, envelopes: envelopes.clone() });
        }
        let mut total = 0;
        self.decoded.retain(|page| {
            // Charge each page a minimum size, so that the number of cached pages is bounded too.
            total += page.bytes.max(PAGE_BYTES / 8);
            total <= DECODED_BYTES_MAX
        });
        Ok(envelopes)
    }
}

/// Extends a log's pages up to the entry at `last`.
fn extend(
    pages: &mut VecDeque<Page>,
    log: &dyn Log,
    group: GroupId,
    last: LogIndex,
) -> Result<(), LogError> {
    let first = log.first_index(group);
    pages.retain(|page| *page.entries.end() >= first);

    let mut next = pages.back().map_or(first, |page| page.entries.end().next());
    while next <= last {
        for entry in log.entries(group, next, last.next(), PAGE_BYTES)? {
            // Start a new page at each handover step. A partition may leave the Raft group and
            // return, and a page's sections must not have gaps.
            let is_step = entry.kind == EntryKind::Command && Envelope::is_step(&entry.data);
            if is_step || pages.back().is_none_or(|page| page.bytes >= PAGE_BYTES) {
                let offset = pages.back().map_or(0, |page| page.offset + page.bytes);
                let sections = BTreeMap::new();
                pages.push_back(Page { entries: next..=next, offset, bytes: 0, sections });
            }

            let page = pages.back_mut().expect("one was just added");
            page.entries = *page.entries.start()..=next;
            page.bytes += entry.data.len() as u64;
            for section in envelope(entry).into_iter().flat_map(|envelope| envelope.sections) {
                let range =
                    page.sections.entry(section.partition).or_insert(section.index..=section.index);
                *range = *range.start()..=section.index;
            }
            next = next.next();
        }
    }
    Ok(())
}

fn envelope(entry: Entry) -> Option<Envelope> {
    (entry.kind == EntryKind::Command).then(|| Envelope::decode(entry.data).ok())?
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    use flin_data::digest::Digest;
    use flin_data::envelope::Section;
    use flin_data::operation::Write;
    use flin_storage::ids::{FeatureLevel, Term, Timestamp};
    use flin_storage::log::{HardState, LogEdit};

    use super::*;

    const PARTITIONS: u16 = 16;
    const ENTRIES: u64 = 1_000;

    /// A log in which every entry contains 1 KiB for each partition. It counts the entries that are
    /// read.
    #[derive(Default)]
    struct BusyLog(AtomicU64);

    fn envelope_at(index: u64, partitions: impl Iterator<Item = u16>) -> Bytes {
        let writes = [Write::Rename { key: vec![0; 1_024].into(), to: Bytes::new() }];
        let section =
            |number| Section::new(PartitionId(number), LogIndex(index), Digest(index), &writes);
        let level = FeatureLevel::THIRD;
        let sections = partitions.map(section).collect();
        Envelope { level, stamp: Timestamp(index), sections, step: None }.encode()
    }

    impl Log for BusyLog {
        fn entries(
            &self,
            _: GroupId,
            from: LogIndex,
            to: LogIndex,
            _: u64,
        ) -> Result<Vec<Entry>, LogError> {
            self.0.fetch_add(to.0 - from.0, Relaxed);
            let entry = |index| {
                let data = envelope_at(index, 0..PARTITIONS);
                Entry { index: LogIndex(index), term: Term(1), kind: EntryKind::Command, data }
            };
            Ok((from.0..to.0).map(entry).collect())
        }

        fn first_index(&self, _: GroupId) -> LogIndex {
            LogIndex(1)
        }

        fn prefetched_entries(
            &self,
            _: GroupId,
            _: LogIndex,
            _: LogIndex,
            _: u64,
        ) -> Result<Vec<Entry>, LogError> {
            unreachable!()
        }
        fn write(&self, _: &[LogEdit]) -> Result<(), LogError> {
            unreachable!()
        }
        fn sync(&self) -> Result<(), LogError> {
            unreachable!()
        }
        fn groups(&self) -> Vec<(GroupId, GroupRecord)> {
            unreachable!()
        }
        fn hard_state(&self, _: GroupId) -> HardState {
            unreachable!()
        }
        fn last_index(&self, _: GroupId) -> LogIndex {
            unreachable!()
        }
        fn term(&self, _: GroupId, _: LogIndex) -> Result<Term, LogError> {
            unreachable!()
        }
        fn size_bytes(&self) -> u64 {
            unreachable!()
        }
        fn reclaim(&self) -> Result<(), LogError> {
            unreachable!()
        }
        fn reclaim_within(&self, _: u64) -> Result<(), LogError> {
            unreachable!()
        }
        fn older_than(&self, _: u64) -> Vec<(GroupId, LogIndex)> {
            unreachable!()
        }
    }

    #[test]
    fn interleaved_partition_reads_read_the_log_only_once() {
        let log = BusyLog::default();
        let mut index = SectionIndex::default();
        let group = GroupId(1);
        let pages = index.logs.entry((group, ReplicaId(1))).or_default();
        extend(pages, &log, group, LogIndex(ENTRIES)).unwrap();
        log.0.store(0, Relaxed);

        let mut reached = [0; PARTITIONS as usize];
        while reached[0] < ENTRIES - 1 {
            for (number, last) in (0..).zip(&mut reached) {
                let wanted = LogIndex(*last + 1)..=LogIndex(ENTRIES - 1);
                let found = index.read(&log, PartitionId(number), wanted).unwrap();
                assert!(!found.is_empty());
                for entry in found {
                    *last += 1;
                    assert_eq!(entry, envelope_at(*last, [number].into_iter()));
                }
            }
        }
        assert_eq!(reached, [ENTRIES - 1; PARTITIONS as usize]);
        assert_eq!(log.0.load(Relaxed), ENTRIES);
        assert!(index.decoded.iter().map(|page| page.bytes).sum::<u64>() <= DECODED_BYTES_MAX);
    }
}
