//! Deterministic election timeouts.
//!
//! raft-rs takes a random timeout from the thread's generator whenever it resets itself, and uses
//! it at the next tick. For reproducible simulations the replica overwrites that timeout after
//! every call in which it may have changed. The value is a function of seed, replica, term and the
//! number of elections, and not the next one of a random sequence, because it cannot be seen from
//! outside whether raft has reset itself.

use crate::options::Options;

/// The timeout in `term`, after the replica has begun `elections`, in ticks of `election_ticks..2 *
/// election_ticks`. Two replicas with the same timeout get different ones for the next election.
pub(crate) fn election_timeout(options: &Options, term: u64, elections: u64) -> usize {
    let mut hash = mix(options.seed ^ mix(options.replica.0));
    hash = mix(hash ^ term);
    hash = mix(hash ^ elections);
    let least = u64::from(options.election_ticks);
    (least + hash % least) as usize
}

/// The mixing function of SplitMix64.
pub(crate) fn mix(value: u64) -> u64 {
    let mut z = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use flin_storage::ids::{GroupId, ReplicaId};

    use super::*;

    /// The first timeout of a replica in each of so many terms.
    fn timeouts(replica: u64, terms: u64) -> Vec<usize> {
        let options =
            Options { election_ticks: 8, ..Options::new(GroupId(1), ReplicaId(replica), 7) };
        (0..terms).map(|term| election_timeout(&options, term, 0)).collect()
    }

    #[test]
    fn timeouts_fill_the_range_between_once_and_twice_the_election_ticks() {
        let mut seen = timeouts(1, 1000);
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen, (8..16).collect::<Vec<_>>());
    }

    #[test]
    fn replicas_of_one_seed_do_not_share_their_timeouts() {
        assert_ne!(timeouts(1, 64), timeouts(2, 64));
        assert_ne!(timeouts(2, 64), timeouts(3, 64));
    }
}
