//! The keys that may differ between source and target, and are copied again at the cut-over.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::error::Error;

const BYTES_MAX: usize = 256 << 20;
const KEY_OVERHEAD_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct StaleKeys {
    databases: BTreeMap<u64, BTreeSet<Bytes>>,
    bytes: usize,
    has_overflowed: bool,
}

impl StaleKeys {
    pub(super) fn insert(&mut self, database: u64, name: &[u8]) {
        self.has_overflowed |= self.bytes > BYTES_MAX;
        // The name is copied, because it is a slice of a large buffer.
        if !self.has_overflowed
            && self.databases.entry(database).or_default().insert(Bytes::copy_from_slice(name))
        {
            self.bytes += KEY_OVERHEAD_BYTES + name.len();
        }
    }

    pub(super) fn remove(&mut self, database: u64, name: &[u8]) {
        if self.databases.get_mut(&database).is_some_and(|names| names.remove(name)) {
            self.bytes -= KEY_OVERHEAD_BYTES + name.len();
        }
    }

    pub(super) fn contains(&self, database: u64, name: &[u8]) -> bool {
        self.databases.get(&database).is_some_and(|names| names.contains(name))
    }

    /// Fails if a key could not be remembered.
    pub(super) fn check(&self) -> Result<(), Error> {
        match self.has_overflowed {
            true => {
                Err(Error::Diverged("the writes of too many keys could not be replayed".to_owned()))
            }
            false => Ok(()),
        }
    }

    pub(super) fn by_database(&self) -> impl Iterator<Item = (u64, Vec<Bytes>)> {
        self.databases.iter().map(|(database, names)| (*database, names.iter().cloned().collect()))
    }
}
