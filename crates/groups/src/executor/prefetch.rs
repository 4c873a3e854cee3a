//! Announces the keys of many requests to the engine before the first one runs. Most of a plain write is the wait for the memory of
//! its record, and a processor can wait for many at once.

use std::mem;

use flin_data::keys::EngineKey;
use flin_data::operation::Write;
use flin_storage::engine::Engine;
use flin_storage::ids::PartitionId;

use super::task::Request;
use crate::job;

/// The records of more keys would not stay in the processor's cache until they are used.
const KEYS_MAX: usize = 512;
/// Longer keys are not worth a copy.
const KEY_BYTES_MAX: usize = 256;

/// The engine keys of some records.
#[derive(Default)]
pub(super) struct Prefetch {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Prefetch {
    pub(super) fn is_full(&self) -> bool {
        self.ends.len() >= KEYS_MAX
    }

    pub(super) fn add_write(&mut self, partition: PartitionId, write: &Write) {
        write.each_key(&mut |key| self.add(partition, key));
    }

    pub(super) fn add_request(&mut self, request: &Request) {
        match request {
            Request::Writes { partition, writes, .. } => {
                writes.iter().for_each(|write| self.add_write(*partition, write));
            }
            Request::Job(submitted) => {
                let job = job::lock(&submitted.job);
                for position in 0..job.count().min(KEYS_MAX) {
                    job.each_key(position, &mut |partition, key| self.add(partition, key));
                }
            }
        }
    }

    /// Lets `engine` fetch the records, and forgets their keys.
    pub(super) fn run(&mut self, engine: &dyn Engine) {
        if self.ends.len() > 1 {
            let mut start = 0;
            let key = |end: &usize| &self.bytes[mem::replace(&mut start, *end)..*end];
            engine.prefetch(&mut self.ends.iter().map(key));
        }
        self.bytes.clear();
        self.ends.clear();
    }

    fn add(&mut self, partition: PartitionId, key: &[u8]) {
        if !self.is_full() && key.len() <= KEY_BYTES_MAX {
            EngineKey::Data(key).write(partition, &mut self.bytes);
            self.ends.push(self.bytes.len());
        }
    }
}
