//! The keys that the replay of a partition's log may read or change.

use flin_data::operation::{DatabaseWrite, Write};
use flin_data::transaction::TransactionWrite;
use xxhash_rust::xxh3::xxh3_64;

const BITS: u64 = 1 << 23;

/// A Bloom filter with one hash. A key that is in it by mistake is only restored more slowly.
pub(super) struct TouchedKeys {
    bits: Vec<u8>,
    has_all: bool,
}

impl TouchedKeys {
    pub fn new() -> Self {
        TouchedKeys { bits: vec![0; BITS as usize / 8], has_all: false }
    }

    pub fn add(&mut self, write: &Write) {
        match write {
            Write::Transaction { write: TransactionWrite::Prepare(share), .. } => {
                share.marks.iter().for_each(|(key, _)| self.insert(key));
            }
            Write::Transaction { write: TransactionWrite::PrepareFlush(_), .. } => {
                self.has_all = true;
            }
            // Their keys are those that are locked or expire, which the snapshot names.
            Write::Transaction { .. } | Write::ExpireDue { .. } => {}
            Write::Database(DatabaseWrite::ResetTime { .. }) => {}
            Write::Atomic(writes) => writes.iter().for_each(|write| self.add(write)),
            Write::IfUnchanged { marks, writes } => {
                marks.iter().for_each(|(key, _)| self.insert(key));
                writes.iter().for_each(|write| self.add(write));
            }
            write => {
                let keys = write.keys();
                self.has_all |= keys.is_empty();
                keys.iter().for_each(|key| self.insert(key));
            }
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        let (byte, mask) = bit(key);
        self.has_all || self.bits[byte] & mask != 0
    }

    pub fn insert(&mut self, key: &[u8]) {
        let (byte, mask) = bit(key);
        self.bits[byte] |= mask;
    }
}

fn bit(key: &[u8]) -> (usize, u8) {
    let number = (xxh3_64(key) % BITS) as usize;
    (number / 8, 1 << (number % 8))
}
