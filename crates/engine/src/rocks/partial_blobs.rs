//! Removes the blob files that an interrupted flush or compaction left half written.
//!
//! RocksDB deletes unreferenced files when it opens, except for blob files without a footer, which
//! it assumes are still being written. Without this module, every crash during a flush could
//! permanently leak the disk space of one blob file.
//!
//! Invariant: **a file is removed only if it existed before the database was opened, the MANIFEST
//! does not list it, and it has no footer.**

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs::{self, DirEntry, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rocksdb::DB;

use super::files::live_files;

const FOOTER_BYTES: u64 = 32;
/// The first bytes of a footer.
const FOOTER_MAGIC: [u8; 4] = 0x0024_8f37_u32.to_le_bytes();

/// Removes the partial files among `old_files`, which must have been listed before `db` was opened.
/// A newer file without a footer is still being written. RocksDB numbers its new files above all
/// the files that it finds, so a new file never has the name of an old one.
pub(super) fn remove(db: &DB, old_files: &[DirEntry]) -> io::Result<()> {
    // A live file without a footer is corrupted, and its values may still be readable.
    let live: HashSet<OsString> =
        live_files(db)?.into_iter().map(|file| file.name.into()).collect();
    let unlisted = old_files.iter().filter(|file| !live.contains(&file.file_name()));

    // A file that cannot be read is kept.
    for path in unlisted.map(DirEntry::path).filter(|path| matches!(has_footer(path), Ok(false))) {
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn has_footer(path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    let Some(offset) = file.metadata()?.len().checked_sub(FOOTER_BYTES) else {
        return Ok(false);
    };

    let mut magic = [0; FOOTER_MAGIC.len()];
    file.read_exact_at(&mut magic, offset)?;
    Ok(magic == FOOTER_MAGIC)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use flin_storage::engine::{Edit, Engine as _, Reader as _, WriteBatch};

    use super::*;
    use crate::rocks::files::blob_files;
    use crate::rocks::{RocksEngine, RocksOptions};

    const KEY: &[u8] = b"\0\x01key";

    /// Creates an engine with one large value, and returns the path of its blob file.
    fn create_blob(dir: &Path) -> PathBuf {
        let engine = RocksEngine::open(dir, RocksOptions::default()).expect("open");
        let edits = vec![Edit::Put { key: KEY.into(), value: vec![7; 100_000].into() }];
        engine.write(WriteBatch { edits }).expect("write");
        engine.db.flush().expect("flush");

        let files = live_files(&engine.db).expect("list the files");
        let blob = files.iter().find(|file| file.name.ends_with(".blob")).expect("a blob file");
        engine.db.path().join(&blob.name)
    }

    #[test]
    fn opening_removes_partial_blob_files_and_keeps_the_data() {
        let dir = tempfile::tempdir().expect("a directory");
        let live = create_blob(dir.path());
        let content = fs::read(&live).expect("read");

        let partial = live.with_file_name("000900.blob");
        let empty = live.with_file_name("000901.blob");
        fs::write(&partial, &content[..content.len() / 2]).expect("write");
        fs::write(&empty, []).expect("write");

        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        assert!(!partial.exists() && !empty.exists());
        assert_eq!(engine.get(KEY).expect("read"), Some(vec![7; 100_000].into()));
    }

    #[test]
    fn blob_file_that_is_created_after_opening_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let live = create_blob(dir.path());
        let old_files = blob_files(&dir.path().join("db"));
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");

        let unfinished = live.with_file_name("000900.blob");
        fs::write(&unfinished, [7; 100]).expect("write");
        remove(&engine.db, &old_files).expect("remove");
        assert!(unfinished.exists());
    }

    #[test]
    fn unlisted_blob_file_with_a_footer_is_left_to_rocksdb() {
        let dir = tempfile::tempdir().expect("a directory");
        let live = create_blob(dir.path());
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");

        let complete = live.with_file_name("000900.blob");
        let partial = live.with_file_name("000901.blob");
        fs::copy(&live, &complete).expect("copy");
        fs::write(&partial, [7; 100]).expect("write");
        remove(&engine.db, &blob_files(engine.db.path())).expect("remove");
        assert!(complete.exists() && !partial.exists());
    }

    #[test]
    fn live_blob_file_with_a_corrupted_footer_is_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let live = create_blob(dir.path());
        assert!(has_footer(&live).expect("read"));

        let mut content = fs::read(&live).expect("read");
        let footer = content.len() - FOOTER_BYTES as usize;
        content[footer..].fill(0);
        fs::write(&live, &content).expect("write");

        let _engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        assert_eq!(fs::read(&live).expect("read"), content);
    }
}
