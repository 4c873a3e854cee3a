//! Reads the log of one partition from the logs of this node's raft groups.
//!
//! A partition numbers its sections itself, and they lie among those of other partitions, in the log of whichever group owned it
//! at the time. So the logs are indexed page by page, as far as backups ask for them.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use flin_data::envelope::Envelope;
use flin_data::keys::GroupState;
use flin_storage::engine::Reader;
use flin_storage::ids::{GroupId, LogIndex, PartitionId, ReplicaId};
use flin_storage::log::{Entry, EntryKind, GroupRecord, Log, LogError};

/// A page is complete with so many bytes of entries.
const PAGE_BYTES: u64 = 256 << 10;

/// Where the sections of each partition are.
#[derive(Default)]
pub(super) struct SectionIndex {
    logs: BTreeMap<(GroupId, ReplicaId), VecDeque<Page>>,
}

/// Some entries of a log.
struct Page {
    entries: RangeInclusive<LogIndex>,
    bytes: u64,
    /// The indexes of their sections.
    sections: BTreeMap<PartitionId, RangeInclusive<LogIndex>>,
}

impl SectionIndex {
    /// Adds the entries that were applied since the last call, and forgets those that are gone.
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
            // While a snapshot is being installed, the log may end in entries that were never committed.
            if log.term(group, state.applied).ok() == Some(state.applied_term) {
                extend(pages, log, group, state.applied)?;
            }
        }
        Ok(())
    }

    /// The first of the sections `wanted` of `partition`, each as an entry of its own, until they exceed `bytes_max`. None if the
    /// first one is in no log.
    pub(super) fn read(
        &self,
        log: &dyn Log,
        partition: PartitionId,
        wanted: RangeInclusive<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, LogError> {
        let (mut found, mut next, mut bytes) = (Vec::new(), *wanted.start(), 0);
        while let Some((group, page)) =
            self.page_of(partition, next).filter(|_| wanted.contains(&next) && bytes < bytes_max)
        {
            let (from, before) = (log.first_index(group).max(*page.entries.start()), next);
            for entry in log.entries(group, from, page.entries.end().next(), u64::MAX)? {
                let Some(mut envelope) = envelope(entry) else { continue };
                envelope.sections.retain(|it| (it.partition, it.index) == (partition, next));
                if !envelope.sections.is_empty() && wanted.contains(&next) {
                    let encoded = envelope.encode();
                    (next, bytes) = (next.next(), bytes + encoded.len());
                    found.push(encoded);
                }
            }
            if next == before {
                break;
            }
        }
        Ok(found)
    }

    fn page_of(&self, partition: PartitionId, index: LogIndex) -> Option<(GroupId, &Page)> {
        let has_it = |page: &&Page| {
            page.sections.get(&partition).is_some_and(|range| range.contains(&index))
        };
        self.logs.iter().find_map(|((group, _), pages)| Some((*group, pages.iter().rfind(has_it)?)))
    }
}

/// Brings the pages of a log up to the entry at `last`.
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
            // A partition may leave the group and come back, and the sections of a page must have no gap.
            let is_step = entry.kind == EntryKind::Command && Envelope::is_step(&entry.data);
            if is_step || pages.back().is_none_or(|page| page.bytes >= PAGE_BYTES) {
                pages.push_back(Page { entries: next..=next, bytes: 0, sections: BTreeMap::new() });
            }
            let page = pages.back_mut().expect("one was just added");
            (page.entries, page.bytes) =
                (*page.entries.start()..=next, page.bytes + entry.data.len() as u64);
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
