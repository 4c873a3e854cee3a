//! Decides how to recover from the permanent loss of nodes: which groups still have a majority, and
//! which replica takes over a group that does not.
//!
//! The surviving replica whose log is most up to date (by last term, then last index) has every
//! entry that any survivor knows to be committed, because the leader of that last term had those
//! entries. This replica therefore becomes the group's only voter. Entries that only the lost nodes
//! had acknowledged are lost, which the administrator must accept.

use std::collections::{BTreeMap, BTreeSet};

use crate::ClusterState;
use flin_data::keys::GroupState;
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId, Term};

/// A replica on a surviving node, as found on its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The node that hosts the replica.
    pub node: NodeId,
    /// The replica's id.
    pub replica: ReplicaId,
    /// The replica's applied index and configuration.
    pub state: GroupState,
    /// The latest term that the replica has seen.
    pub term: Term,
    /// The index of the last entry in the replica's log.
    pub last: LogIndex,
    /// The term of the last entry.
    pub last_term: Term,
    /// Whether the replica believes that it is its group's leader.
    pub leads: bool,
}

/// The decision on how to recover a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The group needs no recovery, because a majority of its voters survives or its replicas are
    /// still being created.
    Keeps,
    /// The group has lost its majority. The replica with the most up-to-date log continues as the
    /// only voter.
    Alone {
        /// The node that hosts the chosen replica.
        node: NodeId,
        /// The chosen replica.
        replica: ReplicaId,
        /// The index of the last entry in the replica's log.
        last: LogIndex,
        /// The latest term that any surviving replica has seen.
        term: Term,
    },
    /// No replica with data survives.
    Empty,
    /// A split has placed the group without a majority on surviving nodes, and these nodes have not
    /// created their replicas yet. The group can only be recovered once they have.
    Pending,
}

/// Decides how to recover each group, assuming that the nodes in `lost` never return. `sightings`
/// contains the replicas on all other members.
pub fn judge(
    state: &ClusterState,
    lost: &BTreeSet<NodeId>,
    sightings: &BTreeMap<GroupId, Vec<Sighting>>,
) -> BTreeMap<GroupId, Verdict> {
    let seen = |group| sightings.get(&group).map_or(&[][..], Vec::as_slice);
    state
        .groups()
        .map(|group| (group, plan_group_recovery(state, lost, group, seen(group))))
        .collect()
}

fn plan_group_recovery(
    state: &ClusterState,
    lost: &BTreeSet<NodeId>,
    group: GroupId,
    seen: &[Sighting],
) -> Verdict {
    let is_new = group != GroupId::META && seen.is_empty() && state.partitions_of(group).is_empty();

    // Ignore replicas that are waiting for their first snapshot. They have neither data nor a
    // configuration.
    let seen: Vec<&Sighting> =
        seen.iter().filter(|sighting| !sighting.state.configuration.nodes.is_empty()).collect();
    let newest =
        seen.iter().max_by_key(|sighting| (sighting.state.applied_term, sighting.state.applied));
    let Some(newest) = newest else {
        let nodes = state.nodes_of(group);
        return match nodes.difference(lost).count() {
            0 => Verdict::Empty,
            surviving if is_new && !is_majority(surviving, nodes.len()) => Verdict::Pending,
            _ => Verdict::Keeps,
        };
    };

    let survivors: BTreeSet<ReplicaId> = seen.iter().map(|sighting| sighting.replica).collect();
    let has_quorum = |voters: &BTreeSet<ReplicaId>| {
        voters.is_empty() || is_majority(voters.intersection(&survivors).count(), voters.len())
    };
    let configuration = &newest.state.configuration;
    if has_quorum(&configuration.voters) && has_quorum(&configuration.voters_outgoing) {
        return Verdict::Keeps;
    }

    // A replica that has discarded its data to make way for a snapshot still votes, but cannot take
    // over the group.
    let with_data = seen.iter().filter(|sighting| sighting.state.needed_snapshot.is_none());
    let Some(best) = with_data.max_by_key(|sighting| (sighting.last_term, sighting.last)) else {
        return Verdict::Empty;
    };

    let term = seen
        .iter()
        .map(|sighting| sighting.term.max(sighting.last_term))
        .max()
        .expect("there is one");
    Verdict::Alone { node: best.node, replica: best.replica, last: best.last, term }
}

fn is_majority(part: usize, whole: usize) -> bool {
    part * 2 > whole
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::tests::begun;
    use flin_storage::membership::Configuration;

    const GROUP: GroupId = GroupId(1);

    /// Returns a sighting of replica `id` on node `id`, in a configuration with the given `voters`.
    fn seen(id: u64, voters: &[u64], applied: u64, term: u64, last: u64) -> Sighting {
        let configuration =
            Configuration::from_voters(voters.iter().map(|id| (ReplicaId(*id), NodeId(*id))));
        Sighting {
            node: NodeId(id),
            replica: ReplicaId(id),
            state: GroupState {
                applied: LogIndex(applied),
                applied_term: Term(5),
                ..GroupState::initial(configuration)
            },
            term: Term(term),
            last: LogIndex(last),
            last_term: Term(term),
            leads: false,
        }
    }

    fn verdict(lost: &[u64], seen: Vec<Sighting>) -> Verdict {
        let lost = lost.iter().copied().map(NodeId).collect();
        judge(&begun(1, 3, 5), &lost, &[(GROUP, seen)].into())[&GROUP]
    }

    #[test]
    fn replica_that_has_discarded_its_data_counts_as_a_voter_and_is_never_chosen() {
        let mut discarded = seen(1, &[1, 2, 3, 4, 5], 20, 7, 30);
        discarded.state.needed_snapshot = Some((LogIndex(90), Term(7)));
        let other = |id| seen(id, &[1, 2, 3, 4, 5], 10, 6, 10 + id);
        assert_eq!(verdict(&[4, 5], vec![discarded.clone(), other(2), other(3)]), Verdict::Keeps);
        assert_eq!(verdict(&[3, 4, 5], vec![discarded.clone(), other(2)]), alone(2, 12, 7));
        assert_eq!(verdict(&[2, 3, 4, 5], vec![discarded]), Verdict::Empty);
    }

    fn alone(id: u64, last: u64, term: u64) -> Verdict {
        let node = NodeId(id);
        let replica = ReplicaId(id);
        Verdict::Alone { node, replica, last: LogIndex(last), term: Term(term) }
    }

    #[test]
    fn a_group_with_most_of_its_voters_is_left_alone() {
        let three = &[1, 2, 3];
        let two = vec![seen(1, three, 9, 7, 9), seen(3, three, 8, 7, 9)];
        assert_eq!(verdict(&[2], two), Verdict::Keeps);
        assert_eq!(verdict(&[2, 3], vec![seen(1, three, 9, 7, 12)]), alone(1, 12, 7));
    }

    #[test]
    fn joint_configuration_needs_both_majorities_to_survive() {
        let mut one = seen(1, &[1, 2, 4], 9, 7, 9);
        let mut four = seen(4, &[1, 2, 4], 9, 7, 9);
        for sighting in [&mut one, &mut four] {
            sighting.state.configuration.voters_outgoing = [1, 2, 3].map(ReplicaId).into();
        }
        assert_eq!(verdict(&[2, 3], vec![one.clone(), four.clone()]), alone(4, 9, 7));
        let two = Sighting { state: one.state.clone(), ..seen(2, &[1, 2, 4], 9, 7, 9) };
        assert_eq!(verdict(&[3], vec![one, two, four]), Verdict::Keeps);
    }

    #[test]
    fn best_log_is_chosen_by_term_then_length_and_continues_above_every_seen_term() {
        let five = &[1, 2, 3, 4, 5];
        let mut short = seen(1, five, 9, 8, 10);
        let long = seen(2, five, 20, 7, 30);
        assert_eq!(verdict(&[3, 4, 5], vec![long.clone(), short.clone()]), alone(1, 10, 8));

        // A replica that campaigned unsuccessfully has seen a later term than any log entry has.
        short.term = Term(12);
        short.last_term = Term(7);
        assert_eq!(verdict(&[3, 4, 5], vec![short, long]), alone(2, 30, 12));
    }

    #[test]
    fn the_newest_configuration_counts() {
        // Replica 1 does not know that replicas 4 and 5 have replaced 2 and 3.
        let old = seen(1, &[1, 2, 3], 9, 7, 9);
        let new = |id| seen(id, &[1, 4, 5], 30, 7, 30);
        assert_eq!(verdict(&[2, 3], vec![old.clone(), new(4)]), Verdict::Keeps);
        assert_eq!(verdict(&[2, 3, 5], vec![new(4)]), alone(4, 30, 7));
    }

    #[test]
    fn group_without_surviving_data_is_empty_unless_a_replica_may_still_appear() {
        let mut blank = seen(4, &[], 0, 1, 0);
        blank.state = GroupState::default();
        assert_eq!(verdict(&[1, 2, 3], vec![blank.clone()]), Verdict::Empty);
        assert_eq!(verdict(&[1, 2, 3], vec![]), Verdict::Empty);
        assert_eq!(verdict(&[1, 2], vec![blank]), Verdict::Keeps);
    }
}
