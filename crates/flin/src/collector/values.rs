//! Collects the garbage in the [value log](crate::value_log).
//!
//! The first scan of a snapshot counts the live bytes in each file, and the emptiest files are
//! chosen. A second scan finds the values in those files and rewrites each value, unless its key
//! has changed in the meantime. After a flush, the files are released: either the log reuses them
//! for its next segments, or they are removed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::keys::{Space, ValuePointer, space_range};
use flin_storage::engine::{Engine, Reader};
use tracing::warn;

use super::{Census, Trigger, pause_after_removal};
use crate::batch::PARTITION;
use crate::database::Database;
use crate::database::space::{
    COLLECT_THRESHOLD, COLLECTION_TARGET_PERCENT, IDLE, OPEN_CLOSE_THRESHOLD, allows_reuse,
};
use crate::error::{Error, Result};
use crate::value_log::{Files, ValueDisk, block_of};

/// One collection moves at most this many bytes, or 1/16 of the live data if that is more. The
/// moved values are on disk twice until the collection ends.
const MOVED_BYTES: u64 = 256 << 20;
/// The memory limit for the keys that are buffered and sorted by the location of their values.
const SORTED_BYTES_MAX: usize = 2 << 20;
/// The target size of the log entries that rewrite values.
const REWRITTEN_BYTES: u32 = 256 << 10;

/// The outcome of collecting the value files.
pub(super) struct CollectionOutcome {
    pub census: Census,
    pub count_time: Duration,
    /// The number of files that were released.
    pub released: usize,
}

/// The goal and limits of a collection.
#[derive(Clone, Copy)]
struct Goal {
    /// The amount of garbage to free.
    excess_bytes: u64,
    /// The maximum amount of live data to move.
    movable_bytes: u64,
    /// Whether the disk is low on space, in which case even files with little garbage are worth
    /// emptying.
    needs_space: bool,
}

/// The amount of live data in a value file.
#[derive(Clone, Copy, Default)]
struct FileUsage {
    segment: u64,
    bytes: u64,
    live_bytes: u64,
    longest_value_bytes: u64,
}

impl FileUsage {
    /// Returns whether a new file with the same values would hardly be any fuller. Some waste is
    /// unavoidable, because headers count as garbage and the end of a file stays unused if the next
    /// entry does not fit.
    fn is_full(&self, needs_space: bool) -> bool {
        let slack = match needs_space {
            true => self.bytes / 16 + self.longest_value_bytes + u64::from(REWRITTEN_BYTES),
            false => self.longest_value_bytes.max(self.bytes / 4),
        };
        self.live_bytes + slack >= self.bytes
    }
}

/// A running collection and the snapshot that it reads.
struct Collection<'a, D: ValueDisk> {
    database: &'a Database<D>,
    stored: &'a dyn Reader,
    files: &'a Files,
    is_cancelled: &'a dyn Fn() -> bool,
}

/// Counts the live data, and frees value files if they contain too much garbage.
pub(super) fn collect<D: ValueDisk>(
    database: &Database<D>,
    occasion: Trigger,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<CollectionOutcome> {
    let space = &database.space;
    let active = database.active_segment()?;

    let (collected, moved_bytes, emptied) = database.with_lasting_snapshot(|view| {
        let collection =
            Collection { database, stored: view.stored, files: view.files, is_cancelled };
        let begun = Instant::now();
        let (census, mut usages) = collection.count(active)?;
        let count_time = begun.elapsed();
        space.live_bytes.fetch_max(census.live_bytes, Relaxed);

        usages.retain(|usage| usage.segment < active);
        let chosen = choose(usages, collection.goal(census.live_bytes, occasion));

        let moved_bytes = chosen.iter().map(|usage| usage.live_bytes).sum();
        space.moving_bytes.store(moved_bytes, Relaxed);
        let emptied = collection.empty(&chosen);
        space.moving_bytes.store(0, Relaxed);

        let emptied = emptied?;
        Ok((
            CollectionOutcome { census, count_time, released: emptied.len() },
            moved_bytes,
            emptied,
        ))
    })?;

    // A file must not be released while a crash could still bring back a pointer to it.
    if moved_bytes > 0 {
        database.checkpoint()?;
    } else if !emptied.is_empty() {
        database.checkpoint_flushed_rows()?;
    }

    let is_hurried = || occasion == Trigger::OpeningOrClosing || is_cancelled();
    release(database, &emptied, collected.census.live_bytes, &is_hurried)?;
    Ok(collected)
}

/// Hands the `emptied` files back to the log for reuse, or removes them.
fn release<D: ValueDisk>(
    database: &Database<D>,
    emptied: &BTreeSet<u64>,
    live_bytes: u64,
    is_hurried: &dyn Fn() -> bool,
) -> Result<()> {
    let Database { values, space, .. } = database;
    let are_names_durable = !emptied.is_empty() && values.log.sync_kept_names().is_ok();
    let is_urgent = || {
        space.exceeds(values.files().bytes, COLLECT_THRESHOLD)
            || database.needs_space()
            || is_hurried()
    };

    for segment in emptied {
        let begun = Instant::now();
        let may_be_reused = are_names_durable && allows_reuse(values, live_bytes);
        let is_removed = values.release(*segment, may_be_reused).map_err(Error::try_later)?;
        space.wake_writers();

        if is_removed && !is_urgent() {
            pause_after_removal(begun);
        }
    }
    Ok(())
}

/// Chooses all files without live values, and then the emptiest remaining files until `goal` is
/// reached.
fn choose(mut usages: Vec<FileUsage>, goal: Goal) -> Vec<FileUsage> {
    usages.retain(|usage| usage.live_bytes == 0 || !usage.is_full(goal.needs_space));
    usages.sort_by_key(|usage| (usage.live_bytes << 20).div_ceil(usage.bytes.max(1)));

    let mut freed = 0;
    let mut moved = 0;
    usages.retain(|usage| {
        let fits = moved + usage.live_bytes <= goal.movable_bytes;
        let is_chosen = usage.live_bytes == 0 || freed < goal.excess_bytes && fits;
        if is_chosen {
            freed += usage.bytes.saturating_sub(usage.live_bytes);
            moved += usage.live_bytes;
        }
        is_chosen
    });
    usages
}

impl<D: ValueDisk> Collection<'_, D> {
    /// Counts the live data in the database and in each file. `segment` is the log's active
    /// segment.
    fn count(&self, segment: u64) -> Result<(Census, Vec<FileUsage>)> {
        let unused = self.files.by_segment.iter().map(|(&segment, file)| {
            (segment, FileUsage { segment, bytes: file.size_bytes(), ..FileUsage::default() })
        });
        let mut usages: BTreeMap<_, _> = unused.collect();
        let mut census = Census { segment, ..Census::default() };

        self.scan(|key, record| {
            census.add(key, record);
            if let Some(ValuePointer { segment, length, .. }) = ValuePointer::of(record)
                && let Some(usage) = usages.get_mut(&segment)
            {
                usage.live_bytes += key.len() as u64 + u64::from(length);
                usage.longest_value_bytes = usage.longest_value_bytes.max(length.into());
            }
            Ok(())
        })?;
        Ok((census, usages.into_values().collect()))
    }

    fn goal(&self, live_bytes: u64, occasion: Trigger) -> Goal {
        let tolerated = match occasion {
            Trigger::Background => IDLE,
            Trigger::OpeningOrClosing => OPEN_CLOSE_THRESHOLD,
        };
        let needs_space = self.database.needs_space();
        let excess_bytes = match self.files.bytes {
            bytes if needs_space => bytes,
            bytes if bytes <= tolerated.bytes(live_bytes) => 0,
            bytes => bytes - live_bytes * COLLECTION_TARGET_PERCENT / 100,
        };

        let free_bytes = self.database.values.free_bytes();
        let movable_bytes = MOVED_BYTES.max(live_bytes / 16).min(free_bytes / 3);
        Goal { excess_bytes, movable_bytes, needs_space }
    }

    /// Moves the values out of the `chosen` files, and returns the segments that have no live
    /// values left.
    fn empty(&self, chosen: &[FileUsage]) -> Result<BTreeSet<u64>> {
        let mut segments: BTreeSet<_> = chosen.iter().map(|usage| usage.segment).collect();
        let mut found = Vec::new();
        let mut bytes = 0;

        if chosen.iter().any(|usage| usage.live_bytes > 0) {
            self.scan(|key, record| {
                if let Some(pointer) =
                    ValuePointer::of(record).filter(|pointer| segments.contains(&pointer.segment))
                {
                    found.push((pointer, Bytes::copy_from_slice(key)));
                    bytes += key.len() + size_of::<(ValuePointer, Bytes)>();
                }

                if bytes < SORTED_BYTES_MAX {
                    return Ok(());
                }
                bytes = 0;
                self.move_values(mem::take(&mut found), &mut segments)
            })?;
        }
        self.move_values(found, &mut segments).map(|()| segments)
    }

    /// Moves values one block at a time. If a value cannot be read, its file is removed from
    /// `segments`.
    fn move_values(
        &self,
        mut found: Vec<(ValuePointer, Bytes)>,
        segments: &mut BTreeSet<u64>,
    ) -> Result<()> {
        // Preload the records before sorting by pointer, because lookups are faster in key order.
        self.database.engine.preload(&mut found.iter().map(|(_, key)| &key[..]))?;
        found.sort_unstable();

        let mut values = Vec::new();
        for block in found.chunk_by(|a, b| block_of(a.0) == block_of(b.0)) {
            self.check_cancelled()?;
            if let [(pointer, _), _, ..] = block {
                self.files.read_ahead(block_of(*pointer));
            }
            for (pointer, key) in block {
                match self.files.read(key, *pointer, Vec::new()) {
                    Ok(value) => values.push((key.clone(), *pointer, value)),
                    Err(error) if segments.remove(&pointer.segment) => {
                        warn!(
                            %error,
                            cause = error.source,
                            "a file cannot be freed until this key is overwritten or deleted"
                        );
                    }
                    Err(_) => {}
                }
            }

            if values.iter().map(|(_, pointer, _)| pointer.length).sum::<u32>() >= REWRITTEN_BYTES {
                self.rewrite(&mem::take(&mut values))?;
            }
        }
        self.rewrite(&values)
    }

    fn rewrite(&self, values: &[(Bytes, ValuePointer, Bytes)]) -> Result<()> {
        let bytes = values.iter().map(|(key, _, value)| (key.len() + value.len()) as u64).sum();
        self.database.space.moving_bytes.fetch_sub(bytes, Relaxed);
        self.database.rewrite(values)
    }

    /// Visits all records in their stored form, without resolving pointers.
    fn scan(&self, mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        let (from, to) = space_range(PARTITION, Space::Data);
        let mut result = Ok(());
        self.stored.scan(&from, &to, &mut |key, record| {
            result = self.check_cancelled().and_then(|()| visit(key, record));
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        result
    }

    fn check_cancelled(&self) -> Result<()> {
        if (self.is_cancelled)() {
            return Err(Error::try_later("the database is being closed"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `choose` on files of 100 bytes with one value each, and returns the live bytes of the
    /// chosen files.
    fn chosen(excess_bytes: u64, movable_bytes: u64) -> Vec<u64> {
        let usages = [90, 55, 40, 0, 10, 0].map(|live_bytes| FileUsage {
            segment: 1,
            bytes: 100,
            live_bytes,
            longest_value_bytes: live_bytes,
        });
        let goal = Goal { excess_bytes, movable_bytes, needs_space: false };
        choose(usages.into(), goal).iter().map(|usage| usage.live_bytes).collect()
    }

    #[test]
    fn full_disk_makes_files_with_little_garbage_worth_moving() {
        let is_full = |live_percent: u64, needs_space| {
            let bytes = 16 << 20;
            let live_bytes = bytes * live_percent / 100;
            let usage = FileUsage { segment: 1, bytes, live_bytes, longest_value_bytes: 1_000 };
            usage.is_full(needs_space)
        };
        assert_eq!([74, 90, 93].map(|percent| is_full(percent, false)), [false, true, true]);
        assert_eq!([74, 90, 93].map(|percent| is_full(percent, true)), [false, false, true]);
    }

    #[test]
    fn emptiest_files_are_chosen_within_both_limits() {
        assert_eq!(chosen(0, 0), [0, 0]);
        assert_eq!(chosen(250, 1_000), [0, 0, 10]);
        assert_eq!(chosen(1_000, 49), [0, 0, 10]);
        assert_eq!(chosen(1_000, 1_000), [0, 0, 10, 40]);
    }
}
