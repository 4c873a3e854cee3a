//! Announces the keys of many requests to the engine before the first one runs.
//!
//! Much of a plain write is the wait for the memory of its record, and a processor can wait for
//! many at once.

use std::mem;

use flin_data::keys::EngineKey;
use flin_data::operation::Write;
use flin_storage::engine::Engine;
use flin_storage::ids::PartitionId;
use flin_storage::mutex::lock;

use super::task::Request;

/// The records of more keys would not stay in the processor's cache until they are used.
const KEYS_MAX: usize = 1_024;
/// Longer keys are not worth a copy.
const KEY_BYTES_MAX: usize = 256;

/// The engine keys of some records.
#[derive(Default)]
pub(super) struct Prefetch {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Prefetch {
    /// The keys of the first `requests`.
    pub(super) fn of<'a>(mut requests: impl Iterator<Item = &'a Request>) -> Prefetch {
        let mut keys = Prefetch::default();
        while let Some(request) = requests.next().filter(|_| keys.ends.len() < KEYS_MAX) {
            match request {
                Request::Writes { partition, writes, .. } => keys.add_writes(*partition, writes),
                Request::Job(submitted) => {
                    let job = lock(&submitted.job);
                    for position in 0..job.count() {
                        job.each_key(position, &mut |partition, key| keys.add(partition, key));
                    }
                }
            }
        }
        keys
    }

    pub(super) fn add_writes(&mut self, partition: PartitionId, writes: &[Write]) {
        writes.iter().for_each(|write| write.each_key(&mut |key| self.add(partition, key)));
    }

    /// Lets `engine` fetch the records.
    pub(super) fn run(self, engine: &dyn Engine) {
        let mut start = 0;
        let key = |end: &usize| &self.bytes[mem::replace(&mut start, *end)..*end];
        engine.prefetch(&mut self.ends.iter().map(key));
    }

    fn add(&mut self, partition: PartitionId, key: &[u8]) {
        if self.ends.len() < KEYS_MAX && key.len() <= KEY_BYTES_MAX {
            EngineKey::Data(key).write(partition, &mut self.bytes);
            self.ends.push(self.bytes.len());
        }
    }
}
