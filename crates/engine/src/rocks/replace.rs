//! Replaces ranges of the database by staged files, without writing old or new data again.
//!
//! RocksDB ingests a file into the last level only if nothing above overlaps its keys, and no file
//! of that level spans them. Any other file ends in a higher level, from where compactions copy it
//! down. In level 0, a few dozen of them stop all writes. So the old rows of a partition are not
//! covered by a tombstone. Their files are dropped:
//!
//! 1. Compactions cut their output at the end of each partition ([`files`](super::files)), so most
//!    files belong to one partition. Those of the ranges are dropped.
//! 2. The files of level 0 have rows of all partitions. A compaction divides them, and the parts
//!    are dropped too.
//! 3. The staged files are ingested. Automatic compactions pause for all this, because one from
//!    level 0 counts as an overlap.
//!
//! Most of the time goes to the second step, so it is left out where it gains nothing. A node that
//! does not have the partitions ingests at once. Without files for the last level the partitions
//! are only *cleared*: the first step then needs no pause, and tombstones cover what is left, if
//! that is little.
//!
//! The first file of a stage may go to any level, where it costs as much as a flush. A small
//! snapshot has no other, so it waits for no compaction, unless it has to free the space of many
//! old rows.
//!
//! Dropping files ignores the snapshots of RocksDB, and can uncover older versions of rows for a
//! moment. [`Replacements`] keeps readers from seeing either.

use std::io;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use flin_data::keys::{partition_of_row, partition_range};
use flin_storage::engine::{Engine, KeyRange, Reader};
use rocksdb::WriteBatch;

use super::blob_gc::{file_bytes, property};
use super::files::{Level, ingest};
use super::flush::flush_despite_backlog;
#[cfg(doc)]
use super::replacements::Replacements;
use super::stage::FIRST_FILE_BYTES;
use super::{RocksEngine, compact_options, without_wal};

/// How long a replacement waits for the compactions that are running. After that its files may be
/// written once more.
const COMPACTIONS_WAIT: Duration = Duration::from_secs(60);
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

impl RocksEngine {
    /// Replaces `ranges` by the content of `files`, durably. It can be repeated after a crash.
    pub(super) fn replace(&self, ranges: &[KeyRange], files: &[PathBuf]) -> io::Result<()> {
        let _replacement = self.replacements.begin(ranges);
        let (partitions, others): (Vec<_>, Vec<_>) = ranges.iter().cloned().partition(is_partition);
        // The last file of a snapshot has the record of its group, which lies among those of other
        // groups.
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
        if self.is_small_part(ranges) {
            self.delete_rows(ranges)?;
        } else {
            self.without_compactions(|| self.drop_rows(ranges))?;
        }
        self.blob_gc.note_dropped_tables(&self.db);
        Ok(())
    }

    fn replace_partitions(&self, ranges: &[KeyRange], files: &[PathBuf]) -> io::Result<()> {
        let is_new = self.with_rows(ranges)?.is_empty();
        let try_last_level = || is_new && ingest(&self.db, files, Level::Last).is_ok();
        if try_last_level() {
            return Ok(());
        }

        self.without_compactions(|| {
            // The first attempt may have met a compaction.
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

    /// The first two steps. Compactions are paused.
    fn drop_rows(&self, ranges: &[KeyRange]) -> io::Result<()> {
        self.drop_files(ranges)?;

        let options = compact_options(true);
        for (from, to) in ranges {
            self.db.compact_range_opt(Some(from), Some(to), &options);
        }
        self.drop_files(ranges)?;

        // Rows are left if the compaction has failed, which RocksDB's C API does not tell, or if
        // another one has their files.
        self.delete_rows(ranges)
    }

    /// Whether the old rows of `ranges` may take more space than a small snapshot. Any blob file
    /// may have their values.
    fn may_have_many_rows(&self, ranges: &[KeyRange]) -> io::Result<bool> {
        let ranges = self.with_rows(ranges)?;
        let bytes: u64 = ranges.iter().map(|range| self.disk_bytes(range).rows).sum();
        Ok(!ranges.is_empty() && bytes + file_bytes(&self.db) > FIRST_FILE_BYTES as u64)
    }

    /// Whether the space of `ranges` is not worth a compaction of its own.
    fn is_small_part(&self, ranges: &[KeyRange]) -> bool {
        let bytes: u64 = ranges.iter().map(|range| self.disk_bytes(range).rows).sum();
        bytes < property(&self.db, "rocksdb.live-sst-files-size") / 16
    }

    /// Does `work` without automatic compactions, and without collecting blob files.
    fn without_compactions(&self, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let pause = |value| self.db.set_options(&[("disable_auto_compactions", value)]);
        self.blob_gc.paused(&self.db, || {
            pause("true").map_err(io::Error::other)?;
            self.wait_for_compactions();
            work().and(pause("false").map_err(io::Error::other))
        })
    }

    fn wait_for_compactions(&self) {
        let deadline = Instant::now() + COMPACTIONS_WAIT;
        while property(&self.db, "rocksdb.num-running-compactions") > 0 && Instant::now() < deadline
        {
            thread::sleep(LOOK_INTERVAL);
        }
    }

    /// Drops the files below level 0 that lie within `ranges`. RocksDB includes the end of a range,
    /// but no row has that key.
    fn drop_files(&self, ranges: &[KeyRange]) -> io::Result<()> {
        for (from, to) in ranges {
            self.db.delete_file_in_range(from, to).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Covers the ranges that have rows by tombstones.
    fn delete_rows(&self, ranges: &[KeyRange]) -> io::Result<()> {
        let mut batch = WriteBatch::default();
        self.with_rows(ranges)?.into_iter().for_each(|(from, to)| batch.delete_range(from, to));
        if batch.is_empty() {
            return Ok(());
        }
        self.db.write_opt(batch, &without_wal()).map_err(io::Error::other)
    }

    /// Those of `ranges` that have rows.
    fn with_rows<'a>(&self, ranges: &'a [KeyRange]) -> io::Result<Vec<&'a KeyRange>> {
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
