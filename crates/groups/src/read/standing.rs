//! A replica's term and leadership, which the worker publishes for other threads. They
//! [confirm reads](super::confirmation) with it while the worker may be waiting for its disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use flin_data::operation::Reply;
use flin_proto::peer::ReplicaTerm;
use flin_storage::ids::{GroupId, NodeId, ReplicaId, Term};
use flin_storage::mutant::{Bug, is_active};

use crate::read::position::{numbers_from_reply, numbers_into_reply};

/// The voters of a group other than its leader, with their nodes.
pub(crate) type OtherVoters = BTreeMap<ReplicaId, NodeId>;

/// What a replica says about its place in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) group: GroupId,
    pub(crate) replica: ReplicaId,
    /// The replica's term. The replica has sent no message in a later term.
    pub(crate) term: Term,
    /// Set only if the replica leads and [may confirm reads](flin_replica::Replica::may_confirm).
    pub(crate) other_voters: Option<Arc<OtherVoters>>,
}

impl Standing {
    /// Returns the replica's term in the form in which it is sent to a leader.
    pub(crate) fn replica_term(&self) -> ReplicaTerm {
        ReplicaTerm { group: self.group.0.into(), replica: self.replica.0, term: self.term.0 }
    }

    /// Returns whether this replica leads, and forms a majority with the voters whose `terms` equal
    /// its own.
    pub(crate) fn has_majority(&self, terms: &[ReplicaTerm]) -> bool {
        let Some(others) = &self.other_voters else { return false };

        let mut agreeing = 0;
        for voter in others.keys() {
            let agrees = |said: &ReplicaTerm| {
                (said.group, said.replica) == (self.group.0.into(), voter.0)
                    && (said.term == self.term.0 || is_active(Bug::ConfirmInAnyTerm))
            };
            if terms.iter().any(agrees) {
                agreeing += 1;
            }
        }
        agreeing >= others_needed(others)
    }
}

/// Returns how many of the other voters form a majority together with the leader.
pub(crate) fn others_needed(others: &OtherVoters) -> usize {
    others.len().div_ceil(2)
}

/// Encodes the reply to a term query.
pub(crate) fn term_into_reply(term: ReplicaTerm) -> Reply {
    numbers_into_reply([term.group.into(), term.replica, term.term])
}

/// Performs the inverse of [`term_into_reply`].
pub(crate) fn term_from_reply(reply: &Reply) -> Option<ReplicaTerm> {
    let [group, replica, term] = numbers_from_reply(reply)?;
    Some(ReplicaTerm { group: u32::try_from(group).ok()?, replica, term })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns replica 1 of group 7 as the leader of `voters` voters in term 5.
    fn leader(voters: u64) -> Standing {
        let others = (2..=voters).map(|id| (ReplicaId(id), NodeId(id))).collect();
        Standing {
            group: GroupId(7),
            replica: ReplicaId(1),
            term: Term(5),
            other_voters: Some(Arc::new(others)),
        }
    }

    fn said(group: u32, replica: u64, term: u64) -> ReplicaTerm {
        ReplicaTerm { group, replica, term }
    }

    #[test]
    fn majority_counts_each_other_voter_of_the_same_group_and_term_once() {
        for (voters, terms, expected) in [
            (1, vec![], true),
            (2, vec![], false),
            (2, vec![said(7, 2, 5)], true),
            (3, vec![], false),
            (3, vec![said(7, 3, 5)], true),
            (3, vec![said(7, 3, 6)], false),
            (3, vec![said(8, 3, 5)], false),
            (3, vec![said(7, 1, 5)], false),
            (3, vec![said(7, 4, 5)], false),
            (4, vec![said(7, 2, 5)], false),
            (4, vec![said(7, 2, 5), said(7, 4, 5)], true),
            (5, vec![said(7, 2, 5), said(7, 2, 5)], false),
            (5, vec![said(7, 2, 5), said(7, 3, 6), said(7, 5, 5)], true),
        ] {
            assert_eq!(leader(voters).has_majority(&terms), expected, "{voters}: {terms:?}");
        }
    }

    #[test]
    fn follower_has_no_majority() {
        let follower = Standing { other_voters: None, ..leader(3) };
        assert!(!follower.has_majority(&[said(7, 2, 5), said(7, 3, 5)]));
    }
}
