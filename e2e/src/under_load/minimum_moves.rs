//! Computes the minimum number of replica moves for a scaling operation, as a baseline for the
//! balancer.

/// The replicas that a node holds before a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NodeReplicas {
    /// Whether the node remains in the cluster.
    pub(super) stays: bool,
    /// The number of partition replicas.
    pub(super) replicas: u32,
    /// The number of meta group replicas, which is 0 or 1.
    pub(super) meta: u32,
}

/// Returns the minimum number of moves needed so that `nodes` nodes hold all partition replicas,
/// their replica counts differ by at most one, and no removed node holds a meta group replica.
pub(super) fn minimum_moves(held: &[NodeReplicas], nodes: u32) -> u64 {
    let total: u32 = held.iter().map(|held| held.replicas).sum();
    let mut staying: Vec<u32> =
        held.iter().filter(|held| held.stays).map(|held| held.replicas).collect();
    staying.resize(nodes as usize, 0);
    staying.sort_unstable_by(|a, b| b.cmp(a));

    // If the replicas do not divide evenly, the fullest nodes keep the extra ones.
    let share = total / nodes.max(1);
    let extra = total % nodes.max(1);
    let shares = (0..nodes).map(|rank| share + u32::from(rank < extra));
    let added = staying.iter().zip(shares).map(|(has, share)| share.saturating_sub(*has));
    let meta = held.iter().filter(|held| !held.stays).map(|held| held.meta);
    added.chain(meta).map(u64::from).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minimum(staying: &[u32], going: &[u32], nodes: u32) -> u64 {
        let of = |stays| move |replicas: &u32| NodeReplicas { stays, replicas: *replicas, meta: 1 };
        let held: Vec<_> =
            staying.iter().map(of(true)).chain(going.iter().map(of(false))).collect();
        minimum_moves(&held, nodes)
    }

    #[test]
    fn new_nodes_get_their_share_and_no_more() {
        assert_eq!(minimum(&[64, 64, 64], &[], 4), 48);
        assert_eq!(minimum(&[64, 64, 64], &[], 5), 76);
        assert_eq!(minimum(&[16, 16, 16], &[], 5), 18);
    }

    #[test]
    fn replicas_of_leaving_nodes_are_moved_including_meta_group_replicas() {
        assert_eq!(minimum(&[48, 48, 48], &[48], 3), 48 + 1);
        assert_eq!(minimum(&[39, 39, 38], &[38, 38], 3), 76 + 2);
    }

    #[test]
    fn balanced_nodes_that_stay_move_nothing() {
        assert_eq!(minimum(&[11, 11, 10], &[], 3), 0);
        assert_eq!(minimum(&[12, 11, 9], &[], 3), 1);
    }
}
