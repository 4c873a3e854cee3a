//! Reading entries and terms: from the cache if possible, else with few reads from the segments.

use std::sync::Arc;

use bytes::Bytes;
use flin_storage::disk::{Disk, DiskFile};
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{Entry, LogError};

use super::SharedLog;
use super::index::EntrySource;
use super::locations::EntryLocation;
use super::payload::decode_entry;
use super::segment::Segment;

/// Two entries with at most this many bytes between them are read at once.
const GAP_BYTES_MAX: u64 = 4_096;

/// The most bytes of a single read, unless one entry is longer.
const READ_BYTES_MAX: u64 = 1 << 20;

impl<D: Disk> SharedLog<D> {
    pub(super) fn read_prefetched_entries(
        &self,
        id: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, LogError> {
        let index = self.index();
        let mut sources = index.locate_range(id, from, to, bytes_max)?;
        if let Some(page_cache) = &self.page_cache
            && let Some((active, _)) = index.segments.last_key_value()
        {
            let sealed = sources.iter().enumerate().filter_map(|(at, source)| match source {
                EntrySource::Stored(_, _, it) if it.sequence < *active => Some((at, it)),
                _ => None,
            });
            let cold = sealed.clone().find(|(_, segment)| !segment.is_prefetched());
            if let Some((_, next)) = cold.or(sealed.last()) {
                let following = index.segments.range(next.sequence..*active);
                page_cache.prefetch(following.map(|(_, usage)| &usage.segment));
            }
            sources.truncate(cold.map_or(usize::MAX, |(at, _)| at));
        }
        drop(index);
        self.fetch(id, &sources)
    }

    /// Returns the entries of `sources`, in order. A segment that is dropped meanwhile stays
    /// readable, because `sources` hold its file open.
    pub(super) fn fetch(
        &self,
        id: GroupId,
        sources: &[EntrySource<D::File>],
    ) -> Result<Vec<Entry>, LogError> {
        let mut entries = Vec::with_capacity(sources.len());
        let mut rest = sources;
        while let Some(first) = rest.first() {
            match first {
                EntrySource::Cached(entry) => {
                    entries.push(entry.clone());
                    rest = &rest[1..];
                }
                EntrySource::Stored(_, location, segment) => {
                    let (run, after) = rest.split_at(run_length(rest));
                    self.fetch_run(id, *location, segment, run, &mut entries)?;
                    rest = after;
                }
            }
        }
        Ok(entries)
    }

    /// Reads a run of entries, the first of which is at `start`, with a single read.
    fn fetch_run(
        &self,
        id: GroupId,
        start: EntryLocation,
        segment: &Arc<Segment<D::File>>,
        run: &[EntrySource<D::File>],
        entries: &mut Vec<Entry>,
    ) -> Result<(), LogError> {
        let end = match run.last() {
            Some(EntrySource::Stored(_, last, _)) => u64::from(last.offset) + last.stored_bytes(),
            _ => return Ok(()),
        };
        let offset = u64::from(start.offset);
        let mut bytes = vec![0; (end - offset) as usize];
        segment.file.read_at(&mut bytes, offset).map_err(|source| {
            let at = segment.display_offset(offset);
            LogError::Disk { act: format!("read {} bytes of the log at {at}", bytes.len()), source }
        })?;
        let bytes = Bytes::from(bytes);
        for source in run {
            let EntrySource::Stored(index, location, _) = source else { continue };
            let at = (location.offset - start.offset) as usize;
            let entry = decode_entry(id, *index, &bytes.slice(at..)).map_err(|what| {
                let place = segment.display_offset(u64::from(location.offset));
                LogError::Corrupt { place, what: format!("entry {index} of group {id}: {what}") }
            })?;
            entries.push(entry);
        }
        Ok(())
    }
}

/// The number of sources, at least one, that a single read can fetch.
fn run_length<F>(sources: &[EntrySource<F>]) -> usize {
    let Some(EntrySource::Stored(_, start, _)) = sources.first() else { return 1 };
    let mut end = u64::from(start.offset) + start.stored_bytes();
    let mut count = 1;
    for next in &sources[1..] {
        let EntrySource::Stored(_, location, _) = next else { break };
        let from = u64::from(location.offset);
        let to = from + location.stored_bytes();
        // Offsets of different segments, or of an entry that was moved, may be anywhere.
        if location.segment != start.segment || from < end {
            break;
        }
        if from - end > GAP_BYTES_MAX || to - u64::from(start.offset) > READ_BYTES_MAX {
            break;
        }
        end = to;
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use flin_storage::ids::Term;

    use super::*;

    /// An entry with 10 bytes of data at `offset` of a segment.
    fn source(segment: u64, offset: u32) -> EntrySource<()> {
        let location = EntryLocation { term: Term(1), segment, offset, length: 10 };
        let file = Segment::new(segment, PathBuf::new(), (), 1 << 20, 0);
        EntrySource::Stored(LogIndex(1), location, Arc::new(file))
    }

    #[test]
    fn only_entries_that_follow_closely_in_the_same_segment_are_read_together() {
        assert_eq!(run_length(&[source(1, 1_000), source(1, 1_050)]), 2);
        assert_eq!(run_length(&[source(1, 1_000), source(1, 9_000)]), 1, "far behind");
        assert_eq!(run_length(&[source(1, 1_000), source(1, 64)]), 1, "before the first one");
        assert_eq!(run_length(&[source(1, 1_000), source(2, 64)]), 1, "in the next segment");
        assert_eq!(run_length(&[source(1, 1_000), source(2, 1_050)]), 1, "in the next segment");
    }
}
