//! Picks the largest of a set of sums, for the lists that show who uses the most.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Returns the `count` entries with the highest sums, highest first.
pub(super) fn highest<K>(sums: BTreeMap<K, u64>, count: usize) -> Vec<(K, u64)> {
    let mut entries: Vec<_> = sums.into_iter().collect();
    entries.sort_by_key(|(_, sum)| Reverse(*sum));
    entries.truncate(count);
    entries
}
