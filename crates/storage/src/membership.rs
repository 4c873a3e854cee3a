//! A Raft group's configuration, the nodes that host its replicas, and configuration changes.
//!
//! A group changes its configuration one step at a time, and each step is one log entry:
//!
//! ```text
//! {1 2 3}  --AddLearner 7-->  {1 2 3} + learner 7  --Exchange +7 -3-->  joint {1 2 7} and {1 2 3}
//!          --LeaveJoint-->    {1 2 7}
//! ```

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, ReplicaId};

/// A group's Raft configuration, including the node that hosts each replica. The configuration is
/// joint while `voters_outgoing` is not empty. It is part of the replicated state and is the source
/// of truth for the group's membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The replicas that vote and count toward the commit quorum.
    pub voters: BTreeSet<ReplicaId>,
    /// The replicas that receive the log but do not vote.
    pub learners: BTreeSet<ReplicaId>,
    /// The voters of the old configuration. Only set while the configuration is joint.
    pub voters_outgoing: BTreeSet<ReplicaId>,
    /// The voters that become learners when the group leaves the joint configuration.
    pub learners_next: BTreeSet<ReplicaId>,
    /// Whether Raft automatically proposes leaving the joint configuration.
    pub auto_leave: bool,
    /// The node that hosts each replica in the sets above.
    pub nodes: BTreeMap<ReplicaId, NodeId>,
}

/// A single step from one configuration to the next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum ConfigurationChange {
    /// Adds a replica on `node` that receives the log but does not vote. The replica id must never
    /// have been used before.
    AddLearner { replica: ReplicaId, node: NodeId },
    /// Removes a non-voting replica.
    RemoveLearner { replica: ReplicaId },
    /// Enters a joint configuration in which the learners in `promote` become voters. The voters in
    /// `remove` are removed when the group leaves the joint configuration.
    Exchange { promote: BTreeSet<ReplicaId>, remove: BTreeSet<ReplicaId> },
    /// Leaves the joint configuration.
    LeaveJoint,
}

/// The reason why a change cannot be applied to the current configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImpossibleChange {
    /// The configuration is joint, so the only valid change is to leave it.
    #[error("the configuration is joint and must be left first")]
    Joint,
    /// There is no joint configuration to leave.
    #[error("the configuration is not joint")]
    NotJoint,
    /// The replica already exists, or its id is zero.
    #[error("replica {0} cannot be added")]
    NotNew(ReplicaId),
    /// The replica to promote or remove is not a learner.
    #[error("replica {0} is no learner")]
    NoLearner(ReplicaId),
    /// The replica to remove is not a voter.
    #[error("replica {0} does not vote")]
    NoVoter(ReplicaId),
    /// The exchange would leave no voters or would change nothing.
    #[error("an exchange must change something and leave a voter")]
    Empty,
}

impl Configuration {
    /// Creates a configuration in which every replica is a voter.
    pub fn from_voters(replicas: impl IntoIterator<Item = (ReplicaId, NodeId)>) -> Self {
        let nodes: BTreeMap<_, _> = replicas.into_iter().collect();
        Configuration { voters: nodes.keys().copied().collect(), nodes, ..Default::default() }
    }

    /// Returns the replica that `node` hosts, if any.
    pub fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.nodes.iter().find(|(_, n)| **n == node).map(|(replica, _)| *replica)
    }

    /// Returns whether the configuration is joint, in which case a quorum needs a majority of both
    /// the old and the new voters.
    pub fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty()
    }

    /// Returns the configuration that results from applying `change`.
    ///
    /// # Errors
    /// Returns [`ImpossibleChange`] if the change is invalid. Such a change must not be proposed.
    /// If it ends up in the log anyway, every replica ignores it.
    pub fn after(&self, change: &ConfigurationChange) -> Result<Configuration, ImpossibleChange> {
        let mut next = self.clone();
        let joint = self.is_joint();

        match change {
            ConfigurationChange::LeaveJoint if !joint => return Err(ImpossibleChange::NotJoint),
            ConfigurationChange::LeaveJoint => {
                next.voters_outgoing.clear();
                next.learners.append(&mut next.learners_next);
                next.auto_leave = false;
                let voters = &next.voters;
                let learners = &next.learners;
                next.nodes
                    .retain(|replica, _| voters.contains(replica) || learners.contains(replica));
            }
            _ if joint => return Err(ImpossibleChange::Joint),
            ConfigurationChange::AddLearner { replica, node } => {
                if replica.0 == 0 || self.nodes.contains_key(replica) {
                    return Err(ImpossibleChange::NotNew(*replica));
                }
                next.learners.insert(*replica);
                next.nodes.insert(*replica, *node);
            }
            ConfigurationChange::RemoveLearner { replica } => {
                if !next.learners.remove(replica) {
                    return Err(ImpossibleChange::NoLearner(*replica));
                }
                next.nodes.remove(replica);
            }
            ConfigurationChange::Exchange { promote, remove } => {
                if let Some(replica) = promote.iter().find(|id| !self.learners.contains(id)) {
                    return Err(ImpossibleChange::NoLearner(*replica));
                }
                if let Some(replica) = remove.iter().find(|id| !self.voters.contains(id)) {
                    return Err(ImpossibleChange::NoVoter(*replica));
                }

                next.voters_outgoing.clone_from(&self.voters);
                next.voters.extend(promote);
                next.voters.retain(|voter| !remove.contains(voter));
                next.learners.retain(|learner| !promote.contains(learner));
                if next.voters.is_empty() || (promote.is_empty() && remove.is_empty()) {
                    return Err(ImpossibleChange::Empty);
                }
            }
        }

        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn replicas(ids: &[u64]) -> BTreeSet<ReplicaId> {
        ids.iter().copied().map(ReplicaId).collect()
    }

    fn three() -> Configuration {
        Configuration::from_voters([1, 2, 3].map(|id| (ReplicaId(id), NodeId(id * 10))))
    }

    fn add(replica: u64) -> ConfigurationChange {
        ConfigurationChange::AddLearner { replica: ReplicaId(replica), node: NodeId(replica * 10) }
    }

    fn drop(replica: u64) -> ConfigurationChange {
        ConfigurationChange::RemoveLearner { replica: ReplicaId(replica) }
    }

    fn exchange(promote: &[u64], remove: &[u64]) -> ConfigurationChange {
        ConfigurationChange::Exchange { promote: replicas(promote), remove: replicas(remove) }
    }

    /// Returns the configuration that results from applying all `changes`, which must be valid.
    fn after(changes: &[ConfigurationChange]) -> Configuration {
        let step =
            |current: Configuration, change| current.after(change).expect("a possible change");
        changes.iter().fold(three(), step)
    }

    #[test]
    fn a_replica_is_exchanged_step_by_step() {
        let learning = after(&[add(7)]);
        assert_eq!(
            (&learning.voters, &learning.learners),
            (&replicas(&[1, 2, 3]), &replicas(&[7]))
        );
        assert_eq!(learning.replica_on(NodeId(70)), Some(ReplicaId(7)));

        let joint = after(&[add(7), exchange(&[7], &[3])]);
        assert!(joint.is_joint() && joint.learners.is_empty());
        assert_eq!(joint.voters, replicas(&[1, 2, 7]));
        assert_eq!(joint.voters_outgoing, replicas(&[1, 2, 3]));
        assert_eq!(joint.nodes.keys().copied().collect::<BTreeSet<_>>(), replicas(&[1, 2, 3, 7]));

        let done = after(&[add(7), exchange(&[7], &[3]), ConfigurationChange::LeaveJoint]);
        let expected = [1, 2, 7].map(|id| (ReplicaId(id), NodeId(id * 10)));
        assert_eq!(done, Configuration::from_voters(expected));
    }

    #[test]
    fn a_learner_that_is_removed_leaves_no_trace() {
        assert_eq!(after(&[add(7), drop(7)]), three());
    }

    #[test]
    fn add_only_and_remove_only_exchanges_are_valid() {
        let more = after(&[add(7), exchange(&[7], &[]), ConfigurationChange::LeaveJoint]);
        assert_eq!(more.voters, replicas(&[1, 2, 3, 7]));
        let fewer = after(&[exchange(&[], &[2, 3]), ConfigurationChange::LeaveJoint]);
        assert_eq!(fewer, Configuration::from_voters([(ReplicaId(1), NodeId(10))]));
    }

    #[test]
    fn impossible_change_is_rejected_with_the_reason() {
        use ImpossibleChange::{Empty, Joint, NoLearner, NoVoter, NotJoint, NotNew};
        let joint = &[add(7), exchange(&[7], &[3])][..];
        let cases: [(&[ConfigurationChange], ConfigurationChange, ImpossibleChange); 13] = [
            (&[], ConfigurationChange::LeaveJoint, NotJoint),
            (&[], add(0), NotNew(ReplicaId(0))),
            (&[], add(3), NotNew(ReplicaId(3))),
            (&[add(7)], add(7), NotNew(ReplicaId(7))),
            (&[], drop(3), NoLearner(ReplicaId(3))),
            (&[], exchange(&[7], &[3]), NoLearner(ReplicaId(7))),
            (&[add(7)], exchange(&[7], &[7]), NoVoter(ReplicaId(7))),
            (&[add(7)], exchange(&[7], &[9]), NoVoter(ReplicaId(9))),
            (&[], exchange(&[], &[]), Empty),
            (&[], exchange(&[], &[1, 2, 3]), Empty),
            (joint, add(8), Joint),
            (joint, drop(7), Joint),
            (joint, exchange(&[], &[1]), Joint),
        ];
        for (before, change, why) in cases {
            assert_eq!(after(before).after(&change), Err(why), "{change:?}");
        }
    }

    /// Returns whether the bit set `set` contains a majority of `voters`.
    fn majority(set: usize, voters: &BTreeSet<ReplicaId>) -> bool {
        voters.iter().filter(|id| set >> id.0 & 1 == 1).count() * 2 > voters.len()
    }

    /// Returns whether the replicas in `set` form a quorum: a majority of the voters and, in a
    /// joint configuration, also a majority of the outgoing voters.
    fn is_quorum(set: usize, now: &Configuration) -> bool {
        majority(set, &now.voters) && (!now.is_joint() || majority(set, &now.voters_outgoing))
    }

    /// Finds a set of replicas that is a quorum in `one` while its complement is a quorum in
    /// `other`.
    fn disjoint_majorities(one: &Configuration, other: &Configuration) -> Option<usize> {
        (0..1_usize << 9).find(|set| is_quorum(*set, one) && is_quorum(!set, other))
    }

    fn any_change() -> impl Strategy<Value = ConfigurationChange> {
        let some = || prop::collection::vec(0_u64..9, 0..3);
        prop_oneof![
            3 => (0_u64..9).prop_map(add),
            1 => (0_u64..9).prop_map(drop),
            3 => (some(), some()).prop_map(|(promote, remove)| exchange(&promote, &remove)),
            3 => Just(ConfigurationChange::LeaveJoint),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]

        #[test]
        fn consecutive_configurations_never_have_disjoint_majorities(
            changes in prop::collection::vec(any_change(), 1..60),
        ) {
            let mut current = three();
            for change in changes {
                let Ok(next) = current.after(&change) else { continue };
                prop_assert_ne!(&next, &current);
                prop_assert!(!next.voters.is_empty());

                let disjoint = disjoint_majorities(&current, &next);
                prop_assert_eq!(disjoint, None, "{:?} then {:?}", current, next);

                let named: BTreeSet<_> =
                    [&next.voters, &next.learners, &next.voters_outgoing, &next.learners_next]
                        .into_iter()
                        .flatten()
                        .copied()
                        .collect();
                prop_assert_eq!(next.nodes.keys().copied().collect::<BTreeSet<_>>(), named);
                prop_assert!(next.nodes.iter().all(|(id, node)| node.0 == id.0 * 10));
                prop_assert!(next.voters.is_disjoint(&next.learners));
                prop_assert!(!next.voters.contains(&ReplicaId(0)));

                current = next;
            }
        }
    }
}
