//! Tests that a node notices the failure of its engine.

use std::path::Path;

use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::row_cache::{RowCache, RowCacheOptions};
use flin_fakes::{MemoryDisk, MemoryEngine};
use flin_groups::raft::log_compaction::flush;
use flin_storage::engine::{Edit, Engine, WriteBatch};

#[test]
fn failed_flush_stops_a_node_that_receives_no_more_writes() {
    let options = LogOptions { segment_bytes: 1 << 16, prefill: false, ..LogOptions::default() };
    let log = SharedLog::open(MemoryDisk::new(), Path::new("/log"), options).expect("open");

    let below = MemoryEngine::new();
    let options = RowCacheOptions { dirty_bytes: 1 << 20, cache_bytes: 1 << 20 };
    let engine = RowCache::new(below.clone(), options);
    let put = Edit::Put { key: "a".into(), value: "1".into() };
    engine.write(WriteBatch { edits: vec![put] }).expect("write");
    assert!(flush(&engine, &log, 1 << 30).is_ok());

    below.set_failing(true);
    assert!(engine.flush().is_err());
    below.set_failing(false);
    assert!(flush(&engine, &log, 1 << 30).is_err());
}
