//! Announces the keys of upcoming requests to the engine before the first of those requests runs.
//!
//! A simple request spends much of its time waiting for its record to be fetched from memory, and a
//! CPU can wait for many such fetches concurrently. Records on disk are looked up together for the
//! same reason.

use std::mem;

use flin_data::keys::EngineKey;
use flin_data::operation::Write;
use flin_storage::engine::Engine;
use flin_storage::ids::PartitionId;

use crate::batch::RequestBatch;

/// The number of records to aim for, which is enough for their memory fetches to overlap. On a busy
/// CPU, hundreds of records would be evicted from the cache before they are used.
const RECORDS_TARGET: usize = 32;
/// The maximum number of records. The limit is only reached if a single client's or partition's
/// requests have this many.
const RECORDS_MAX: usize = 1_024;
/// The maximum number of records that are loaded from disk together.
const PRELOADED_MAX: usize = 128;
const TYPICAL_KEY_BYTES: usize = 32;
/// The maximum key length. Longer keys are not worth copying, so they are truncated and match no
/// record.
const KEY_BYTES_MAX: usize = 256;

/// The engine keys of the records to prefetch.
pub(crate) struct Prefetch {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Prefetch {
    pub(crate) fn new() -> Self {
        let keys = 2 * RECORDS_TARGET;
        Prefetch {
            bytes: Vec::with_capacity(keys * TYPICAL_KEY_BYTES),
            ends: Vec::with_capacity(keys),
        }
    }

    /// Returns whether enough keys have been collected, so that further requests belong in the next
    /// prefetch.
    pub(crate) fn is_large_enough(&self) -> bool {
        self.ends.len() >= RECORDS_TARGET
    }

    /// Adds the keys of the first `count` requests of `batch`.
    pub(crate) fn add_batch(&mut self, batch: &dyn RequestBatch, count: usize) {
        for position in 0..count.min(RECORDS_MAX - self.ends.len()) {
            batch.each_key(position, &mut |partition, key| self.add(partition, key));
        }
        if let Some((partition, ticket)) = batch.ticket() {
            self.add(partition, &ticket.key);
        }
    }

    pub(crate) fn add_writes(&mut self, partition: PartitionId, writes: &[Write]) {
        for write in writes.iter().take(RECORDS_MAX - self.ends.len()) {
            write.each_key(&mut |key| self.add(partition, key));
        }
    }

    /// Collects the keys of the first `count` requests of `batch`.
    pub(crate) fn of(batch: &dyn RequestBatch, count: usize) -> Self {
        let mut keys = Prefetch::new();
        keys.add_batch(batch, count);
        keys
    }

    /// Asks `engine` to prefetch the records from memory. Returns approximately how many of the
    /// [preloaded](Prefetch::keys_to_preload) records are on disk.
    pub(crate) fn run(&self, engine: &dyn Engine) -> usize {
        engine.prefetch(&mut self.keys()).min(PRELOADED_MAX)
    }

    /// Returns the keys whose records are worth loading from disk now.
    pub(crate) fn keys_to_preload(&self) -> impl Iterator<Item = &[u8]> {
        self.keys().take(PRELOADED_MAX)
    }

    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |end| &self.bytes[mem::replace(&mut start, *end)..*end])
    }

    fn add(&mut self, partition: PartitionId, key: &[u8]) {
        if self.ends.len() < RECORDS_MAX {
            EngineKey::Data(&key[..key.len().min(KEY_BYTES_MAX)]).write(partition, &mut self.bytes);
            self.ends.push(self.bytes.len());
        }
    }
}
