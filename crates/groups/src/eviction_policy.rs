//! Defines which keys a cluster evicts when it is used as a cache, and how its Raft groups share
//! the size limit.

/// The error message for a write that is rejected because the cache is full.
pub const CACHE_IS_FULL: &str = "the data exceed evict_above_bytes, and eviction_policy allows no \
    key to be evicted; delete keys, or raise the limit";

/// A cache's size limit and eviction policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionPolicy {
    /// The total size of live data, across all partitions, above which keys are evicted.
    above_bytes: u64,
    /// Whether keys without a time to live are evicted too.
    pub(crate) all_keys: bool,
    /// The eviction order, or `None` if keys are never evicted.
    pub(crate) order: Option<EvictionOrder>,
}

/// The order in which keys are evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvictionOrder {
    SoonestExpiry,
    LeastRecentlyUsed,
    Random,
}

/// The size of another Raft group, as known to a leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GroupSize {
    pub(crate) bytes: u64,
    pub(crate) partitions: u64,
    /// Whether the group is above its target but has no key that it may evict.
    pub(crate) cannot_evict: bool,
}

/// The size limits of one Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Budget {
    /// The size above which the group evicts keys.
    pub(crate) target_bytes: u64,
    /// The size above which the group rejects writes if it cannot evict. Up to this size, other
    /// groups evict keys to compensate.
    pub(crate) bytes_max: u64,
}

impl EvictionPolicy {
    /// Creates the policy that Redis calls `name`. An unknown name means `noeviction`.
    pub fn new(name: &str, above_bytes: u64) -> Self {
        let (keys, order) = name.split_once('-').unwrap_or_default();
        let order = match order {
            "ttl" => Some(EvictionOrder::SoonestExpiry),
            "lru" | "lfu" => Some(EvictionOrder::LeastRecentlyUsed),
            "random" => Some(EvictionOrder::Random),
            _ => None,
        };
        EvictionPolicy { above_bytes, all_keys: keys == "allkeys", order }
    }

    /// Computes the budget of a group that owns `partitions` partitions, given the sizes of the
    /// `others`.
    ///
    /// Groups that cannot evict keep the space they occupy. The remainder is divided in proportion
    /// to the number of partitions, and a group may use the space that smaller groups leave unused.
    /// The result does not change while larger groups shrink, so the leaders agree even though
    /// their reports are delayed.
    pub(crate) fn budget(&self, partitions: u64, others: Vec<GroupSize>) -> Budget {
        let (fixed, mut others): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|other| other.cannot_evict || self.order.is_none());
        let bytes_max =
            self.above_bytes.saturating_sub(fixed.iter().map(|other| other.bytes).sum());

        let mut sharers = partitions + others.iter().map(|other| other.partitions).sum::<u64>();
        let mut rest = bytes_max;
        others.sort_by_key(|other| other.bytes / other.partitions);
        for other in others {
            if other.bytes <= rest * other.partitions / sharers {
                rest -= other.bytes;
                sharers -= other.partitions;
            }
        }
        Budget { target_bytes: rest * partitions / sharers.max(1), bytes_max }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the target and maximum size of a group with one partition, in a 100-byte cache.
    fn budget(policy: &str, others: &[(u64, u64, bool)]) -> (u64, u64) {
        let size =
            |&(bytes, partitions, cannot_evict)| GroupSize { bytes, partitions, cannot_evict };
        let budget = EvictionPolicy::new(policy, 100).budget(1, others.iter().map(size).collect());
        (budget.target_bytes, budget.bytes_max)
    }

    #[test]
    fn group_may_use_capacity_that_other_groups_leave_unused() {
        assert_eq!(budget("allkeys-lru", &[]), (100, 100));
        assert_eq!(budget("allkeys-lru", &[(0, 1, false), (10, 1, false)]), (90, 100));
    }

    #[test]
    fn target_is_proportional_to_partitions_and_stable_while_larger_groups_shrink() {
        for bytes in [200, 80, 60] {
            assert_eq!(budget("allkeys-lru", &[(bytes, 2, false), (10, 1, false)]), (30, 100));
        }
    }

    #[test]
    fn group_that_cannot_evict_keeps_its_capacity() {
        assert_eq!(budget("volatile-ttl", &[(80, 1, true), (50, 1, false)]), (10, 20));
        assert_eq!(budget("volatile-ttl", &[(120, 1, true)]), (0, 0));
        assert_eq!(budget("noeviction", &[(80, 1, false)]), (20, 20));
    }
}
