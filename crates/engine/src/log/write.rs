//! The log's write path.
//!
//! All edits in one call are validated, encoded into a single record and written with a single
//! system call. The index is only updated afterward, so readers never see edits that failed to be
//! written.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use flin_storage::disk::{Disk, DiskFile};
use flin_storage::ids::{GroupId, LogIndex, Term};
use flin_storage::log::{LogEdit, LogError, Result};

use super::SharedLog;
use super::format::{FRAME_BYTES, HEADER_BYTES, Header, RECORD_BYTES_MAX, record_bytes, seal};
use super::index::{Index, SegmentUsage};
use super::locations::EntryLocation;
use super::metadata::{self, Change, GroupMetadata};
use super::payload::{ENTRY_HEADER_BYTES, Encoder};
use super::segment::{Segment, segment_path};
use super::segment_pool::SegmentPool;
use crate::disk::{MAPPED_BLOCK_BYTES, MAPPED_WRITE_BYTES_MAX};

/// The maximum encoded size of an edit, excluding its entries.
const EDIT_BYTES: usize = 64;

/// The size of a page in the page cache.
const PAGE_BYTES: u64 = 4_096;

/// The capacity above which the record buffer is freed after use.
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// The writer's state. The lock around it serializes all changes to the log.
#[derive(Debug)]
pub(super) struct Writer<F> {
    /// The newest segment.
    pub active: Arc<Segment<F>>,
    /// The offset of the next record in the active segment.
    pub position: u32,
    /// See [`SharedLog::expect_unsynced_writes`].
    pub is_rarely_synced: bool,
    /// The record being encoded, which consists of space for the frame followed by the payload.
    pub record: Encoder,
    /// The group, the change and the resulting group metadata for each edit in the current write.
    planned: Vec<(GroupId, Change, GroupMetadata)>,
    /// Each group's metadata after its last planned edit. Later edits in the same write are
    /// validated against it.
    latest: HashMap<GroupId, GroupMetadata>,
}

impl<F> Writer<F> {
    pub fn new(active: Arc<Segment<F>>, position: u32) -> Self {
        Writer {
            active,
            position,
            is_rarely_synced: false,
            record: Encoder::default(),
            planned: Vec::new(),
            latest: HashMap::new(),
        }
    }

    /// Clears the buffers for the next record.
    pub fn begin_record(&mut self) {
        let Encoder { bytes, entry_offsets } = &mut self.record;
        if bytes.capacity() > BUFFER_BYTES_MAX {
            *bytes = Vec::new();
        }
        bytes.clear();
        bytes.resize(FRAME_BYTES, 0);
        entry_offsets.clear();
    }

    /// Validates `edits` and computes the metadata after each of them, before anything is written.
    fn plan(&mut self, index: &Index<F>, edits: &[LogEdit]) -> Result<()> {
        self.planned.clear();
        self.latest.clear();

        let mut bytes = 0;
        for (at, edit) in edits.iter().enumerate() {
            bytes += EDIT_BYTES + entries_bytes(edit);
            let (id, change) = Change::from_edit(edit).map_err(LogError::Refused)?;

            let before = self.latest.get(&id).copied().or_else(|| index.metadata(id));
            let term_of = |entry| {
                term_in(&edits[..at], id, entry).or_else(|| index.groups.get(&id)?.term(entry))
            };
            let after = metadata::apply(id, before, change, term_of).map_err(LogError::Refused)?;

            if at + 1 < edits.len() {
                self.latest.insert(id, after);
            }
            self.planned.push((id, change, after));
        }

        if bytes > RECORD_BYTES_MAX {
            let what = format!("{bytes} bytes in one write, but the limit is {RECORD_BYTES_MAX}");
            return Err(LogError::Refused(what));
        }
        Ok(())
    }

    /// Applies the planned edits to the index. `offset` is the offset of the record that contains
    /// them.
    fn publish(&self, index: &mut Index<F>, edits: &[LogEdit], offset: u32) {
        let mut entry_offsets = self.record.entry_offsets.iter();
        let has_cache = index.eviction.bytes_max > 0;

        for (edit, (id, change, metadata)) in edits.iter().zip(&self.planned) {
            index.update(*id, *change, *metadata);
            let LogEdit::Append { entries, .. } = edit else { continue };
            for (entry, in_record) in entries.iter().zip(entry_offsets.by_ref()) {
                let location = EntryLocation {
                    term: entry.term,
                    segment: self.active.sequence,
                    offset: offset + *in_record as u32,
                    length: entry.data.len() as u32,
                };
                index.push(*id, location, has_cache.then(|| (entry.kind, entry.data.clone())));
            }
            assert_eq!(
                index.groups[id].locations.len(),
                metadata.last.0 - metadata.base.0,
                "every entry in the log must have a location"
            );

            if has_cache {
                index.eviction.evict(&mut index.groups, *id, metadata.last);
            }
        }
    }
}

fn entries_bytes(edit: &LogEdit) -> usize {
    let LogEdit::Append { entries, .. } = edit else { return 0 };
    entries.iter().map(|entry| ENTRY_HEADER_BYTES + entry.data.len()).sum()
}

/// Returns the term of the entry at `index`, if one of the earlier `edits` in the same write
/// appends that entry.
fn term_in(edits: &[LogEdit], id: GroupId, index: LogIndex) -> Option<Term> {
    edits.iter().rev().find_map(|edit| match edit {
        LogEdit::Append { group, entries } if *group == id => {
            let at = index.0.checked_sub(entries.first()?.index.0)?;
            entries.get(usize::try_from(at).ok()?).map(|entry| entry.term)
        }
        _ => None,
    })
}

impl<D: Disk> SharedLog<D> {
    pub(super) fn write_edits(&self, edits: &[LogEdit]) -> Result<()> {
        let mut writer = self.writer();
        self.check()?;
        if edits.is_empty() {
            return Ok(());
        }

        let writer = &mut *writer;
        writer.plan(&self.index(), edits)?;

        writer.begin_record();
        for (edit, (_, _, metadata)) in edits.iter().zip(&writer.planned) {
            writer.record.put_edit(edit, metadata.base_term);
        }

        let offset = self.write_record(writer)?;
        writer.publish(&mut self.index_mut(), edits, offset);
        Ok(())
    }

    /// Writes the record in the writer's buffer and returns the record's offset in the active
    /// segment.
    pub(super) fn write_record(&self, writer: &mut Writer<D::File>) -> Result<u32> {
        let length = record_bytes(writer.record.bytes.len() - FRAME_BYTES);
        if u64::from(writer.position) + length as u64 > writer.active.length {
            let wanted_bytes = self.pool.length_after(writer.active.length);
            self.rotate(writer, SegmentLength { wanted_bytes, record_bytes: length })?;
        }

        let active = &writer.active;
        let offset = writer.position;
        assert!(offset >= active.synced(), "a synced record must never be overwritten");
        seal(&mut writer.record.bytes, active.sequence, offset, active.synced());

        // The kernel has to read an uncached page from disk before it can write part of that page.
        // To avoid the read, the first write to a page fills the rest of the page with zeros. With
        // a mapping, the whole block has to be filled.
        let is_mapped = writer.is_rarely_synced && length <= MAPPED_WRITE_BYTES_MAX;
        let mask = if is_mapped { MAPPED_BLOCK_BYTES as u64 } else { PAGE_BYTES } - 1;
        let page_end = |at: u64| ((at + mask) & !mask).min(active.length);
        let start = u64::from(offset);
        let end = u64::from(offset) + length as u64;
        if end > page_end(start) {
            writer.record.bytes.resize((page_end(end) - start) as usize, 0);
        }

        active.file.write_at(&writer.record.bytes, start).map_err(|source| {
            let act = format!("write {length} bytes to the log segment {}", active.path.display());
            self.stop(LogError::Disk { act, source })
        })?;
        writer.position += u32::try_from(length).expect("a record is at most RECORD_BYTES_MAX");
        Ok(offset)
    }

    /// Syncs the active segment and replaces it with a new one.
    pub(super) fn rotate(&self, writer: &mut Writer<D::File>, length: SegmentLength) -> Result<()> {
        self.sync_segment(&writer.active, writer.position)?;
        assert_eq!(writer.active.synced(), writer.position, "only the newest segment may be torn");

        let header = Header::after(writer.active.sequence, writer.position);
        let stop = |error| self.stop(error);
        let (segment, position) =
            create_segment(&self.disk, &self.dir, &self.pool, &self.index(), header, length, stop)?;
        if writer.is_rarely_synced {
            segment.file.expect_unsynced_writes();
        }

        writer.active = Arc::new(segment);
        writer.position = position;
        self.mark_end_of(&writer.active);
        self.index_mut().segments.insert(header.sequence, SegmentUsage::new(writer.active.clone()));

        if let Some(page_cache) = &self.page_cache {
            page_cache.evict_old(&self.index());
        }
        Ok(())
    }
}

/// The length requirements for a new segment.
#[derive(Clone, Copy)]
pub(super) struct SegmentLength {
    pub wanted_bytes: u64,
    /// The length of the first record, which must fit regardless of `wanted_bytes`.
    pub record_bytes: usize,
}

impl SegmentLength {
    /// Creates the length requirements for a segment that has no pending record.
    pub fn of(wanted_bytes: u64) -> Self {
        SegmentLength { wanted_bytes, record_bytes: 0 }
    }
}

/// Creates the segment that `header` describes and writes a checkpoint to it. Returns the segment
/// and the offset for the first record after the checkpoint. This function sets the header's
/// length. On return, the segment and its name are durable.
///
/// The file is renamed to its segment name last. A file that has a segment name but an invalid
/// header must therefore be corrupted, since a crash during creation cannot produce one.
///
/// An error that leaves it unknown whether the segment would survive a crash is passed through
/// `stop`. Any other error leaves the log unchanged, and the call can be retried.
pub(super) fn create_segment<D: Disk>(
    disk: &D,
    dir: &Path,
    pool: &SegmentPool<D>,
    index: &Index<D::File>,
    header: Header,
    length: SegmentLength,
    stop: impl FnOnce(LogError) -> LogError,
) -> Result<(Segment<D::File>, u32)> {
    let path = segment_path(dir, header.sequence);
    let failed = |act: &str, source: io::Error| LogError::Disk {
        act: format!("{act} the log segment {}", path.display()),
        source,
    };

    let mut encoder = Encoder { bytes: vec![0; FRAME_BYTES], ..Encoder::default() };
    encoder.put_checkpoint(index.groups.iter().map(|(id, group)| (*id, group.metadata)));
    let mut record = encoder.bytes;
    seal(&mut record, header.sequence, HEADER_BYTES as u32, 0);

    let needed_bytes = (HEADER_BYTES + record.len() + length.record_bytes) as u64;
    let length = needed_bytes.max(length.wanted_bytes);
    let header = Header { length: u32::try_from(length).expect("at most 1 GiB"), ..header };
    let mut bytes = header.encode().to_vec();
    bytes.append(&mut record);

    let free = pool.take(length).map_err(|e| failed("allocate", e))?;
    let written = free.file.write_at(&bytes, 0).and_then(|()| free.file.sync_data());
    if let Err(error) = written {
        // If this also fails, the file is removed the next time the log is opened.
        let _ = disk.remove(&free.path);
        return Err(failed("write the header of", error));
    }

    disk.rename(&free.path, &path)
        .and_then(|()| disk.sync_dir(dir))
        .map_err(|e| stop(failed("rename a file to", e)))?;
    let position = u32::try_from(bytes.len()).expect("a checkpoint takes a few megabytes at most");
    Ok((Segment::new(header.sequence, path, free.file, length, position), position))
}
