//! Limits blob file garbage collection to what fits in the free disk space.
//!
//! A compaction copies the live values that it encounters in the oldest blob files, and a blob file
//! is only deleted once it has no live values left. Every file contains values from all groups, so
//! the copies can take up as much space as all of those files combined. They never exceed the live
//! values of the whole database, so files that are mostly garbage can be collected on a full disk.
//!
//! RocksDB only counts dead values during compactions, not when an install drops whole tables.
//! After such an install, all blob files are therefore collected once. An empty marker file records
//! that this collection is pending, so that it resumes after a restart. Collection is paused during
//! the install, because values that are about to be dropped would be copied as if they were live.

use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use rocksdb::{DB, Options};

use super::files::live_files;
use super::options::compact_options;

/// The fraction of blob files, oldest first, whose live values automatic compactions copy.
const AGE_CUTOFF: f64 = 0.25;

/// The maximum number of consecutive passes that fail to free an old file. One pass is enough
/// unless the disk is short of space for the copies.
const FUTILE_PASSES_MAX: u32 = 4;

/// The marker file that exists while there is uncounted garbage.
const MARKER: &str = "uncounted-garbage";

/// The blob garbage collection state of one database.
#[derive(Debug)]
pub(super) struct BlobGc {
    state: Mutex<State>,
    marker: PathBuf,
}

#[derive(Debug)]
struct State {
    free_bytes: u64,
    /// The age cutoff that is currently set in RocksDB.
    cutoff: f64,
    /// The number of installs that are currently pausing collection.
    pauses: usize,
    uncounted: Option<UncountedGarbage>,
}

/// A set of blob files that contain dead values that RocksDB does not know about.
#[derive(Debug)]
struct UncountedGarbage {
    newest_file: u64,
    /// The number of these files that remained before the last pass.
    files: usize,
    passes_left: u32,
}

impl State {
    /// Returns the largest fraction of blob files whose live values fit in half of the free space.
    fn cutoff_max(&self, db: &DB) -> f64 {
        let file_bytes = file_bytes(db);
        let live_bytes = file_bytes.saturating_sub(garbage_bytes(db));
        if live_bytes <= self.free_bytes / 2 {
            return 1.0;
        }
        cutoff_within_free_space(1.0, self.free_bytes, file_bytes)
    }
}

impl BlobGc {
    /// Creates the collector, which keeps its marker file in `dir`, and sets the initial cutoff
    /// in `options` for a database that has the given `blob_files`. Their garbage is unknown until
    /// the database is open, so all their values count as live.
    pub(super) fn configure(
        options: &mut Options,
        dir: &Path,
        blob_files: &[DirEntry],
        free_bytes: u64,
    ) -> Self {
        let sizes = blob_files.iter().flat_map(DirEntry::metadata).map(|file| file.len());
        let cutoff = cutoff_within_free_space(AGE_CUTOFF, free_bytes, sizes.sum());
        options.set_blob_gc_age_cutoff(cutoff);

        let state = State { free_bytes, cutoff, pauses: 0, uncounted: None };
        BlobGc { state: Mutex::new(state), marker: dir.join(MARKER) }
    }

    /// Adjusts the cutoff to the garbage in the open database, and resumes collecting any uncounted
    /// garbage that was left before a restart.
    pub(super) fn resume(&self, db: &DB) {
        self.set_cutoff(db, AGE_CUTOFF);
        if self.marker.exists() {
            self.note_dropped_tables(db);
        }
    }

    pub(super) fn set_free_space(&self, db: &DB, bytes: u64) {
        self.state.lock().expect(POISONED).free_bytes = bytes;
        self.set_cutoff(db, AGE_CUTOFF);
    }

    /// Compacts the keys `from..to`, and collects as many blob files as the free space allows.
    pub(super) fn reclaim(&self, db: &DB, from: &[u8], to: &[u8]) {
        let bytes_before = file_bytes(db);
        let first_cutoff = self.set_cutoff(db, 1.0);
        db.compact_range_opt(Some(from), Some(to), &compact_options(self.is_worth_forcing(db)));
        self.note_used_space(file_bytes(db).saturating_sub(bytes_before));

        // The compaction has counted the dead blobs, which may show that more live ones fit.
        if self.set_cutoff(db, 1.0) > first_cutoff && self.is_worth_forcing(db) {
            db.compact_range_opt(Some(from), Some(to), &compact_options(true));
        }
        self.set_cutoff(db, AGE_CUTOFF);
    }

    /// Deducts `bytes` from the free space, until the next measurement.
    fn note_used_space(&self, bytes: u64) {
        let mut state = self.state.lock().expect(POISONED);
        state.free_bytes = state.free_bytes.saturating_sub(bytes);
    }

    /// Sets the fraction of blob files to collect to `wanted`, or to less if the copies might not
    /// fit in half of the free space. Returns the fraction.
    pub(super) fn set_cutoff(&self, db: &DB, wanted: f64) -> f64 {
        let mut state = self.state.lock().expect(POISONED);
        let cutoff = if state.pauses > 0 { 0.0 } else { wanted.min(state.cutoff_max(db)) };

        let option = [("blob_garbage_collection_age_cutoff", &*cutoff.to_string())];
        // If this fails, the next call retries it.
        if cutoff != state.cutoff && db.set_options(&option).is_ok() {
            state.cutoff = cutoff;
        }
        state.cutoff
    }

    /// Runs `work` with collection paused, so that compactions copy no values in the meantime.
    pub(super) fn paused(&self, db: &DB, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.state.lock().expect(POISONED).pauses += 1;
        self.set_cutoff(db, 0.0);
        let done = work();
        self.state.lock().expect(POISONED).pauses -= 1;
        self.set_cutoff(db, AGE_CUTOFF);
        done
    }

    /// Returns whether it is worth compacting tables just to collect the blob values that they
    /// refer to. That is the case if the blob files contain enough garbage and there is space to
    /// collect at least one file.
    fn is_worth_forcing(&self, db: &DB) -> bool {
        let files = file_count(db) as f64;
        let state = self.state.lock().expect(POISONED);
        files * state.cutoff >= 1.0
            && (state.uncounted.is_some() || garbage_bytes(db) > file_bytes(db) / 16)
    }

    /// Records that tables were dropped without a compaction. This only matters if blob files make
    /// up a significant part of the database.
    pub(super) fn note_dropped_tables(&self, db: &DB) {
        if file_bytes(db) > property(db, "rocksdb.live-sst-files-size") / 16
            && let Some(newest_file) = file_numbers(db).max()
        {
            let mut state = self.state.lock().expect(POISONED);
            let files = usize::MAX;
            let passes_left = FUTILE_PASSES_MAX;
            state.uncounted = Some(UncountedGarbage { newest_file, files, passes_left });
            // If the marker cannot be written, the only cost is wasted space, and only after a
            // restart.
            let _ = fs::write(&self.marker, []);
        }
    }

    /// Returns whether another pass over all tables should run to collect the garbage that dropped
    /// tables left behind.
    pub(super) fn should_run_pass(&self, db: &DB) -> bool {
        let mut state = self.state.lock().expect(POISONED);
        // Postpone collection while there is not enough space to copy even one file.
        let has_space = state.cutoff_max(db) * file_count(db).max(1) as f64 >= 1.0;
        let can_collect = has_space && state.pauses == 0;
        let Some(garbage) = state.uncounted.take_if(|_| can_collect) else { return false };

        let files = file_numbers(db).filter(|number| *number <= garbage.newest_file).count();
        let passes_left =
            if files < garbage.files { FUTILE_PASSES_MAX } else { garbage.passes_left - 1 };
        if files == 0 || passes_left == 0 {
            let _ = fs::remove_file(&self.marker);
            return false;
        }

        state.uncounted = Some(UncountedGarbage { files, passes_left, ..garbage });
        true
    }
}

/// Returns the fraction of blob files to collect, given their total size `file_bytes`. This is
/// `wanted`, capped so that the files fit in half of the free space.
fn cutoff_within_free_space(wanted: f64, free_bytes: u64, file_bytes: u64) -> f64 {
    let fitting = (free_bytes / 2).max(1) as f64 / file_bytes.max(1) as f64;
    // Round down to a power of two so that the value rarely changes, because RocksDB writes a file
    // every time an option changes.
    wanted.min(fitting.log2().floor().exp2())
}

fn file_numbers(db: &DB) -> impl Iterator<Item = u64> {
    let files = live_files(db).unwrap_or_default().into_iter();
    files.filter_map(|file| file.name.strip_suffix(".blob")?.parse().ok())
}

fn file_count(db: &DB) -> u64 {
    property(db, "rocksdb.num-blob-files")
}

/// Returns the size of the dead values that compactions have counted so far.
fn garbage_bytes(db: &DB) -> u64 {
    property(db, "rocksdb.live-blob-file-garbage-size")
}

pub(super) fn file_bytes(db: &DB) -> u64 {
    property(db, "rocksdb.live-blob-file-size")
}

pub(super) fn property(db: &DB, name: &str) -> u64 {
    db.property_int_value(name).ok().flatten().unwrap_or(0)
}

const POISONED: &str = "nothing panics while it holds the age cutoff";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rocks::files::blob_files;

    #[test]
    fn first_compactions_copy_no_more_than_the_free_disk_space_allows() {
        let dir = tempfile::tempdir().expect("a directory");
        let first_cutoff = |free| {
            let files = blob_files(dir.path());
            let gc = BlobGc::configure(&mut Options::default(), dir.path(), &files, free);
            gc.state.into_inner().expect(POISONED).cutoff
        };
        for name in ["1.blob", "2.blob", "3.sst"] {
            fs::write(dir.path().join(name), [0; 800]).expect("a file");
        }
        assert_eq!([u64::MAX, 800, 400].map(first_cutoff), [AGE_CUTOFF, 0.25, 0.125]);
    }
}
