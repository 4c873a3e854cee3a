//! The garbage collector of the [value log](crate::value_log).
//!
//! Writers keep no accounts. A collection counts the live bytes of each file in a snapshot, and chooses the emptiest files. A second
//! scan finds their values, and sets each again unless its key has changed. After a flush the files are released.
//! The log writes its next segments into them, and those that it does not need soon are removed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{mem, thread};

use bytes::Bytes;
use flin_data::keys::{Space, ValuePointer, space_range};
use flin_storage::engine::{Engine, Reader};
use flin_storage::ids::LogIndex;
use tracing::{debug, warn};

use crate::batch::PARTITION;
use crate::database::Database;
use crate::error::{Error, Result};
use crate::space::{CLOSING, COLLECTED_PERCENT, DUE, TOLERATED_PERCENT, allows_reuse};
use crate::value_log::{Files, ValueDisk, block_of};

/// Deletions make no file grow, so a database that is written is also counted at this interval, and on a full disk at a tenth of it.
const INTERVAL: Duration = Duration::from_secs(10);
/// The interval is at least so many times as long as a count takes.
const INTERVAL_PER_COUNT: u32 = 50;

/// For so long after a collection its files wait for the log.
const REUSE_TIME: Duration = Duration::from_secs(3);

/// One collection moves so many bytes, or a sixteenth of the live data if that is more. Until it ends they are on the disk twice.
const MOVED_BYTES: u64 = 256 << 20;
/// The memory for keys that are sorted by the places of their values.
const SORTED_BYTES_MAX: usize = 2 << 20;
/// So many bytes of values are set again in one entry.
const REWRITTEN_BYTES: u32 = 256 << 10;

/// Decides when to collect.
pub(crate) struct Collector {
    ended: Instant,
    interval: Duration,
    /// The last write before the last collection, and whether the disk was short of room; `None` if it has failed.
    seen: Option<(LogIndex, bool)>,
    has_failed: bool,
}

/// How much of a file is needed.
#[derive(Clone, Copy, Default)]
struct FileUsage {
    segment: u64,
    bytes: u64,
    live_bytes: u64,
    longest_value_bytes: u64,
}

/// A collection on its snapshot.
struct Collection<'a, D: ValueDisk> {
    database: &'a Database<D>,
    stored: &'a dyn Reader,
    files: &'a Files,
    is_cancelled: &'a dyn Fn() -> bool,
}

impl Collector {
    pub fn new() -> Self {
        Collector { ended: Instant::now(), interval: INTERVAL, seen: None, has_failed: false }
    }

    /// Collects and removes files if that is due.
    pub fn run<D: ValueDisk>(
        &mut self,
        database: &Database<D>,
        is_closing: &dyn Fn() -> bool,
    ) -> Result<()> {
        let collected = self.collect_if_due(database, is_closing);
        self.remove_released(database, is_closing).and(collected)
    }

    /// Removes the files that the log has not needed in time. A new collection goes first.
    fn remove_released<D: ValueDisk>(
        &self,
        Database { values, space, .. }: &Database<D>,
        is_closing: &dyn Fn() -> bool,
    ) -> Result<()> {
        while values.log.released_bytes() > 0 {
            let is_urgent = is_closing() || !allows_reuse(values, space.live_bytes.load(Relaxed));
            let may_wait =
                self.ended.elapsed() < REUSE_TIME || space.exceeds(values.files().bytes, DUE);
            if may_wait && !is_urgent {
                break;
            }

            let begun = Instant::now();
            values.log.remove_released().map_err(Error::try_later)?;
            if !is_urgent {
                pause_after_removal(begun);
            }
        }
        Ok(())
    }

    /// While the database `is_closing`, it goes on only with too much garbage or too little room.
    fn collect_if_due<D: ValueDisk>(
        &mut self,
        database: &Database<D>,
        is_closing: &dyn Fn() -> bool,
    ) -> Result<()> {
        let exceeds = |limit| database.space.exceeds(database.values.files().bytes, limit);
        let is_short = database.space.is_short(&database.values);
        let is_cancelled = || is_closing() && !is_short && !exceeds(CLOSING);
        let interval = if is_short || exceeds(DUE) { self.interval / 10 } else { self.interval };
        let now = Some((database.last_index(), is_short));
        let has_changed = self.seen != now && database.values.files().bytes > 0;
        let is_time = is_closing() || self.ended.elapsed() >= interval;
        if is_cancelled() || !(is_time && has_changed || exceeds(DUE) && !self.has_failed) {
            return Ok(());
        }

        let result = self.collect(database, &is_cancelled);
        (self.ended, self.has_failed) = (Instant::now(), result.is_err());
        self.seen = now.filter(|_| result.is_ok());
        if is_cancelled() { Ok(()) } else { result }
    }

    /// Does one collection.
    pub fn collect<D: ValueDisk>(
        &mut self,
        database: &Database<D>,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<()> {
        let (values, space) = (&database.values, &database.space);
        let active = database.active_segment()?;
        let (mut live_bytes, moved_bytes, emptied) = database.with_lasting_snapshot(|view| {
            let collection =
                Collection { database, stored: view.stored, files: view.files, is_cancelled };
            let begun = Instant::now();
            let (live_bytes, mut usages) = collection.count()?;
            self.interval = INTERVAL.max(begun.elapsed() * INTERVAL_PER_COUNT);
            space.live_bytes.fetch_max(live_bytes, Relaxed);

            usages.retain(|usage| usage.segment < active);
            let excess_bytes = match view.files.bytes {
                bytes if space.is_short(values) => bytes,
                bytes if bytes * 100 <= live_bytes * TOLERATED_PERCENT => 0,
                bytes => bytes - live_bytes * COLLECTED_PERCENT / 100,
            };
            let movable_bytes = MOVED_BYTES.max(live_bytes / 16).min(values.free_bytes() / 3);
            let chosen = choose(usages, excess_bytes, movable_bytes);

            let moved_bytes = chosen.iter().map(|usage| usage.live_bytes).sum();
            space.moving_bytes.store(moved_bytes, Relaxed);
            let emptied = collection.empty(&chosen);
            space.moving_bytes.store(0, Relaxed);
            Ok((live_bytes, moved_bytes, emptied?))
        })?;

        if emptied.is_empty() {
            // What cannot be freed, as in damaged files, must neither keep the collector busy nor slow down writers.
            live_bytes = live_bytes.max(values.files().bytes * 100 / TOLERATED_PERCENT);
        }
        // Deletions must not fill the last room with their entries.
        if moved_bytes > 0 || space.is_short(values) {
            database.checkpoint()?;
        } else if !emptied.is_empty() {
            database.checkpoint_drained()?;
        }
        let are_names_durable = !emptied.is_empty() && values.log.sync_kept_names().is_ok();
        for segment in &emptied {
            let (begun, may_be_reused) =
                (Instant::now(), are_names_durable && allows_reuse(values, live_bytes));
            let is_removed = values.release(*segment, may_be_reused).map_err(Error::try_later)?;
            space.wake_writers();
            let is_urgent = || {
                space.exceeds(values.files().bytes, DUE) || space.is_short(values) || is_cancelled()
            };
            if is_removed && !is_urgent() {
                pause_after_removal(begun);
            }
        }
        debug!(live_bytes, released = emptied.len(), "collected the value log");
        database.set_live_bytes(live_bytes)
    }
}

/// A file system that discards freed blocks holds up the syncs of the log meanwhile. Closing ends the pause.
fn pause_after_removal(begun: Instant) {
    thread::park_timeout(begun.elapsed() * 4);
}

/// The files without values, and the emptiest of the others until `excess_bytes` are freed or `movable_bytes` moved.
fn choose(mut usages: Vec<FileUsage>, excess_bytes: u64, movable_bytes: u64) -> Vec<FileUsage> {
    usages.sort_by_key(|usage| (usage.live_bytes << 20).div_ceil(usage.bytes.max(1)));
    let (mut freed, mut moved) = (0, 0);
    let is_chosen = |usage: &FileUsage| {
        // A new file would be no fuller: it has headers, and no value reaches into the next one.
        let is_full =
            usage.live_bytes + usage.longest_value_bytes.max(usage.bytes / 4) >= usage.bytes;
        let is_worth_it = freed < excess_bytes && !is_full;
        freed += usage.bytes.saturating_sub(usage.live_bytes);
        moved += usage.live_bytes;
        usage.live_bytes == 0 || is_worth_it && moved <= movable_bytes
    };
    usages.into_iter().take_while(is_chosen).collect()
}

impl<D: ValueDisk> Collection<'_, D> {
    /// The live bytes of the database, and of each file.
    fn count(&self) -> Result<(u64, Vec<FileUsage>)> {
        let unused = self.files.by_segment.iter().map(|(&segment, file)| {
            (segment, FileUsage { segment, bytes: file.size_bytes(), ..FileUsage::default() })
        });
        let (mut inline_bytes, mut usages) = (0, BTreeMap::from_iter(unused));
        self.scan(|key, record| {
            if let Some(ValuePointer { segment, length, .. }) = ValuePointer::of(record)
                && let Some(usage) = usages.get_mut(&segment)
            {
                usage.live_bytes += key.len() as u64 + u64::from(length);
                usage.longest_value_bytes = usage.longest_value_bytes.max(length.into());
            } else {
                inline_bytes += (key.len() + record.len()) as u64;
            }
            Ok(())
        })?;

        // Other records make a count slower, and so have to make it rarer. Half, because the engine has them on the disk too.
        let live_bytes =
            usages.values().map(|usage| usage.live_bytes).sum::<u64>() + inline_bytes / 2;
        Ok((live_bytes, usages.into_values().collect()))
    }

    /// Moves the values out of the `chosen` files, and returns the segments that have none left.
    fn empty(&self, chosen: &[FileUsage]) -> Result<BTreeSet<u64>> {
        let mut segments = BTreeSet::from_iter(chosen.iter().map(|usage| usage.segment));
        let (mut found, mut bytes) = (Vec::new(), 0);
        if chosen.iter().any(|usage| usage.live_bytes > 0) {
            self.scan(|key, record| {
                if let Some(pointer) =
                    ValuePointer::of(record).filter(|it| segments.contains(&it.segment))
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

    /// Moves values block by block. If one cannot be read, its file is taken out of `segments`.
    fn move_values(
        &self,
        mut found: Vec<(ValuePointer, Bytes)>,
        segments: &mut BTreeSet<u64>,
    ) -> Result<()> {
        // Their records are found faster in the order of the keys.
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
                        warn!(%error, cause = error.source, "a file stays until this key is set or deleted");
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

    /// Visits all records as they are stored.
    fn scan(&self, mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        let ((from, to), mut result) = (space_range(PARTITION, Space::Data), Ok(()));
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

    /// The live bytes of the chosen ones among files of 100 bytes, each with one value.
    fn chosen(excess_bytes: u64, movable_bytes: u64) -> Vec<u64> {
        let usages = [90, 55, 40, 0, 10, 0].map(|live_bytes| FileUsage {
            segment: 1,
            bytes: 100,
            live_bytes,
            longest_value_bytes: live_bytes,
        });
        choose(usages.into(), excess_bytes, movable_bytes).iter().map(|it| it.live_bytes).collect()
    }

    #[test]
    fn emptiest_files_are_chosen_within_both_limits() {
        assert_eq!(chosen(0, 0), [0, 0]);
        assert_eq!(chosen(250, 1_000), [0, 0, 10]);
        assert_eq!(chosen(1_000, 49), [0, 0, 10]);
        assert_eq!(chosen(1_000, 1_000), [0, 0, 10, 40]);
    }
}
