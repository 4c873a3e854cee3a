//! Recovers the log after a restart.
//!
//! **Purpose.** [`open`] rebuilds the index from the segments and continues the log in a new
//! segment.
//!
//! **Invariant.** Either all durable data is read back or opening fails, because a node that has
//! lost a vote or an acknowledged entry must not take part in Raft. Only records that never became
//! durable may be missing.
//!
//! **How it works.** Each header identifies the previous segment, so the whole chain can be
//! followed from the newest segment. Starting a new segment syncs the previous one, so only the
//! newest segment can have a torn tail. That segment is truncated at its first invalid record,
//! unless a later record proves that the invalid record was once durable, which indicates
//! corruption rather than a crash. A file that is shorter than its header claims also indicates
//! corruption, as does a log that ends before its [marker](super::end_marker). When a log is
//! rejected, all of its segments are left in place.
//!
//! The page cache can contain data that never reached the disk, so recovery takes two precautions
//! before the log is used again. First, it rewrites and syncs the tail of the newest segment,
//! because a sync may have failed before the restart. Second, it directs new records to a new
//! segment, because the bytes after a torn tail could later be mistaken for records.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, RwLock};

use flin_storage::disk::{Disk, DiskFile};
use flin_storage::log::{LogError, Result};
use flin_storage::mutant::{Bug, is_active};

use super::end_marker::{EndMarker, Position};
use super::format::{
    BadHeader, FORMAT, HEADER_BYTES, Header, find_proof_of_sync, frame_at, payload, record_bytes,
};
use super::index::{Index, SegmentUsage};
use super::page_cache::{PageCache, REPLAYED_SEGMENTS};
use super::payload::decode;
use super::replay::Replay;
use super::segment::{Segment, parse_segment_name, segment_path};
use super::segment_pool::{SegmentPool, Sizing};
use super::write::{SegmentLength, Writer, create_segment};
use super::{LogOptions, SharedLog};

/// A segment file whose header has been read.
struct Opened<F> {
    header: Header,
    segment: Segment<F>,
}

/// A segment's content and the range of its valid records.
struct Tail {
    header: Header,
    bytes: Vec<u8>,
    /// The offset of the first record after the checkpoint.
    start: usize,
    /// The offset just past the last valid record.
    end: usize,
    /// The offset up to which the segment was durable, according to its records.
    synced: usize,
}

/// Opens the log in `dir`, or creates it. `discard` is called for each segment file that an
/// interrupted reclaim or open left behind.
pub(super) fn open<D: Disk>(
    disk: D,
    dir: &Path,
    options: &LogOptions,
    sizing: Sizing,
    discard: fn(&D, &Path) -> io::Result<()>,
) -> Result<SharedLog<D>> {
    options.validate()?;

    let failed = |source| LogError::Disk { act: format!("open the log {}", dir.display()), source };
    disk.create_dir(dir).map_err(failed)?;
    if let Some(parent) = dir.parent() {
        disk.sync_dir(parent).map_err(failed)?;
    }
    // A segment may have been renamed to a free file just before the process was killed. Without
    // this sync, a power failure could restore the old name after the file has been overwritten.
    disk.sync_dir(dir).map_err(failed)?;

    let names = disk.list(dir).map_err(failed)?;
    let mut found = BTreeMap::new();
    for sequence in names.iter().filter_map(|name| parse_segment_name(name)) {
        found.insert(sequence, open_segment(&disk, segment_path(dir, sequence), sequence)?);
    }
    let chain = take_chain(&mut found);

    // An interrupted reclaim or open can leave behind segments that are not part of the chain. If
    // one of them contained a live entry, the check at the end of the replay reports that entry as
    // missing.
    let unlinked: Vec<_> = found.into_values().map(|opened| opened.segment.path).collect();

    let mut index = Index::new(options.cache_bytes);
    let newest = replay_chain(chain, &mut index)?;
    let end_marker = EndMarker::find(&names);
    check_end(dir, newest.as_ref(), end_marker.position())?;

    for path in unlinked {
        discard(&disk, &path).map_err(failed)?;
    }

    // A new log numbers its segments from 1. If all segments of an earlier log were lost, its free
    // files may still contain records with the same sequence numbers, which would look valid in the
    // new log. A new log therefore does not recycle existing free files.
    let recycle = newest.is_some();
    let pool = SegmentPool::open(&disk, dir, options, sizing, &names, recycle).map_err(failed)?;

    let header = match newest {
        Some(tail) => next_header(&mut index, &tail)?,
        None => Header::after(0, 0),
    };
    let create = |bytes| {
        create_segment(&disk, dir, &pool, &index, header, SegmentLength::of(bytes), |error| error)
    };
    let first_bytes = pool.length_after(0);
    let (segment, position) = match create(first_bytes) {
        // Fall back to a short segment on a full disk, because the log can only free space once it
        // is open.
        Err(LogError::Disk { source, .. })
            if source.kind() == io::ErrorKind::StorageFull && pool.short_bytes() < first_bytes =>
        {
            create(pool.short_bytes())?
        }
        created => created?,
    };

    if header.sequence > header.previous + 1 {
        // The newest segment had no records and was replaced.
        disk.remove(&segment_path(dir, header.sequence - 1)).map_err(failed)?;
    }

    let active = Arc::new(segment);
    index.segments.insert(header.sequence, SegmentUsage::new(active.clone()));
    let log = SharedLog {
        disk,
        dir: dir.to_path_buf(),
        budget_bytes: options.budget_bytes,
        index: RwLock::new(index),
        writer: Mutex::new(Writer::new(active, position)),
        syncing: Mutex::new(()),
        pool,
        page_cache: options.prefill.then(PageCache::new),
        end_marker,
        stopped: OnceLock::new(),
    };
    log.mark_end();
    Ok(log)
}

/// Rejects a log whose `newest` segment ends before the position that is known to be `durable`.
fn check_end(dir: &Path, newest: Option<&Tail>, durable: Option<Position>) -> Result<()> {
    let end =
        newest.map(|tail| Position { sequence: tail.header.sequence, offset: tail.end as u32 });
    let Some(durable) = durable.filter(|durable| end < Some(*durable)) else { return Ok(()) };
    let what = match end.filter(|end| end.sequence == durable.sequence) {
        Some(end) => format!("the records end at {}, and were durable up to here", end.offset),
        None => "the newest segment is missing".to_owned(),
    };
    let place = format!("{}:{}", segment_path(dir, durable.sequence).display(), durable.offset);
    Err(LogError::Corrupt { place, what })
}

/// Removes the chain of segments that ends at the newest segment from `found`, and returns it
/// oldest first.
fn take_chain<F>(found: &mut BTreeMap<u64, Opened<F>>) -> Vec<Opened<F>> {
    let mut chain = Vec::new();
    let mut next = found.last_key_value().map(|(sequence, _)| *sequence);
    while let Some(opened) = next.and_then(|sequence| found.remove(&sequence)) {
        next = Some(opened.header.previous);
        chain.push(opened);
    }
    chain.reverse();
    chain
}

fn open_segment<D: Disk>(disk: &D, path: PathBuf, sequence: u64) -> Result<Opened<D::File>> {
    let failed = |source| LogError::Disk { act: format!("read {}", path.display()), source };
    let corrupt = |what: &str| LogError::Corrupt {
        place: format!("{}:0", path.display()),
        what: what.to_owned(),
    };

    let file = disk.open(&path).map_err(failed)?;
    let length = file.len().map_err(failed)?;
    if length < HEADER_BYTES as u64 {
        return Err(corrupt("the file is shorter than a header"));
    }

    let mut bytes = [0; HEADER_BYTES];
    file.read_at(&mut bytes, 0).map_err(failed)?;
    let header = Header::decode(&bytes).map_err(|bad| match bad {
        BadHeader::Damaged(what) => corrupt(what),
        BadHeader::Newer(format) => failed(io::Error::new(
            io::ErrorKind::Unsupported,
            format!(
                "a newer version of Flin wrote it: it has format {format}, this version reads \
                 format {FORMAT}; start the newer version again"
            ),
        )),
    })?;

    if header.sequence != sequence || header.previous >= sequence {
        return Err(corrupt("the header belongs to another segment"));
    }
    if length < header.length.into() {
        return Err(corrupt(&format!("the file has {length} bytes instead of {}", header.length)));
    }

    Ok(Opened { header, segment: Segment::new(sequence, path, file, length, 0) })
}

/// Replays all segments into `index` and returns the tail of the newest segment.
fn replay_chain<F: DiskFile>(chain: Vec<Opened<F>>, index: &mut Index<F>) -> Result<Option<Tail>> {
    let mut chain = chain.into_iter().peekable();
    let mut newest = None;
    while let Some(opened) = chain.next() {
        let end = chain.peek().map(|next| next.header.previous_end);
        newest = Some(replay_segment(opened, end, index)?);

        // Keep only the most recent segments in the page cache.
        if let Some(old) = index.segments.values().nth_back(REPLAYED_SEGMENTS) {
            old.segment.file.evict();
        }
    }

    index.finish_replay().map_err(|what| {
        let place = match index.segments.first_key_value() {
            Some((_, usage)) => usage.segment.display_offset(0),
            None => "the log".to_owned(),
        };
        LogError::Corrupt { place, what }
    })?;
    Ok(newest)
}

/// Replays one segment. `end` is the offset at which its records end, according to the next
/// segment's header. The newest segment has no such offset, so it is read up to its last valid
/// record.
fn replay_segment<F: DiskFile>(
    Opened { header, segment }: Opened<F>,
    end: Option<u32>,
    index: &mut Index<F>,
) -> Result<Tail> {
    let segment = Arc::new(segment);
    let corrupt = |offset: usize, what: String| LogError::Corrupt {
        place: segment.display_offset(offset as u64),
        what,
    };

    let length = end.map_or(segment.length, u64::from);
    if length > segment.length || length < HEADER_BYTES as u64 {
        let what = format!("the next segment's header says that this segment ends at {length}");
        return Err(corrupt(segment.length as usize, what));
    }

    let mut bytes = vec![0; length as usize];
    segment.file.read_at(&mut bytes, 0).map_err(|source| LogError::Disk {
        act: format!("read {}", segment.path.display()),
        source,
    })?;

    let is_oldest = index.segments.is_empty();
    index.segments.insert(segment.sequence, SegmentUsage::new(segment.clone()));

    let mut tail = Tail { header, bytes, start: 0, end: HEADER_BYTES, synced: 0 };
    while tail.end < tail.bytes.len() {
        let offset = tail.end;
        let Some(frame) = frame_at(&tail.bytes, segment.sequence, offset) else {
            // An invalid record is only a torn write if nothing proves that it was durable. Sealed
            // segments and checkpoints are always durable.
            let promised_by = if end.is_some() || tail.start == 0 {
                Some("its position in the log")
            } else {
                find_proof_of_sync(&tail.bytes, segment.sequence, offset).map(|_| "a later record")
            };
            let promised_by = promised_by.filter(|_| !is_active(Bug::TruncateCorruption));
            let Some(proof) = promised_by else { break };
            let what = format!("a bad record, although {proof} proves that it was durable");
            return Err(corrupt(offset, what));
        };

        let mut replay = Replay { index, segment: segment.sequence, offset };
        let replayed = decode(payload(&tail.bytes, offset, frame)).and_then(|operations| {
            if tail.start == 0 {
                replay.checkpoint(operations, is_oldest)
            } else {
                operations.into_iter().try_for_each(|operation| replay.operation(operation))
            }
        });
        replayed.map_err(|what| corrupt(offset, what))?;

        // A file that ends within the padding of its last record still counts as complete.
        tail.end = tail.bytes.len().min(offset + record_bytes(frame.length));
        tail.synced = tail.synced.max(frame.synced as usize);
        if tail.start == 0 {
            tail.start = tail.end;
            tail.synced = tail.end;
        }
    }

    if tail.start == 0 {
        return Err(corrupt(tail.end, "the segment has no checkpoint".to_owned()));
    }
    segment.mark_synced(tail.end as u32);
    Ok(tail)
}

/// Makes the newest segment durable and returns the header for the next segment.
fn next_header<F: DiskFile>(index: &mut Index<F>, tail: &Tail) -> Result<Header> {
    let newest = tail.header;
    if tail.end == tail.start {
        // A segment without records is replaced by the next segment. Otherwise every restart would
        // leave a file behind.
        index.segments.remove(&newest.sequence);
        return Ok(Header { sequence: newest.sequence + 1, ..newest });
    }

    let segment = &index.segments[&newest.sequence].segment;
    if tail.end > tail.synced {
        // After a failed sync, the bytes are still in the page cache, but the kernel does not retry
        // writing them. Rewrite them explicitly.
        let unsynced = &tail.bytes[tail.synced..tail.end];
        let written = segment.file.write_at(unsynced, tail.synced as u64);
        written.and_then(|()| segment.file.sync_data()).map_err(|source| LogError::Disk {
            act: format!("make the end of {} durable", segment.path.display()),
            source,
        })?;
    }
    Ok(Header::after(newest.sequence, tail.end as u32))
}

#[cfg(test)]
mod tests {
    use flin_fakes::MemoryDisk;
    use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
    use flin_storage::log::{Entry, EntryKind, GroupRecord, HardState, Log, LogEdit};

    use super::*;
    use crate::log::format::{FRAME_BYTES, seal};
    use crate::log::metadata::GroupMetadata;
    use crate::log::payload::Encoder;

    const GROUP: GroupId = GroupId(1);
    const DIR: &str = "/log";

    /// Encodes a checkpoint of one group with the given number of entries.
    fn checkpoint(entries: u64) -> Vec<u8> {
        let metadata = GroupMetadata {
            record: GroupRecord::Hosted(ReplicaId(1)),
            base: LogIndex(5),
            base_term: Term(5),
            last: LogIndex(5 + entries),
            last_term: Term(5),
            hard_state: HardState::default(),
        };
        let mut payload = Encoder::default();
        payload.put_checkpoint([(GROUP, metadata)].into_iter());
        payload.bytes
    }

    fn edit(edit: &LogEdit) -> Vec<u8> {
        let mut payload = Encoder::default();
        payload.put_edit(edit, Term(5));
        payload.bytes
    }

    fn appended(index: u64) -> Vec<u8> {
        let data = bytes::Bytes::from_static(b"data");
        let index = LogIndex(index);
        let kind = EntryKind::Command;
        let entries = vec![Entry { index, term: Term(5), kind, data }];
        edit(&LogEdit::Append { group: GROUP, entries })
    }

    /// Opens a log whose only segment contains records with these payloads and valid checksums.
    fn opened(payloads: &[Vec<u8>]) -> Result<SharedLog<MemoryDisk>, LogError> {
        let disk = MemoryDisk::new();
        let mut bytes =
            Header { sequence: 1, previous: 0, previous_end: 0, length: 0 }.encode().to_vec();
        for payload in payloads {
            let mut record = vec![0; FRAME_BYTES];
            record.extend_from_slice(payload);
            seal(&mut record, 1, bytes.len() as u32, 0);
            bytes.append(&mut record);
        }

        let dir = Path::new(DIR);
        disk.create_dir(dir).expect("an empty disk");
        let file = disk.create(&segment_path(dir, 1)).expect("an empty disk");
        file.write_at(&bytes, 0).expect("the disk works");
        SharedLog::open(disk, dir, LogOptions { prefill: false, ..LogOptions::default() })
    }

    fn corruption(payloads: &[Vec<u8>]) -> String {
        match opened(payloads) {
            Err(LogError::Corrupt { what, .. }) => what,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn huge_entry_count_in_a_checkpoint_does_not_allocate_memory() {
        let what = corruption(&[checkpoint(1 << 50)]);
        assert!(what.contains("entry 6 of group 1 is in no segment"), "{what}");
        let what = corruption(&[checkpoint(u64::MAX - 5)]);
        assert!(what.contains("spans 5..=18446744073709551615"), "{what}");
    }

    #[test]
    fn entries_compacted_after_the_checkpoint_are_not_reported_missing() {
        let last = 5 + (1 << 50);
        let compacted = edit(&LogEdit::Compact { group: GROUP, index: LogIndex(last - 1) });
        let what = corruption(&[checkpoint(1 << 50), compacted.clone()]);
        assert!(what.contains(&format!("entry {last} of group 1")), "{what}");
        let log = opened(&[checkpoint(1 << 50), compacted, appended(last)]);
        let log = log.expect("its one entry is there");
        let entries = log.entries(GROUP, LogIndex(last), LogIndex(last + 1), u64::MAX);
        assert_eq!(entries.expect("it is stored").len(), 1);
    }

    #[test]
    fn entries_with_decreasing_terms_or_out_of_range_indexes_are_rejected() {
        let entry = |index, term| {
            let index = LogIndex(index);
            let term = Term(term);
            let kind = EntryKind::Command;
            Entry { index, term, kind, data: bytes::Bytes::new() }
        };

        let falling = LogEdit::Append { group: GROUP, entries: vec![entry(6, 9), entry(7, 8)] };
        let what = corruption(&[checkpoint(0), edit(&falling)]);
        assert!(what.contains("falls from term 9 to 8 at entry 7"), "{what}");

        let moved = |entry: Entry| {
            let mut payload = Encoder::default();
            payload.put_moved(GROUP, &[entry]);
            payload.bytes
        };
        let what = corruption(&[checkpoint(1), moved(entry(6, 9))]);
        assert!(what.contains("ends in term 9 instead of term 5"), "{what}");
        let what = corruption(&[checkpoint(1), moved(entry(u64::MAX, 5))]);
        assert!(what.contains("was moved, but is not in the log"), "{what}");
        assert!(opened(&[checkpoint(1), moved(entry(6, 5))]).is_ok());
    }

    #[test]
    fn segment_begins_with_checkpoints_and_nothing_else() {
        // The first record is discarded when its segment is replaced, so an entry in that record
        // would be lost.
        let mut more = appended(6);
        more.extend(checkpoint(0));
        let what = corruption(&[more]);
        assert!(what.contains("has more than a checkpoint"), "{what}");

        let mut unfinished = checkpoint(0);
        unfinished.truncate(unfinished.len() - 3);
        let what = corruption(&[unfinished]);
        assert!(what.contains("is not a checkpoint"), "{what}");

        let what = corruption(&[checkpoint(0), checkpoint(0)]);
        assert!(what.contains("is not the first record"), "{what}");
        assert!(opened(&[checkpoint(0), appended(6)]).is_ok());
    }
}
