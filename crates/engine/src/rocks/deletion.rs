//! Limits the rate at which RocksDB deletes obsolete files.
//!
//! A compaction deletes all of its input files when it finishes. On a file system that discards
//! freed blocks, deleting a gigabyte in one go blocks log syncs for most of a second. RocksDB's
//! `SstFileManager` instead renames the files to `*.trash` and deletes them one by one. The
//! `rocksdb` crate does not expose it, so this module calls the C API directly.

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, Env, Error, Options};

/// The fraction of the database's size that trash files may reach before files are deleted
/// immediately. With the default of 25%, every compaction of a small database would exceed the
/// limit.
const TRASH_RATIO_MAX: f64 = 0.9;

/// Limits the number of bytes per second that a database opened with `options` deletes.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn pace_deletions(options: &mut Options, bytes_per_second: i64) -> Result<(), Error> {
    let env = Env::new()?;
    // SAFETY: `env` and `options` outlive all of these calls, and `options` is borrowed
    // exclusively. The manager keeps a pointer to RocksDB's default environment, which is static.
    // The handle is not used after it is destroyed, and by then `options` holds its own reference
    // to the manager.
    unsafe {
        let manager = ffi::rocksdb_sst_file_manager_create(env.as_raw_ptr());
        ffi::rocksdb_sst_file_manager_set_delete_rate_bytes_per_second(manager, bytes_per_second);
        ffi::rocksdb_sst_file_manager_set_max_trash_db_ratio(manager, TRASH_RATIO_MAX);
        ffi::rocksdb_options_set_sst_file_manager(options.as_raw_ptr(), manager);
        ffi::rocksdb_sst_file_manager_destroy(manager);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rocksdb::DB;

    use super::*;
    use crate::rocks::options::without_wal;

    fn trash(dir: &Path) -> usize {
        let files = dir.read_dir().expect("a directory").map(|file| file.expect("a file").path());
        files.filter(|path| path.extension().is_some_and(|extension| extension == "trash")).count()
    }

    #[test]
    fn compaction_inputs_are_deleted_gradually_and_cleaned_up_on_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_disable_auto_compactions(true);
        pace_deletions(&mut options, 1).expect("an environment");
        let db = DB::open(&options, dir.path()).expect("open");

        for version in 0..5 {
            // With a single key, the files would not overlap and would be moved instead of merged.
            for key in ["key", "other"] {
                db.put_opt(key, [version], &without_wal()).expect("write");
            }
            db.flush().expect("flush");
        }

        db.compact_range(None::<&str>, None::<&str>);
        drop((db, options));
        assert!(trash(dir.path()) >= 4, "{}", trash(dir.path()));

        let db = DB::open_default(dir.path()).expect("open");
        assert_eq!(trash(dir.path()), 0);
        assert_eq!(db.get("key").expect("read"), Some(vec![4]));
    }
}
