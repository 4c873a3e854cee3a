//! Limits the garbage collection of blob files to what the disk has room for.
//!
//! A compaction copies the live values that it meets in the oldest blob files, and a file is deleted only when none
//! is left in it. Each file has values of all groups, so the copies can take as much space as all of these files.

use std::sync::Mutex;

use rocksdb::DB;

/// The part of the blob files, from the oldest on, whose live values are copied by automatic compactions.
pub(super) const AGE_CUTOFF: f64 = 0.25;

/// The garbage collection of one database.
#[derive(Debug)]
pub(super) struct BlobGc(Mutex<State>);

#[derive(Debug)]
struct State {
    free_bytes: u64,
    /// The age cutoff that RocksDB has.
    cutoff: f64,
}

impl BlobGc {
    pub(super) fn new() -> Self {
        BlobGc(Mutex::new(State { free_bytes: u64::MAX, cutoff: AGE_CUTOFF }))
    }

    pub(super) fn set_free_space(&self, db: &DB, bytes: u64) {
        self.0.lock().expect(POISONED).free_bytes = bytes;
        self.set_cutoff(db, AGE_CUTOFF);
    }

    /// Collects up to the part `wanted` of the files, as far as they fit into half of the free space.
    pub(super) fn set_cutoff(&self, db: &DB, wanted: f64) {
        let mut state = self.0.lock().expect(POISONED);
        let fitting = (state.free_bytes / 2).max(1) as f64 / file_bytes(db).max(1) as f64;
        // A power of two changes rarely: RocksDB writes a file for each change of an option.
        let cutoff = wanted.min(fitting.log2().floor().exp2());
        let option = [("blob_garbage_collection_age_cutoff", &*cutoff.to_string())];
        // After a failure the next call tries again.
        if cutoff != state.cutoff && db.set_options(&option).is_ok() {
            state.cutoff = cutoff;
        }
    }

    /// Whether it is worth compacting files only for the values that they refer to: enough of the blob files is dead, and
    /// there is room to collect at least one.
    pub(super) fn is_worth_forcing(&self, db: &DB) -> bool {
        let files = property(db, "rocksdb.num-blob-files") as f64;
        files * self.0.lock().expect(POISONED).cutoff >= 1.0
            && property(db, "rocksdb.live-blob-file-garbage-size") > file_bytes(db) / 16
    }
}

fn file_bytes(db: &DB) -> u64 {
    property(db, "rocksdb.live-blob-file-size")
}

pub(super) fn property(db: &DB, name: &str) -> u64 {
    db.property_int_value(name).ok().flatten().unwrap_or(0)
}

const POISONED: &str = "nothing panics while it holds the age cutoff";
