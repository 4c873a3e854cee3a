//! Flushes that proceed even when compactions have fallen behind.
//!
//! Normally a flush waits until its output file would not slow down writes. That turns RocksDB's
//! gradual slowdown into a full stall that lasts as long as a compaction. The `rocksdb` crate does
//! not expose the option that disables this wait, so this module calls the C API directly.

use std::ptr;

use flin_storage::engine::{EngineError, Result};
use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB};

use super::files::take_error;

/// Starts flushing all memtables. If `waits` is set, blocks until they are on disk.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn flush_despite_backlog(db: &DB, waits: bool) -> Result<()> {
    let mut error = ptr::null_mut();
    // SAFETY: `db` outlives the call, and the options are not used after they are destroyed.
    unsafe {
        let options = ffi::rocksdb_flushoptions_create();
        ffi::rocksdb_flushoptions_set_wait(options, waits.into());
        ffi::rocksdb_flushoptions_set_allow_write_stall(options, 1);
        ffi::rocksdb_flush(db.as_raw_ptr(), options, &raw mut error);
        ffi::rocksdb_flushoptions_destroy(options);
        take_error(error).map_err(|why| EngineError::new("flush the engine", why))
    }
}
