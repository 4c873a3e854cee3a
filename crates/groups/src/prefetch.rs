//! Announces the keys of the next requests to the engine before the first one runs.
//!
//! Much of a plain request is the wait for the memory of its record, and a processor can wait for
//! many at once. Records that are on the disk are likewise looked up together.

use std::mem;

use flin_data::keys::EngineKey;
use flin_data::operation::Write;
use flin_storage::engine::Engine;
use flin_storage::ids::PartitionId;

use crate::job::Job;

/// So many records are enough to share their waits. Hundreds would not stay in the cache of a busy
/// processor until they are used.
const RECORDS_GOAL: usize = 32;
/// The most records, which only the requests of a single client or partition reach.
const RECORDS_MAX: usize = 1_024;
/// The most records that are loaded from the disk at once.
const PRELOADED_MAX: usize = 128;
const USUAL_KEY_BYTES: usize = 32;
/// Longer keys are not worth a copy. They are cut, and then find nothing.
const KEY_BYTES_MAX: usize = 256;

/// The engine keys of some records.
pub(crate) struct Prefetch {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Prefetch {
    pub(crate) fn new() -> Self {
        let keys = 2 * RECORDS_GOAL;
        Prefetch {
            bytes: Vec::with_capacity(keys * USUAL_KEY_BYTES),
            ends: Vec::with_capacity(keys),
        }
    }

    /// Whether further requests belong into another one.
    pub(crate) fn has_enough(&self) -> bool {
        self.ends.len() >= RECORDS_GOAL
    }

    /// Adds the keys of the first `count` requests of `job`.
    pub(crate) fn add_job(&mut self, job: &dyn Job, count: usize) {
        for position in 0..count.min(RECORDS_MAX - self.ends.len()) {
            job.each_key(position, &mut |partition, key| self.add(partition, key));
        }
    }

    pub(crate) fn add_writes(&mut self, partition: PartitionId, writes: &[Write]) {
        for write in writes.iter().take(RECORDS_MAX - self.ends.len()) {
            write.each_key(&mut |key| self.add(partition, key));
        }
    }

    /// The keys of the first `count` requests of `job`.
    pub(crate) fn of(job: &dyn Job, count: usize) -> Self {
        let mut keys = Prefetch::new();
        keys.add_job(job, count);
        keys
    }

    /// Lets `engine` fetch the records from memory. Returns about how many of the
    /// [preloaded](Prefetch::preloaded) ones are on the disk.
    pub(crate) fn run(&self, engine: &dyn Engine) -> usize {
        engine.prefetch(&mut self.keys()).min(PRELOADED_MAX)
    }

    /// The keys whose records are worth loading from the disk now.
    pub(crate) fn preloaded(&self) -> impl Iterator<Item = &[u8]> {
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
