//! Repairs the tail of RocksDB's MANIFEST after a power failure (docs/internals/storage.md).
//!
//! The MANIFEST lists the database's files. For each flush, compaction and ingestion, RocksDB
//! appends a version edit and then syncs the file. A power failure before the sync returns can
//! leave the last edits partly written, with zeros in place of the rest. RocksDB treats a truncated
//! edit as the end of the list, but it treats an edit with a hole as corruption and fails to open.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::disk::if_exists;

/// The block size of RocksDB's log format, which it inherits from LevelDB. A fragment of an edit
/// never crosses a block boundary.
const BLOCK_BYTES: usize = 32 << 10;

/// The length of a fragment's header: a four-byte checksum, a two-byte length and a one-byte type.
/// If the rest of a block is too short for a header, it is filled with zeros.
const HEADER_BYTES: usize = 7;

/// The fragment types. A long edit has middle fragments (type 3) between its first and last
/// fragments.
const FULL: u8 = 1;
const FIRST: u8 = 2;
const LAST: u8 = 4;

/// The maximum number of edits that RocksDB writes before syncing them. This covers the edits from
/// its background threads, including up to one per memtable, and the edit for an install.
const UNSYNCED_EDITS_MAX: usize = 8;

/// The minimum number of edits that are synced before a MANIFEST is put into use. The fourth edit
/// lists all files.
const SYNCED_EDITS_MIN: usize = 5;

/// The file name for an unmodified copy of the most recently truncated MANIFEST. The copy is stored
/// next to the database directory.
const TORN_COPY: &str = "MANIFEST-torn";

/// Returns the path of the current MANIFEST, or `None` for a new database.
///
/// # Errors
/// Returns [`ErrorKind::InvalidData`] if `CURRENT` or the MANIFEST that it names is missing.
/// RocksDB would otherwise start a new file list and delete all existing files.
fn current_manifest(db: &Path) -> io::Result<Option<PathBuf>> {
    let current = db.join("CURRENT");
    let what = match fs::read(&current) {
        Ok(name) => {
            let name = String::from_utf8_lossy(&name).trim_end().to_owned();
            match fs::metadata(db.join(&name)) {
                Ok(found) if found.is_file() => return Ok(Some(db.join(name))),
                Err(error) if !is_absent(&error) => return Err(error),
                _ => format!("names the MANIFEST {name:?}, which is missing"),
            }
        }
        Err(error) if !is_absent(&error) => return Err(error),
        Err(_) if has_tables(db)? => "is missing".to_owned(),
        Err(_) => return Ok(None),
    };
    Err(io::Error::new(ErrorKind::InvalidData, format!("{} {what}", current.display())))
}

/// Returns whether the error means that the file does not exist or that its name is invalid.
fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput)
}

fn has_tables(db: &Path) -> io::Result<bool> {
    for entry in if_exists(fs::read_dir(db))?.into_iter().flatten() {
        if entry?.path().extension().is_some_and(|extension| extension == "sst") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Truncates the MANIFEST at the first edit that was torn by a power failure, and keeps a copy of
/// the original file.
///
/// The sync of the torn edits never returned, so the data that they added is still in the shared
/// log and the stages. If the MANIFEST cannot be read at all, it is left for RocksDB to report.
///
/// # Errors
/// Returns [`ErrorKind::InvalidData`] if the MANIFEST is missing, or if edits that must have been
/// synced are corrupted. The file is left unchanged in that case.
pub(super) fn truncate_torn_end(db: &Path) -> io::Result<()> {
    let Some(path) = current_manifest(db)? else { return Ok(()) };
    let Ok(manifest) = fs::read(&path) else { return Ok(()) };
    let Some(damage) = find_corruption(&manifest) else { return Ok(()) };

    // A power failure can only tear the last few edits. Anything else is real corruption.
    if damage.edits_before < SYNCED_EDITS_MIN || damage.edits_after > UNSYNCED_EDITS_MAX {
        let path = path.display();
        let offset = damage.offset;
        let what = format!("{path} is damaged at byte {offset}, and not by a power failure");
        return Err(io::Error::new(ErrorKind::InvalidData, what));
    }

    fs::write(db.with_file_name(TORN_COPY), &manifest)?;
    let file = OpenOptions::new().write(true).open(&path)?;
    file.set_len(damage.offset as u64)?;
    file.sync_all()
}

/// A description of the first corrupted region in a MANIFEST.
#[derive(Debug, PartialEq, Eq)]
struct Corruption {
    /// The offset of the first incomplete edit.
    offset: usize,
    edits_before: usize,
    /// The number of valid edits after the corrupted region. Counting stops at one more than
    /// [`UNSYNCED_EDITS_MAX`].
    edits_after: usize,
}

fn find_corruption(manifest: &[u8]) -> Option<Corruption> {
    let mut offset = 0;
    let mut at = 0;
    let mut edits_before = 0;
    while let Some((kind, end)) = read_fragment(manifest, at) {
        at = end;
        if [FULL, LAST].contains(&kind) {
            offset = end;
            edits_before += 1;
        }
    }
    if offset == manifest.len() {
        return None;
    }

    // The corrupted fragment's length cannot be trusted, so the next fragment may start at any
    // byte.
    let mut edits_after = 0;
    while at < manifest.len() && edits_after <= UNSYNCED_EDITS_MAX {
        let Some((kind, end)) = read_fragment(manifest, at) else {
            at += 1;
            continue;
        };
        at = end;
        edits_after += usize::from([FULL, FIRST].contains(&kind));
    }

    Some(Corruption { offset, edits_before, edits_after })
}

/// Reads the fragment at offset `at`. Returns its type and the offset of the next fragment.
fn read_fragment(manifest: &[u8], at: usize) -> Option<(u8, usize)> {
    let block_end = (at / BLOCK_BYTES + 1) * BLOCK_BYTES;
    let block = &manifest[at..block_end.min(manifest.len())];
    let [c0, c1, c2, c3, l0, l1, kind] = *block.first_chunk::<HEADER_BYTES>()?;
    let len = HEADER_BYTES + usize::from(u16::from_le_bytes([l0, l1]));
    if !(FULL..=LAST).contains(&kind) {
        return None;
    }

    // The checksum covers the type and the data, and is stored in masked form.
    let checksum = crc32c(block.get(HEADER_BYTES - 1..len)?);
    let masked = checksum.rotate_right(15).wrapping_add(0xa282_ead8);
    if masked != u32::from_le_bytes([c0, c1, c2, c3]) {
        return None;
    }

    let end = at + len;
    let is_full = block_end - end < HEADER_BYTES;
    Some((kind, if is_full { block_end.min(manifest.len()) } else { end }))
}

/// Computes CRC-32C, the checksum that RocksDB's files use. `crc32fast` uses a different
/// polynomial.
fn crc32c(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ if crc & 1 == 1 { 0x82f6_3b78 } else { 0 };
    !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_storage::engine::{Edit, Engine, Reader, WriteBatch};

    use super::*;
    use crate::rocks::{RocksEngine, RocksOptions};

    const KEY: &[u8] = b"flushes";

    /// Flushes an engine `times` times, each time with a different value. Returns the MANIFEST's
    /// path and its length after each flush.
    fn flush(engine: &Path, times: u8) -> (PathBuf, Vec<usize>) {
        let opened = RocksEngine::open(engine, RocksOptions::default()).expect("open");
        let mut lengths = Vec::new();
        for value in 1..=times {
            let edit = Edit::Put { key: Bytes::from_static(KEY), value: Bytes::from(vec![value]) };
            opened.write(WriteBatch { edits: vec![edit] }).expect("write");
            opened.flush().expect("flush");
            let manifest = current_manifest(&engine.join("db"))
                .ok()
                .flatten()
                .expect("an open engine has one");
            lengths.push(fs::read(manifest).expect("read").len());
        }
        (
            current_manifest(&engine.join("db")).ok().flatten().expect("a closed engine has one"),
            lengths,
        )
    }

    #[test]
    fn crc32c_has_the_standard_check_value() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
    }

    #[test]
    fn complete_and_empty_manifests_are_intact() {
        let dir = tempfile::tempdir().expect("a directory");
        let (manifest, lengths) = flush(dir.path(), 3);
        let manifest = fs::read(manifest).expect("read");
        assert_eq!(manifest.len(), lengths[2]);
        assert_eq!(find_corruption(&manifest), None);
        assert_eq!(find_corruption(&[]), None);
        assert_eq!(
            find_corruption(&[0; 100]),
            Some(Corruption { offset: 0, edits_before: 0, edits_after: 0 })
        );
    }

    #[test]
    fn torn_edit_is_corrupted_from_its_first_byte() {
        let dir = tempfile::tempdir().expect("a directory");
        let (manifest, lengths) = flush(dir.path(), 3);
        let whole = fs::read(manifest).expect("read");

        // A flush may write several edits.
        let Corruption { offset: last, edits_before, .. } =
            find_corruption(&whole[..whole.len() - 1]).expect("the last edit is incomplete");
        assert!(last >= lengths[1], "{last} is in the last of {lengths:?}");

        for at in last + 1..whole.len() {
            let mut without_end = whole.clone();
            let mut without_begin = whole.clone();
            without_end[at..].fill(0);
            without_begin[last..at].fill(0);
            for torn in [&whole[..at], &without_end, &without_begin] {
                let expected = Corruption { offset: last, edits_before, edits_after: 0 };
                assert_eq!(find_corruption(torn), (torn != whole).then_some(expected), "at {at}");
            }
        }
    }

    #[test]
    fn engine_opens_without_the_torn_edit() {
        let dir = tempfile::tempdir().expect("a directory");
        let (manifest, lengths) = flush(dir.path(), 3);
        let mut torn = fs::read(&manifest).expect("read");
        torn[lengths[1] + 20..].fill(0);
        fs::write(&manifest, &torn).expect("write");
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        assert_eq!(engine.get(KEY).expect("get").as_deref(), Some(&[2][..]));
        assert_eq!(fs::read(dir.path().join(TORN_COPY)).expect("a copy"), torn);
    }

    #[test]
    fn corrupted_file_list_is_rejected_even_if_few_edits_follow() {
        let dir = tempfile::tempdir().expect("a directory");
        flush(dir.path(), 2);
        let (manifest, _) = flush(dir.path(), 0);
        let mut damaged = fs::read(&manifest).expect("read");
        damaged[100] ^= 1;
        fs::write(&manifest, &damaged).expect("write");
        RocksEngine::open(dir.path(), RocksOptions::default()).expect_err("damage");
        assert_eq!(fs::read(&manifest).expect("read"), damaged);
    }

    #[test]
    fn corrupted_synced_edits_are_rejected_and_the_file_is_unchanged() {
        let dir = tempfile::tempdir().expect("a directory");
        let (manifest, lengths) = flush(dir.path(), 12);
        let mut damaged = fs::read(&manifest).expect("read");
        damaged[lengths[0] + 20] ^= 1;
        fs::write(&manifest, &damaged).expect("write");
        let refused = RocksEngine::open(dir.path(), RocksOptions::default()).expect_err("damage");
        let expected = format!("is damaged at byte {}, and not by a power failure", lengths[0]);
        assert!(refused.source.to_string().contains(&expected), "{}", refused.source);
        assert_eq!(fs::read(&manifest).expect("read"), damaged);
    }
}
