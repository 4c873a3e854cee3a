//! The files of the database: where they are cut, how they are added, and whether all are there.
//!
//! The crate `rocksdb` offers none of this fully, so this module calls the C API.

use std::ffi::{CStr, CString, c_char};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::{fs, ptr};

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB, Options};

/// The length of the partition at the beginning of each key.
const PARTITION_BYTES: usize = 2;

/// A table or a blob file, as the MANIFEST lists it.
pub(super) struct LiveFile {
    pub(super) name: String,
    pub(super) bytes: u64,
}

/// Where ingested files may go.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    /// Only to the last level. Otherwise the ingestion fails, and changes nothing.
    Last,
    /// To the lowest level that can take them.
    Any,
}

/// Has compactions begin a new file for each partition.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn cut_at_partitions(options: &mut Options) {
    // SAFETY: `options` is borrowed exclusively. The handle is used only before it is destroyed,
    // and `options` then has its own reference to the factory.
    unsafe {
        let factory = ffi::rocksdb_sst_partitioner_fixed_prefix_factory_create(PARTITION_BYTES);
        ffi::rocksdb_options_set_sst_partitioner_factory(options.as_raw_ptr(), factory);
        ffi::rocksdb_sst_partitioner_factory_destroy(factory);
    }
}

/// Moves `files` into the database, atomically and durably. Open views see them too: with a
/// sequence number that hid them, RocksDB would later write them again only to drop that number.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn ingest(db: &DB, files: &[PathBuf], level: Level) -> io::Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    let paths = files.iter().map(|path| CString::new(path.as_os_str().as_bytes()));
    let paths: Vec<CString> = paths.collect::<Result<_, _>>()?;
    let paths: Vec<_> = paths.iter().map(|path| path.as_ptr()).collect();
    let mut error = ptr::null_mut();
    // SAFETY: `db` and the strings are alive during the call, and the options are used only before
    // they are destroyed.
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

/// Checks the name and size of every file. With a limit on open files, RocksDB checks only 16 of
/// them.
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

    // A compaction may have begun.
    db.disable_file_deletions().map_err(io::Error::other)?;
    let checked = live_files(db).and_then(|files| files.into_iter().try_for_each(check));
    checked.and(db.enable_file_deletions().map_err(io::Error::other))
}

/// The tables and blob files.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn live_files(db: &DB) -> io::Result<Vec<LiveFile>> {
    let mut error = ptr::null_mut();
    // SAFETY: `db` is alive during the call. The options and the list are used only before they are
    // destroyed, and each name is copied before that.
    let mut files = unsafe {
        let options = ffi::rocksdb_livefiles_storage_info_options_create();
        // This means that it never flushes.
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

/// The outcome of a call of the C API.
///
/// # Safety
/// `error` is null, or the string that the call has returned. It is freed here.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) unsafe fn take_error(error: *mut c_char) -> io::Result<()> {
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: as the caller guarantees. The string is copied before it is freed.
    unsafe {
        let why = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());
        Err(io::Error::other(why))
    }
}
