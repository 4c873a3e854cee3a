//! The keys that a comparison found to differ.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_rdb::Key;

use super::fingerprint::Difference;
use crate::error::{Error, Result};
use crate::monitor::{Monitor, Notice, key_name};

/// The maximum number of keys that are reported by name. Any further keys are only counted.
const REPORTED_KEYS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct Findings {
    named: BTreeMap<(u64, Bytes), Difference>,
    unnamed: u64,
}

impl Findings {
    /// Records the result for a key. A scan can return a key twice, in which case the later result
    /// wins.
    pub(super) fn set(&mut self, key: &Key, difference: Option<Difference>) {
        self.named.remove(&(key.database, key.name.clone()));
        if let Some(difference) = difference {
            // Copy the name, because it is a slice that would keep a large buffer alive.
            self.add((key.database, Bytes::copy_from_slice(&key.name)), difference);
        }
    }

    pub(super) fn merge(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.unnamed += part.unnamed;
            part.named.into_iter().for_each(|(key, difference)| all.add(key, difference));
        }
        all
    }

    fn add(&mut self, key: (u64, Bytes), difference: Difference) {
        if self.named.len() < REPORTED_KEYS_MAX {
            self.named.insert(key, difference);
        } else {
            self.unnamed += 1;
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.named.len() as u64 + self.unnamed
    }

    /// Reports the keys that differ, and fails if there are any.
    pub(super) fn report(&self, monitor: &Monitor) -> Result {
        for ((database, name), difference) in &self.named {
            monitor.notify(Notice::Differs(format!("{}: {difference}", key_name(*database, name))));
        }
        match self.count() {
            0 => Ok(()),
            count => Err(Error::Different(count)),
        }
    }
}
