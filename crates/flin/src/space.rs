//! How much of the disk the files with values may take, and when writers give way.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use flin_storage::mutex::lock;

use crate::error::{Error, Result};
use crate::value_log::{ValueDisk, ValueLog};

/// Where a collection ends, in percent of the live data.
pub(crate) const COLLECTED_PERCENT: u64 = 160;
/// Below this no value is moved.
pub(crate) const TOLERATED_PERCENT: u64 = 200;
/// Where one begins at once. Those of a small database would follow each other too closely without the minimum.
pub(crate) const DUE: Threshold = Threshold { percent: 235, bytes_min: 400 << 20 };
/// Where writers slow down. The values that the collector has yet to move count too, because they will be on the disk twice.
const SLOWED: Threshold = Threshold { percent: 275, bytes_min: 490 << 20 };
/// Where closing waits for a collection. Each process that writes leaves a file, however short its life is.
pub(crate) const CLOSING: Threshold = Threshold { percent: 270, bytes_min: 128 << 20 };
/// So much live data is left out of these, as room for the segment that passes them and for the files of the engine.
const MARGIN_BYTES: u64 = 16 << 20;

/// The most free space that is reserved for deletions, flushes and the collector.
const RESERVED_BYTES_MAX: u64 = 128 << 20;
/// Such a write could take much of it at once.
const LONG_WRITE_BYTES: usize = 1 << 20;

/// A writer that is slowed down pauses for a millisecond for so many bytes, unless the collector makes room sooner.
const BYTES_PER_MS: usize = 2 << 10;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A size of the files with values.
#[derive(Clone, Copy)]
pub(crate) struct Threshold {
    /// Of the live data.
    pub percent: u64,
    bytes_min: u64,
}

impl Threshold {
    fn bytes(self, live_bytes: u64) -> u64 {
        self.bytes_min.max(live_bytes.saturating_sub(MARGIN_BYTES) / 100 * self.percent)
    }
}

/// What writers and the collector know of the disk.
#[derive(Default)]
pub(crate) struct Space {
    /// As the collector has last counted them.
    pub live_bytes: AtomicU64,
    /// The values that the running collection has yet to move.
    pub moving_bytes: AtomicU64,
    /// Writers that are slowed down wait for `freed`.
    slowed: Mutex<()>,
    freed: Condvar,
    /// The size of the files when the disk was last seen to have room, or zero. Writers look again when it changes.
    roomy_at_bytes: AtomicU64,
}

impl Space {
    pub fn new(live_bytes: u64) -> Self {
        Space { live_bytes: live_bytes.into(), ..Space::default() }
    }

    pub fn exceeds(&self, file_bytes: u64, threshold: Threshold) -> bool {
        file_bytes > threshold.bytes(self.live_bytes.load(Relaxed))
    }

    /// Looks whether the disk has less room than is reserved.
    pub fn is_short<D: ValueDisk>(&self, values: &ValueLog<D>) -> bool {
        let is_short = values.free_bytes() < reserved_bytes(values);
        self.roomy_at_bytes.store(if is_short { 0 } else { values.files().bytes }, Relaxed);
        is_short
    }

    /// Refuses or delays a write that adds so many `bytes`, if the collector needs room or time.
    pub fn admit<D: ValueDisk>(&self, bytes: usize, values: &ValueLog<D>) -> Result<()> {
        let file_bytes = values.files().bytes;
        let is_too_long = bytes >= LONG_WRITE_BYTES
            && values.free_bytes() < reserved_bytes(values) + bytes as u64;
        if is_too_long || self.roomy_at_bytes.load(Relaxed) != file_bytes && self.is_short(values) {
            return Err(disk_full());
        }
        let is_slowed =
            || self.exceeds(values.files().bytes + self.moving_bytes.load(Relaxed), SLOWED);
        if is_slowed() {
            let pause = Duration::from_millis(bytes.div_ceil(BYTES_PER_MS) as u64).min(PAUSE_MAX);
            drop(self.freed.wait_timeout_while(lock(&self.slowed), pause, |()| is_slowed()));
        }
        Ok(())
    }

    /// Lets the writers that are slowed down look again.
    pub fn wake_writers(&self) {
        drop(lock(&self.slowed));
        self.freed.notify_all();
    }
}

/// Whether emptied files may wait for the log. They count towards the most space for so many `live_bytes`, and the engine cannot use
/// their room.
pub(crate) fn allows_reuse<D: ValueDisk>(values: &ValueLog<D>, live_bytes: u64) -> bool {
    values.files().bytes + values.log.released_bytes() <= SLOWED.bytes(live_bytes)
        && values.free_bytes() >= 8 * RESERVED_BYTES_MAX
}

/// Refuses a flush that is likely to fail. That would stop the database.
pub(crate) fn admit_flush<D: ValueDisk>(values: &ValueLog<D>) -> Result<()> {
    if values.free_bytes() < reserved_bytes(values) / 8 { Err(disk_full()) } else { Ok(()) }
}

fn reserved_bytes<D: ValueDisk>(values: &ValueLog<D>) -> u64 {
    RESERVED_BYTES_MAX.min(values.files().bytes)
}

fn disk_full() -> Error {
    Error::try_later("the disk is nearly full: delete keys, or free some space")
}
