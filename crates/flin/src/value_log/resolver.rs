//! Reads that resolve value pointers.

use std::io::{self, ErrorKind};
use std::ops::ControlFlow;

use bytes::{Buf, Bytes};
use flin_data::keys::{
    Kind, Layout, RecordHeader, ValuePointer, is_user_record, user_key_from_data_key,
};
use flin_storage::engine::{EngineError, Reader, Result, Visit};
use flin_storage::ids::Timestamp;

use super::Files;

/// Values longer than this are prefetched from disk in one request instead of being faulted in page
/// by page.
const PAGED_BYTES_MAX: u32 = 8 << 10;
/// The read-ahead block size. A scan that finds two consecutive values in the same block prefetches
/// the whole block.
const READ_AHEAD_BYTES: u32 = 128 << 10;

/// A reader that replaces every pointer with its value, so that the embedded database's rows look
/// like a cluster node's rows.
pub(crate) struct Resolver<'a> {
    pub stored: &'a dyn Reader,
    pub files: &'a Files,
}

impl Files {
    /// Appends the value of the record at `key` to `out`, and returns the combined bytes.
    pub fn read(&self, key: &[u8], pointer: ValuePointer, mut out: Vec<u8>) -> Result<Bytes> {
        let ValuePointer { segment, offset, length, checksum } = pointer;
        let failed = |why: io::Error| {
            let key = user_key_from_data_key(key).escape_ascii();
            let action =
                format!("read the value of `{key}` at byte {offset} of log segment {segment}");
            EngineError::new(action, why)
        };
        let damaged = |what| failed(io::Error::new(ErrorKind::InvalidData, what));

        let file = self.by_segment.get(&segment).ok_or_else(|| damaged("its file is missing"))?;
        if u64::from(offset) + u64::from(length) > file.size_bytes() {
            return Err(damaged("its file is too short"));
        }

        if length > PAGED_BYTES_MAX {
            file.prefetch(offset, length);
        }

        let start = out.len();
        file.read(offset, length, &mut out).map_err(failed)?;
        if crc32fast::hash(&out[start..]) != checksum {
            return Err(damaged("its checksum does not match"));
        }
        Ok(out.into())
    }

    /// Starts reading a block from disk in the background.
    pub fn read_ahead(&self, (segment, block): (u64, u32)) {
        if let Some(file) = self.by_segment.get(&segment) {
            file.prefetch(block * READ_AHEAD_BYTES, READ_AHEAD_BYTES);
        }
    }
}

/// Returns the segment and the block in which a value starts.
pub(crate) fn block_of(pointer: ValuePointer) -> (u64, u32) {
    (pointer.segment, pointer.offset / READ_AHEAD_BYTES)
}

fn pointer_in(key: &[u8], row: &[u8]) -> Option<ValuePointer> {
    is_user_record(key).then(|| ValuePointer::of(row))?
}

impl Resolver<'_> {
    /// Returns the value of the record at `key` as of `now`. The outer `None` means that the key
    /// has other rows too, so reading it requires a snapshot.
    pub fn plain_string(
        &self,
        key: &[u8],
        now: impl FnOnce() -> Timestamp,
    ) -> Result<Option<Option<Bytes>>> {
        let Some(mut row) = self.stored.get(key)? else { return Ok(Some(None)) };
        let Some((header, start)) = RecordHeader::parse(&row)
            .filter(|(header, _)| header.kind == Kind::String && !header.has_elements())
        else {
            return Ok(None);
        };

        if header.expires.is_some_and(|expires| expires <= now()) {
            return Ok(Some(None));
        }

        match ValuePointer::of(&row) {
            Some(pointer) => row = self.files.read(key, pointer, Vec::new())?,
            None => row.advance(start),
        }
        Ok(Some(Some(row)))
    }

    /// Returns a copy of `record` in which `pointer` is replaced by the value that it points to.
    fn resolve(&self, key: &[u8], record: &[u8], pointer: ValuePointer) -> Result<Bytes> {
        let (header, _) = RecordHeader::parse(record).expect("it has a pointer");
        let plain = RecordHeader { layout: Layout::Plain, ..header };
        let head = plain.begin_record(header.version_in(record), pointer.length as usize);
        self.files.read(key, pointer, head)
    }

    fn resolve_each(
        &self,
        scan: impl FnOnce(Visit<'_>) -> Result<()>,
        visit: Visit<'_>,
    ) -> Result<()> {
        let mut result = Ok(());
        let mut last = None;
        let mut requested = None;

        scan(&mut |key, row| {
            let Some(pointer) = pointer_in(key, row) else { return visit(key, row) };
            let block = block_of(pointer);
            if last.replace(block) == Some(block) && requested.replace(block) != Some(block) {
                self.files.read_ahead(block);
            }

            match self.resolve(key, row, pointer) {
                Ok(record) => visit(key, &record),
                Err(error) => {
                    result = Err(error);
                    ControlFlow::Break(())
                }
            }
        })?;
        result
    }
}

impl Reader for Resolver<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let Some(row) = self.stored.get(key)? else { return Ok(None) };
        let Some(pointer) = pointer_in(key, &row) else { return Ok(Some(row)) };
        self.resolve(key, &row, pointer).map(Some)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.resolve_each(|visit| self.stored.scan(from, to, visit), visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.resolve_each(|visit| self.stored.scan_back(from, to, visit), visit)
    }
}
