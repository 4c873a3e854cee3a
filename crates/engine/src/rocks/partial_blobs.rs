//! Removes the blob files that an interrupted flush or compaction left half written.
//!
//! RocksDB deletes unreferenced files when it opens, except for blob files without a footer, which
//! it assumes are still being written. Without this module, every crash during a flush could
//! permanently leak the disk space of one blob file.
//!
//! Invariant: **a file is removed only if it existed before the database was opened, the MANIFEST
//! does not list it, and it has no footer.**

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rocksdb::DB;

use super::files::live_files;

const FOOTER_BYTES: u64 = 32;
/// The first bytes of a footer.
const FOOTER_MAGIC: [u8; 4] = 0x0024_8f37_u32.to_le_bytes();

/// The blob files that had no footer before the database was opened.
pub(super) struct PartialBlobs {
    paths: Vec<PathBuf>,
}

impl PartialBlobs {
    /// Finds the files in `dir`, whose database must not be open. Unreadable files are ignored.
    pub(super) fn find(dir: &Path) -> Self {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let paths = entries
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "blob"))
            .filter(|path| matches!(has_footer(path), Ok(false)))
            .collect();
        PartialBlobs { paths }
    }

    /// Removes the files that the opened database does not use.
    pub(super) fn remove(self, db: &DB) -> io::Result<()> {
        if self.paths.is_empty() {
            return Ok(());
        }

        // A live file without a footer is corrupted, and its values may still be readable.
        let live = live_files(db)?;
        let is_live = |path: &Path| live.iter().any(|file| path.ends_with(&file.name));

        for path in self.paths.iter().filter(|path| !is_live(path)) {
            match fs::remove_file(path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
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
    use flin_storage::engine::{Edit, Engine as _, Reader as _, WriteBatch};

    use super::*;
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
