//! Deterministic election timeouts.
//!
//! raft-rs draws a random timeout from the thread's generator whenever it resets its state, and
//! uses that timeout at the next tick. To keep simulations reproducible, the replica overwrites the
//! timeout after every call that may have changed it. The value is a function of the seed, replica,
//! term and election count. It cannot be the next number in a random sequence, because there is no
//! way to tell from outside whether Raft has reset its state.

use crate::options::Options;

/// Returns the timeout in ticks for `term`, after the replica has started `elections` elections.
/// The result is in `election_ticks..2 * election_ticks`. Two replicas that have the same timeout
/// get different timeouts for the next election.
pub(crate) fn election_timeout(options: &Options, term: u64, elections: u64) -> usize {
    let mut hash = mix(options.seed ^ mix(options.replica.0));
    hash = mix(hash ^ term);
    hash = mix(hash ^ elections);
    let minimum = u64::from(options.election_ticks);
    (minimum + hash % minimum) as usize
}

/// Applies the SplitMix64 mixing function.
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

    /// Returns a replica's first timeout in each of the first `terms` terms.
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
    fn replicas_with_the_same_seed_have_different_timeouts() {
        assert_ne!(timeouts(1, 64), timeouts(2, 64));
        assert_ne!(timeouts(2, 64), timeouts(3, 64));
    }
}
