//! Reads entries from the cache where possible, and otherwise from the segments, using as few disk
//! reads as possible.

use bytes::Bytes;
use flin_storage::disk::DiskFile;
use flin_storage::ids::GroupId;
use flin_storage::log::{Entry, LogError, Result};

use super::index::EntrySource;
use super::payload::decode_entry;

/// The maximum gap between two entries that are fetched with a single read.
const GAP_BYTES_MAX: u64 = 4_096;

/// The maximum size of a single read, unless a single entry is larger.
const READ_BYTES_MAX: u64 = 1 << 20;

/// Reads the entries in `sources`, in order. A segment that is dropped in the meantime stays
/// readable, because `sources` keeps its file open.
pub(super) fn fetch(id: GroupId, sources: &[EntrySource<impl DiskFile>]) -> Result<Vec<Entry>> {
    let mut entries = Vec::with_capacity(sources.len());
    let mut rest = sources;
    while let Some(first) = rest.first() {
        let (run, after) = rest.split_at(run_length(rest));
        match first {
            EntrySource::Cached(entry) => entries.push(entry.clone()),
            EntrySource::Stored(..) => fetch_run(id, run, &mut entries)?,
        }
        rest = after;
    }
    Ok(entries)
}

/// Fetches a run of stored entries with a single read and appends them to `out`.
fn fetch_run(id: GroupId, run: &[EntrySource<impl DiskFile>], out: &mut Vec<Entry>) -> Result<()> {
    let Some(EntrySource::Stored(_, start, segment)) = run.first() else { return Ok(()) };
    let Some(EntrySource::Stored(_, last, _)) = run.last() else { return Ok(()) };

    let offset = u64::from(start.offset);
    let mut bytes = vec![0; (last.end() - offset) as usize];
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
        out.push(entry);
    }
    Ok(())
}

/// Returns the number of leading `sources` that a single read can fetch, which is at least 1.
fn run_length<F>(sources: &[EntrySource<F>]) -> usize {
    let Some(EntrySource::Stored(_, start, _)) = sources.first() else { return 1 };

    let mut end = start.end();
    let mut count = 1;
    for next in &sources[1..] {
        let EntrySource::Stored(_, location, _) = next else { break };
        let from = u64::from(location.offset);
        let to = location.end();
        // The next entry can be at any offset if it is in a different segment or has been moved.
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
    use std::sync::Arc;

    use flin_storage::ids::{LogIndex, Term};

    use super::*;
    use crate::log::locations::EntryLocation;
    use crate::log::segment::Segment;

    /// An entry with 10 bytes of data at `offset` of a segment.
    fn source(segment: u64, offset: u32) -> EntrySource<()> {
        let location = EntryLocation { term: Term(1), segment, offset, length: 10 };
        let file = Segment::new(segment, PathBuf::new(), (), 1 << 20, 0);
        EntrySource::Stored(LogIndex(1), location, Arc::new(file))
    }

    #[test]
    fn only_nearby_entries_in_the_same_segment_are_read_together() {
        assert_eq!(run_length(&[source(1, 1_000), source(1, 1_050)]), 2);
        assert_eq!(run_length(&[source(1, 1_000), source(1, 9_000)]), 1, "far behind");
        assert_eq!(run_length(&[source(1, 1_000), source(1, 64)]), 1, "before the first one");
        assert_eq!(run_length(&[source(1, 1_000), source(2, 64)]), 1, "in the next segment");
        assert_eq!(run_length(&[source(1, 1_000), source(2, 1_050)]), 1, "in the next segment");
    }
}
