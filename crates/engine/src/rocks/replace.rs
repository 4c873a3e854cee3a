//! Replaces ranges of the database with staged files, without rewriting the old or the new data.
//!
//! RocksDB only ingests a file into the last level if no higher level overlaps the file's keys and
//! no file in the last level spans them. Otherwise the file ends up in a higher level, and
//! compactions have to copy it down. A few dozen such files in level 0 stall all writes. So instead
//! of covering a partition's old rows with a tombstone, the engine drops their files:
//!
//! 1. Compactions split their output at partition boundaries ([`files`](super::files)), so most
//!    files belong to a single partition. The files inside the replaced ranges are dropped.
//! 2. Level 0 files contain rows from all partitions. A compaction splits them up, and the
//!    resulting files inside the ranges are dropped too.
//! 3. The staged files are ingested. Automatic compactions are paused throughout, because a running
//!    level 0 compaction counts as an overlap.
//!
//! The second step takes most of the time, so it is skipped when it gains nothing. A node that does
//! not have the partitions yet ingests the files immediately. If there are no files for the last
//! level, the partitions are only *cleared*. In that case the first step needs no pause, and if few
//! rows remain afterward, they are covered with tombstones.
//!
//! The first file of a stage may go to any level, where it costs as much as a flush. A small
//! snapshot consists of only that file, so it does not wait for a compaction unless it has to free
//! the space of many old rows.
//!
//! Dropping files ignores RocksDB snapshots and can briefly expose older versions of rows.
//! [`Replacements`] hides both effects from readers.

use std::io;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use flin_data::keys::{partition_of_row, partition_range};
use flin_storage::engine::{Engine, KeyRange, Reader};
use rocksdb::WriteBatch;

use super::RocksEngine;
use super::blob_gc::{file_bytes, property};
use super::files::{Level, ingest};
use super::flush::flush_despite_backlog;
use super::options::{compact_options, without_wal};
#[cfg(doc)]
use super::replacements::Replacements;
use super::stage::FIRST_FILE_BYTES;

/// How long a replacement waits for running compactions to finish. If it gives up, its files may
/// have to be rewritten once.
const COMPACTION_WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl RocksEngine {
    /// Durably replaces `ranges` with the content of `files`. It is safe to repeat this after a
    /// crash.
    pub(super) fn replace(&self, ranges: &[KeyRange], files: &[PathBuf]) -> io::Result<()> {
        let _replacement = self.replacements.begin(ranges);
        let (partitions, others): (Vec<_>, Vec<_>) = ranges.iter().cloned().partition(is_partition);

        // A snapshot's last file contains the group's record, which sorts among the records of
        // other groups.
        let (files, last) = files.split_at(files.len().saturating_sub(1));
        let (first, rest) = files.split_at(files.len().min(1));

        let partitions = join_adjacent(partitions);
        if first.is_empty() {
            self.clear_partitions(&partitions)?;
        } else if !rest.is_empty() || self.may_have_many_rows(&partitions)? {
            self.replace_partitions(&partitions, rest)?;
        } else {
            self.delete_rows(&partitions)?;
        }

        ingest(&self.db, first, Level::Any)?;
        self.delete_rows(&others)?;
        ingest(&self.db, last, Level::Any)?;
        flush_despite_backlog(&self.db, true).map_err(io::Error::other)
    }

    fn clear_partitions(&self, ranges: &[KeyRange]) -> io::Result<()> {
        if ranges.is_empty() {
            return Ok(());
        }
        self.drop_files(ranges)?;
        if self.is_too_small_to_compact(ranges) {
            self.delete_rows(ranges)?;
        } else {
            self.without_compactions(|| self.drop_rows(ranges))?;
        }
        self.blob_gc.note_dropped_tables(&self.db);
        Ok(())
    }

    fn replace_partitions(&self, ranges: &[KeyRange], files: &[PathBuf]) -> io::Result<()> {
        let is_new = self.non_empty_ranges(ranges)?.is_empty();
        let try_last_level = || is_new && ingest(&self.db, files, Level::Last).is_ok();
        if try_last_level() {
            return Ok(());
        }

        self.without_compactions(|| {
            // The first attempt may have failed because of a running compaction.
            if try_last_level() {
                return Ok(());
            }
            self.drop_rows(ranges)?;
            if !is_new {
                self.blob_gc.note_dropped_tables(&self.db);
            }
            ingest(&self.db, files, Level::Any)
        })
    }

    /// Performs the first two steps from the module documentation. Automatic compactions must be
    /// paused.
    fn drop_rows(&self, ranges: &[KeyRange]) -> io::Result<()> {
        self.drop_files(ranges)?;

        let options = compact_options(true);
        for (from, to) in ranges {
            self.db.compact_range_opt(Some(from), Some(to), &options);
        }
        self.drop_files(ranges)?;

        // Rows remain if the compaction failed, which RocksDB's C API does not report, or if
        // another compaction is using their files.
        self.delete_rows(ranges)
    }

    /// Returns whether the old rows in `ranges` may take up more space than a small snapshot. All
    /// blob files count, because any of them may contain the rows' values.
    fn may_have_many_rows(&self, ranges: &[KeyRange]) -> io::Result<bool> {
        let ranges = self.non_empty_ranges(ranges)?;
        let bytes: u64 = ranges.iter().map(|range| self.disk_bytes(range).rows).sum();
        Ok(!ranges.is_empty() && bytes + file_bytes(&self.db) > FIRST_FILE_BYTES as u64)
    }

    /// Returns whether `ranges` take up too little space to be worth a dedicated compaction.
    fn is_too_small_to_compact(&self, ranges: &[KeyRange]) -> bool {
        let bytes: u64 = ranges.iter().map(|range| self.disk_bytes(range).rows).sum();
        bytes < property(&self.db, "rocksdb.live-sst-files-size") / 16
    }

    /// Runs `work` with automatic compactions and blob garbage collection paused.
    fn without_compactions(&self, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let pause = |value| self.db.set_options(&[("disable_auto_compactions", value)]);
        self.blob_gc.paused(&self.db, || {
            pause("true").map_err(io::Error::other)?;
            self.wait_for_compactions();
            work().and(pause("false").map_err(io::Error::other))
        })
    }

    fn wait_for_compactions(&self) {
        let deadline = Instant::now() + COMPACTION_WAIT_TIMEOUT;
        while property(&self.db, "rocksdb.num-running-compactions") > 0 && Instant::now() < deadline
        {
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Drops the files below level 0 that are entirely within `ranges`. RocksDB treats the end of a
    /// range as inclusive, but no row has that key.
    fn drop_files(&self, ranges: &[KeyRange]) -> io::Result<()> {
        for (from, to) in ranges {
            self.db.delete_file_in_range(from, to).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Writes a range tombstone for each range that contains rows.
    fn delete_rows(&self, ranges: &[KeyRange]) -> io::Result<()> {
        let mut batch = WriteBatch::default();
        self.non_empty_ranges(ranges)?
            .into_iter()
            .for_each(|(from, to)| batch.delete_range(from, to));
        if batch.is_empty() {
            return Ok(());
        }
        self.db.write_opt(batch, &without_wal()).map_err(io::Error::other)
    }

    /// Returns the `ranges` that contain at least one row.
    fn non_empty_ranges<'a>(&self, ranges: &'a [KeyRange]) -> io::Result<Vec<&'a KeyRange>> {
        let mut found = Vec::new();
        for range in ranges {
            if self.has_any(&range.0, &range.1).map_err(io::Error::other)? {
                found.push(range);
            }
        }
        Ok(found)
    }
}

fn is_partition(range: &KeyRange) -> bool {
    partition_of_row(&range.0).is_some_and(|partition| partition_range(partition) == *range)
}

fn join_adjacent(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    ranges.dedup_by(|next, joined| {
        let is_adjacent = next.0 == joined.1;
        if is_adjacent {
            joined.1.clone_from(&next.1);
        }
        is_adjacent
    });
    ranges
}

#[cfg(test)]
mod tests;
