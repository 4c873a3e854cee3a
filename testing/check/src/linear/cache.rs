//! A cache of the configurations that cannot be extended to a linearization, so that they are not
//! searched twice.

use std::collections::BTreeMap;

use super::bit_set::BitSet;
use super::model::State;

/// The set of completed operations that have been linearized, and the resulting state.
pub(super) type Configuration = (Vec<u64>, State);

/// The configurations that failed, each with the sets of pending operations that had been used.
///
/// Having used more pending operations never helps, because it only removes options for the next
/// operation. A configuration is therefore bound to fail if it already failed with a subset of the
/// currently used operations, and only the minimal sets need to be kept.
#[derive(Default)]
pub(super) struct FailedConfigurations(BTreeMap<Configuration, Vec<BitSet>>);

impl FailedConfigurations {
    pub fn contains(&self, configuration: &Configuration, used: &BitSet) -> bool {
        let failed = self.0.get(configuration);
        failed.is_some_and(|failed| failed.iter().any(|subset| subset.is_subset(used)))
    }

    pub fn insert(&mut self, configuration: Configuration, used: &BitSet) {
        let failed = self.0.entry(configuration).or_default();
        failed.retain(|superset| !used.is_subset(superset));
        failed.push(used.clone());
    }
}
