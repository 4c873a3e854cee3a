//! Remembers configurations from which no linearization exists, so that none is searched twice.

use std::collections::BTreeMap;

use super::bit_set::BitSet;
use super::model::State;

/// The completed operations that are linearized, and the state after them.
pub(super) type Configuration = (Vec<u64>, State);

/// Configurations that failed, each with the pending operations that had been used.
///
/// Having used more pending operations never helps: the possible next operations are the same,
/// minus the used ones. So a configuration also fails if it failed with a subset of the operations
/// that are used now, and only the smallest sets are kept.
#[derive(Default)]
pub(super) struct FailedConfigurations(BTreeMap<Configuration, Vec<BitSet>>);

impl FailedConfigurations {
    pub fn contains(&self, configuration: &Configuration, used: &BitSet) -> bool {
        let failed = self.0.get(configuration);
        failed.is_some_and(|failed| failed.iter().any(|less| less.is_within(used)))
    }

    pub fn insert(&mut self, configuration: Configuration, used: &BitSet) {
        let failed = self.0.entry(configuration).or_default();
        failed.retain(|more| !used.is_within(more));
        failed.push(used.clone());
    }
}
