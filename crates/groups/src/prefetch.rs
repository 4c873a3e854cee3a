//! Announces the keys of many requests to the engine before the first one runs.
//!
//! Much of a plain request is the wait for the memory of its record, and a processor can wait for
//! many at once.

use std::mem;

use flin_data::keys::EngineKey;
use flin_data::operation::Write;
use flin_storage::engine::Engine;
use flin_storage::ids::PartitionId;

use crate::job::Job;

/// The records of more keys would not stay in the processor's cache until they are used.
const RECORDS_MAX: usize = 1_024;
const USUAL_KEY_BYTES: usize = 32;
/// Longer keys are not worth a copy. They are cut, and then find nothing.
const KEY_BYTES_MAX: usize = 256;

/// The engine keys of some records.
#[derive(Default)]
pub(crate) struct Prefetch {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Prefetch {
    pub(crate) fn is_full(&self) -> bool {
        self.ends.len() >= RECORDS_MAX
    }

    /// Adds the keys of the first `count` requests of `job`.
    pub(crate) fn add_job(&mut self, job: &dyn Job, count: usize) {
        let count = count.min(RECORDS_MAX - self.ends.len());
        self.bytes.reserve(count * USUAL_KEY_BYTES);
        self.ends.reserve(count);
        for position in 0..count {
            job.each_key(position, &mut |partition, key| self.add(partition, key));
        }
    }

    pub(crate) fn add_writes(&mut self, partition: PartitionId, writes: &[Write]) {
        for write in writes.iter().take(RECORDS_MAX - self.ends.len()) {
            write.each_key(&mut |key| self.add(partition, key));
        }
    }

    /// Lets `engine` fetch the records. A single one has no other wait to share.
    pub(crate) fn run(self, engine: &dyn Engine) {
        if self.ends.len() < 2 {
            return;
        }

        let mut start = 0;
        let key = |end: &usize| &self.bytes[mem::replace(&mut start, *end)..*end];
        engine.prefetch(&mut self.ends.iter().map(key));
    }

    fn add(&mut self, partition: PartitionId, key: &[u8]) {
        if !self.is_full() {
            EngineKey::Data(&key[..key.len().min(KEY_BYTES_MAX)]).write(partition, &mut self.bytes);
            self.ends.push(self.bytes.len());
        }
    }
}
