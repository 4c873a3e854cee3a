//! Manages the database's files: where compactions split them, how external files are ingested, and
//! whether any files are missing.
//!
//! The `rocksdb` crate does not fully expose these features, so this module calls the C API
//! directly.

use std::ffi::{CStr, CString, c_char};
use std::fs::{self, DirEntry};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::ptr;

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB, Options};

/// The length of the partition id at the start of each key.
const PARTITION_BYTES: usize = 2;

/// A table or blob file that is listed in the MANIFEST.
pub(super) struct LiveFile {
    pub(super) name: String,
    pub(super) bytes: u64,
}

/// The levels that ingested files may be placed in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    /// Only the last level. If that is not possible, the ingestion fails without changing anything.
    Last,
    /// The lowest level that can accept the files.
    Any,
}

/// Makes compactions start a new file at each partition boundary.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn split_files_at_partitions(options: &mut Options) {
    // SAFETY: `options` is borrowed exclusively. The handle is not used after it is destroyed, and
    // by then `options` holds its own reference to the factory.
    unsafe {
        let factory = ffi::rocksdb_sst_partitioner_fixed_prefix_factory_create(PARTITION_BYTES);
        ffi::rocksdb_options_set_sst_partitioner_factory(options.as_raw_ptr(), factory);
        ffi::rocksdb_sst_partitioner_factory_destroy(factory);
    }
}

/// Moves `files` into the database atomically and durably. The files are also visible to views that
/// are already open. Hiding them would require a sequence number, and RocksDB would later rewrite
/// the files just to drop that number.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn ingest(db: &DB, files: &[PathBuf], level: Level) -> io::Result<()> {
    if files.is_empty() {
        return Ok(());
    }

    let paths = files.iter().map(|path| CString::new(path.as_os_str().as_bytes()));
    let paths: Vec<CString> = paths.collect::<Result<_, _>>()?;
    let paths: Vec<_> = paths.iter().map(|path| path.as_ptr()).collect();

    let mut error = ptr::null_mut();
    // SAFETY: `db` and the strings outlive the call, and the options are not used after they are
    // destroyed.
    unsafe {
        let options = ffi::rocksdb_ingestexternalfileoptions_create();
        ffi::rocksdb_ingestexternalfileoptions_set_move_files(options, 1);
        ffi::rocksdb_ingestexternalfileoptions_set_snapshot_consistency(options, 0);
        let is_strict = (level == Level::Last).into();
        ffi::rocksdb_ingestexternalfileoptions_set_fail_if_not_bottommost_level(options, is_strict);
        let db = db.as_raw_ptr();
        let count = paths.len();
        ffi::rocksdb_ingest_external_file(db, paths.as_ptr(), count, options, &raw mut error);
        ffi::rocksdb_ingestexternalfileoptions_destroy(options);
        take_error(error)
    }
}

/// Checks that every file exists and has the expected size. When the number of open files is
/// limited, RocksDB itself checks only 16 files.
pub(super) fn check_all(db: &DB) -> io::Result<()> {
    let check = |LiveFile { name, bytes }| {
        let path = db.path().join(name);
        let what = match fs::metadata(&path) {
            Ok(found) if found.len() == bytes => return Ok(()),
            Ok(found) => format!("has {} bytes instead of {bytes}", found.len()),
            Err(error) if error.kind() == ErrorKind::NotFound => "is missing".to_owned(),
            Err(error) => return Err(error),
        };
        Err(io::Error::new(ErrorKind::InvalidData, format!("{} {what}", path.display())))
    };

    // A compaction may already be running, so stop it from deleting files during the check.
    db.disable_file_deletions().map_err(io::Error::other)?;
    let checked = live_files(db).and_then(|files| files.into_iter().try_for_each(check));
    checked.and(db.enable_file_deletions().map_err(io::Error::other))
}

/// Lists the blob files in `dir`, whether or not the MANIFEST lists them. Entries that cannot be
/// read are omitted.
pub(super) fn blob_files(dir: &Path) -> Vec<DirEntry> {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    files.filter(|file| file.file_name().as_bytes().ends_with(b".blob")).collect()
}

/// Lists the database's tables and blob files.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn live_files(db: &DB) -> io::Result<Vec<LiveFile>> {
    let mut error = ptr::null_mut();
    // SAFETY: `db` outlives the call. The options and the list are not used after they are
    // destroyed, and each name is copied before the list is destroyed.
    let mut files = unsafe {
        let options = ffi::rocksdb_livefiles_storage_info_options_create();
        // The maximum threshold ensures that listing the files never triggers a flush.
        ffi::rocksdb_livefiles_storage_info_options_set_wal_size_for_flush(options, u64::MAX);
        let list =
            ffi::rocksdb_get_livefiles_storage_info(db.as_raw_ptr(), options, &raw mut error);
        ffi::rocksdb_livefiles_storage_info_options_destroy(options);
        take_error(error)?;

        let file = |index| {
            let name = ffi::rocksdb_livefiles_storage_info_relative_filename(list, index);
            let bytes = ffi::rocksdb_livefiles_storage_info_size(list, index);
            LiveFile { name: CStr::from_ptr(name).to_string_lossy().into_owned(), bytes }
        };
        let files: Vec<_> =
            (0..ffi::rocksdb_livefiles_storage_info_count(list)).map(file).collect();
        ffi::rocksdb_livefiles_storage_info_destroy(list);
        files
    };

    files.retain(|file| file.name.ends_with(".sst") || file.name.ends_with(".blob"));
    Ok(files)
}

/// Converts the error output of a C API call into a `Result`.
///
/// # Safety
/// `error` must be null or the string that the call returned. This function frees the string.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) unsafe fn take_error(error: *mut c_char) -> io::Result<()> {
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: the caller guarantees that `error` is a valid string. It is copied before it is
    // freed.
    unsafe {
        let why = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());
        Err(io::Error::other(why))
    }
}
