//! Flushes that go on while compactions are behind.
//!
//! A flush usually waits until its file would not slow down writes. That turns RocksDB's gradual
//! slowdown into a stop for as long as a compaction takes. The crate `rocksdb` does not offer the
//! option against it, so this module calls the C API.

use std::ptr;

use flin_storage::engine::{EngineError, Result};
use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB};

use super::files::take_error;

/// Begins to flush all memtables. With `waits` it returns once they are on the disk.
#[expect(unsafe_code, reason = "the C API has no safe binding")]
pub(super) fn flush_despite_backlog(db: &DB, waits: bool) -> Result<()> {
    let mut error = ptr::null_mut();
    // SAFETY: `db` is alive during the call, and the options are used only before they are
    // destroyed.
    unsafe {
        let options = ffi::rocksdb_flushoptions_create();
        ffi::rocksdb_flushoptions_set_wait(options, waits.into());
        ffi::rocksdb_flushoptions_set_allow_write_stall(options, 1);
        ffi::rocksdb_flush(db.as_raw_ptr(), options, &raw mut error);
        ffi::rocksdb_flushoptions_destroy(options);
        take_error(error).map_err(|why| EngineError::new("flush the engine", why))
    }
}
