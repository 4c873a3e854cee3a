//! What a cluster that is used as a cache evicts, and when.

/// The limit of a cache, and its policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionPolicy {
    /// The live data of all partitions together above which keys are evicted.
    pub(crate) above_bytes: u64,
    /// Whether keys without a time to live are evicted too.
    pub(crate) all_keys: bool,
    pub(crate) order: EvictionOrder,
}

/// Which keys go first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EvictionOrder {
    SoonestExpiry,
    LeastRecentlyUsed,
    Random,
}

impl EvictionPolicy {
    /// The policy that has this `name` in Redis; `None` for `noeviction` and unknown names.
    pub fn new(name: &str, above_bytes: u64) -> Option<Self> {
        let (all_keys, order) = match name {
            "volatile-ttl" => (false, EvictionOrder::SoonestExpiry),
            "volatile-lru" | "volatile-lfu" => (false, EvictionOrder::LeastRecentlyUsed),
            "volatile-random" => (false, EvictionOrder::Random),
            "allkeys-lru" | "allkeys-lfu" => (true, EvictionOrder::LeastRecentlyUsed),
            "allkeys-random" => (true, EvictionOrder::Random),
            _ => return None,
        };
        Some(EvictionPolicy { above_bytes, all_keys, order })
    }
}
