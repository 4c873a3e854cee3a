//! What a cluster that is used as a cache evicts, and how its Raft groups divide the limit.

/// Why a full cache refuses a write.
pub const CACHE_IS_FULL: &str = "the data exceed evict_above_bytes, and eviction_policy allows no \
    key to be evicted; delete keys, or raise the limit";

/// The limit of a cache, and its policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionPolicy {
    /// The live data of all partitions together above which keys are evicted.
    above_bytes: u64,
    /// Whether keys without a time to live are evicted too.
    pub(crate) all_keys: bool,
    /// `None` if no key is evicted.
    pub(crate) order: Option<EvictionOrder>,
}

/// Which keys go first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvictionOrder {
    SoonestExpiry,
    LeastRecentlyUsed,
    Random,
}

/// What a leader knows of another group.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GroupSize {
    pub(crate) bytes: u64,
    pub(crate) partitions: u64,
    /// It is above its target, and has no key to evict.
    pub(crate) cannot_evict: bool,
}

/// How large one group may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Budget {
    /// Above this it evicts.
    pub(crate) target_bytes: u64,
    /// Above this it refuses writes if it cannot evict. Up to there, other groups make room.
    pub(crate) bytes_max: u64,
}

impl EvictionPolicy {
    /// The policy that has this `name` in Redis. Any other name is `noeviction`.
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

    /// The budget of a group with so many `partitions`, beside the `others`.
    ///
    /// Groups that cannot evict keep what they have. The rest is divided by the number of
    /// partitions, and a group may use what smaller ones leave. The result stays the same while
    /// larger groups shrink, so leaders agree although their reports are late.
    pub(crate) fn budget(&self, partitions: u64, others: Vec<GroupSize>) -> Budget {
        let (fixed, mut others): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|other| other.cannot_evict || self.order.is_none());
        let bytes_max = self.above_bytes.saturating_sub(fixed.iter().map(|it| it.bytes).sum());

        let mut sharers = partitions + others.iter().map(|other| other.partitions).sum::<u64>();
        let mut rest = bytes_max;
        others.sort_by_key(|other| other.bytes / other.partitions);
        for other in others {
            if other.bytes <= rest * other.partitions / sharers {
                (rest, sharers) = (rest - other.bytes, sharers - other.partitions);
            }
        }
        Budget { target_bytes: rest * partitions / sharers.max(1), bytes_max }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The target and the maximum of a group with one partition, in a cache of 100 bytes.
    fn budget(policy: &str, others: &[(u64, u64, bool)]) -> (u64, u64) {
        let size =
            |&(bytes, partitions, cannot_evict)| GroupSize { bytes, partitions, cannot_evict };
        let budget = EvictionPolicy::new(policy, 100).budget(1, others.iter().map(size).collect());
        (budget.target_bytes, budget.bytes_max)
    }

    #[test]
    fn group_may_use_the_room_that_others_leave() {
        assert_eq!(budget("allkeys-lru", &[]), (100, 100));
        assert_eq!(budget("allkeys-lru", &[(0, 1, false), (10, 1, false)]), (90, 100));
    }

    #[test]
    fn target_follows_the_partitions_and_stays_while_larger_groups_shrink() {
        for bytes in [200, 80, 60] {
            assert_eq!(budget("allkeys-lru", &[(bytes, 2, false), (10, 1, false)]), (30, 100));
        }
    }

    #[test]
    fn group_that_cannot_evict_keeps_its_room() {
        assert_eq!(budget("volatile-ttl", &[(80, 1, true), (50, 1, false)]), (10, 20));
        assert_eq!(budget("volatile-ttl", &[(120, 1, true)]), (0, 0));
        assert_eq!(budget("noeviction", &[(80, 1, false)]), (20, 20));
    }
}
