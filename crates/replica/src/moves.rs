//! Pure functions that decide which configuration change a group's leader makes next to carry out a
//! replica move.

use std::collections::BTreeSet;

use flin_meta::{MoveJob, Placement};
use flin_storage::ids::ReplicaId;
use flin_storage::membership::{Configuration, ConfigurationChange};

use crate::status::{Role, Status};

/// The leader's next action in a replica move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveStep {
    /// Do nothing for now, because there is no job or an earlier step has not completed.
    Wait,
    /// Propose this configuration change.
    Propose(ConfigurationChange),
    /// Transfer the leadership to another member of [`Configuration::voters`] that is not being
    /// removed.
    TransferLeader,
    /// The job is finished.
    Finished {
        /// Whether the job was rolled back, leaving the group with the same members as before.
        undone: bool,
    },
}

/// Returns the next step for a group's leader. `configuration` is the applied configuration, `own`
/// is the leader's id, and `job` is the group's job in the meta state.
///
/// A new replica is first added as a learner. Once it has caught up, it is exchanged for the old
/// replica in a joint configuration, which the group then leaves. The group leaves a joint
/// configuration even if there is no job. A job can be rolled back until the new replica is a
/// voter. After that, it runs to completion.
pub fn next_move_step(
    status: &Status,
    configuration: &Configuration,
    own: ReplicaId,
    job: Option<&MoveJob>,
) -> MoveStep {
    if !is_stable_leader(status) {
        return MoveStep::Wait;
    }
    if configuration.is_joint() && !configuration.voters.contains(&own) {
        return MoveStep::TransferLeader;
    }
    if !status.configuration_settled {
        return MoveStep::Wait;
    }

    match job {
        _ if configuration.is_joint() => MoveStep::Propose(ConfigurationChange::LeaveJoint),
        Some(job) => Reconfiguration { status, configuration, own }.next_step(job),
        None => MoveStep::Wait,
    }
}

/// Returns the next step for the leader of a group that has no job and no joint configuration,
/// which is to remove any learner whose job has ended. A leader can add such a learner if it has
/// not yet learned that the job was rolled back.
///
/// `next_replica_id` must come from the same meta state that shows no job. A learner with that id
/// or a higher one belongs to a job that this leader does not know about yet.
pub fn next_cleanup_step(
    status: &Status,
    configuration: &Configuration,
    next_replica_id: ReplicaId,
) -> MoveStep {
    if !is_stable_leader(status) || !status.configuration_settled {
        return MoveStep::Wait;
    }
    remove_leftover_learner(configuration, next_replica_id).unwrap_or(MoveStep::Wait)
}

fn is_stable_leader(status: &Status) -> bool {
    status.role == Role::Leader && status.transferring_to.is_none()
}

/// Returns a step that removes a learner with an id below `first_in_use`. Ids increase and a group
/// has only one job at a time, so that learner's job must have ended.
fn remove_leftover_learner(
    configuration: &Configuration,
    first_in_use: ReplicaId,
) -> Option<MoveStep> {
    let &replica = configuration.learners.range(..first_in_use).next()?;
    Some(MoveStep::Propose(ConfigurationChange::RemoveLearner { replica }))
}

/// A leader that may propose the next configuration change.
struct Reconfiguration<'a> {
    status: &'a Status,
    configuration: &'a Configuration,
    own: ReplicaId,
}

impl Reconfiguration<'_> {
    fn next_step(&self, job: &MoveJob) -> MoveStep {
        let Configuration { voters, learners, .. } = self.configuration;
        let removed: BTreeSet<ReplicaId> =
            job.remove.iter().map(|gone| gone.replica).filter(|id| voters.contains(id)).collect();

        match job.add {
            Some(new) if voters.contains(&new.replica) => self.exchange(BTreeSet::new(), removed),
            Some(new) if job.undo && learners.contains(&new.replica) => {
                let replica = new.replica;
                MoveStep::Propose(ConfigurationChange::RemoveLearner { replica })
            }
            Some(_) if job.undo => MoveStep::Finished { undone: true },
            Some(new) => self.add(new, removed),
            None if job.undo && !removed.is_empty() => MoveStep::Finished { undone: true },
            None => self.exchange(BTreeSet::new(), removed),
        }
    }

    fn add(&self, new: Placement, removed: BTreeSet<ReplicaId>) -> MoveStep {
        let Placement { replica, node } = new;
        if let Some(step) = remove_leftover_learner(self.configuration, replica) {
            return step;
        }
        if !self.configuration.learners.contains(&replica) {
            return MoveStep::Propose(ConfigurationChange::AddLearner { replica, node });
        }
        if !self.is_ready(replica) {
            return MoveStep::Wait;
        }
        self.exchange(BTreeSet::from([replica]), removed)
    }

    /// Returns the step that exchanges voters. The job is finished if there is nothing to exchange.
    fn exchange(&self, promote: BTreeSet<ReplicaId>, remove: BTreeSet<ReplicaId>) -> MoveStep {
        if promote.is_empty() && remove.is_empty() {
            return MoveStep::Finished { undone: false };
        }

        let leaves = remove.contains(&self.own);
        let another_stays =
            self.configuration.voters.iter().any(|id| *id != self.own && !remove.contains(id));

        let change = ConfigurationChange::Exchange { promote, remove };
        let Ok(next) = self.configuration.after(&change) else { return MoveStep::Wait };

        // A joint configuration also needs a majority of the new voters, and cannot be rolled back.
        let ready = next.voters.iter().filter(|id| self.is_ready(**id)).count();
        if ready * 2 <= next.voters.len() {
            return MoveStep::Wait;
        }

        // A sole voter has no other voter to transfer the leadership to, so it does that later, in
        // the joint configuration.
        if leaves && another_stays { MoveStep::TransferLeader } else { MoveStep::Propose(change) }
    }

    /// Returns whether a replica is either the leader or a peer that is up and caught up.
    fn is_ready(&self, replica: ReplicaId) -> bool {
        let mut peers = self.status.peers.iter();
        replica == self.own
            || peers.any(|peer| {
                peer.replica == replica && peer.active && peer.caught_up && !peer.in_snapshot
            })
    }
}

#[cfg(test)]
mod tests {
    use flin_storage::ids::{LogIndex, NodeId, Term};

    use super::*;
    use crate::status::PeerProgress;

    const OWN: ReplicaId = ReplicaId(1);

    fn ids(ids: &[u64]) -> BTreeSet<ReplicaId> {
        ids.iter().copied().map(ReplicaId).collect()
    }

    fn configuration(voters: &[u64], outgoing: &[u64], learners: &[u64]) -> Configuration {
        let named = voters.iter().chain(outgoing).chain(learners);
        Configuration {
            voters: ids(voters),
            voters_outgoing: ids(outgoing),
            learners: ids(learners),
            nodes: named.map(|id| (ReplicaId(*id), NodeId(*id))).collect(),
            ..Configuration::default()
        }
    }

    /// Returns the status of a leader whose peers are all caught up, and are all up except for
    /// those in `down`.
    fn leader(configuration: &Configuration, down: &[u64]) -> Status {
        let peers = configuration.nodes.keys().filter(|replica| **replica != OWN);
        let peer = |replica: &ReplicaId| PeerProgress {
            replica: *replica,
            voter: !configuration.learners.contains(replica),
            matched: LogIndex(9),
            active: !down.contains(&replica.0),
            caught_up: true,
            in_snapshot: false,
        };
        Status {
            role: Role::Leader,
            term: Term(6),
            leader: Some(OWN),
            commit: LogIndex(9),
            last: LogIndex(9),
            applied_to: LogIndex(9),
            configuration_settled: true,
            transferring_to: None,
            peers: peers.map(peer).collect(),
        }
    }

    fn job(add: u64, remove: u64) -> MoveJob {
        let place =
            |id: u64| (id > 0).then_some(Placement { replica: ReplicaId(id), node: NodeId(id) });
        MoveJob { id: 1, add: place(add), remove: place(remove), undo: false }
    }

    fn undo(job: MoveJob) -> MoveJob {
        MoveJob { undo: true, ..job }
    }

    fn add(id: u64) -> MoveStep {
        let replica = ReplicaId(id);
        let node = NodeId(id);
        MoveStep::Propose(ConfigurationChange::AddLearner { replica, node })
    }

    fn remove(id: u64) -> MoveStep {
        MoveStep::Propose(ConfigurationChange::RemoveLearner { replica: ReplicaId(id) })
    }

    fn exchange(promote: &[u64], remove: &[u64]) -> MoveStep {
        let promote = ids(promote);
        let remove = ids(remove);
        MoveStep::Propose(ConfigurationChange::Exchange { promote, remove })
    }

    const LEAVE: MoveStep = MoveStep::Propose(ConfigurationChange::LeaveJoint);
    const DONE: MoveStep = MoveStep::Finished { undone: false };
    const UNDONE: MoveStep = MoveStep::Finished { undone: true };

    #[test]
    fn job_yields_one_step_at_a_time() {
        type Case<'a> = (&'a [u64], &'a [u64], &'a [u64], &'a [u64], Option<MoveJob>, MoveStep);
        let three: &[u64] = &[1, 2, 3];
        let table: &[Case<'_>] = &[
            // voters, outgoing, learners, down, job, step
            (three, &[], &[], &[], None, MoveStep::Wait),
            (three, &[], &[7], &[], None, MoveStep::Wait),
            (&[1, 2, 7], three, &[], &[], None, LEAVE),
            (&[2, 3, 7], three, &[], &[], None, MoveStep::TransferLeader),
            // An exchange.
            (three, &[], &[], &[], Some(job(7, 3)), add(7)),
            (three, &[], &[], &[2], Some(job(7, 3)), add(7)),
            (three, &[], &[7], &[7], Some(job(7, 3)), MoveStep::Wait),
            (three, &[], &[7], &[], Some(job(7, 3)), exchange(&[7], &[3])),
            (three, &[], &[7], &[3], Some(job(7, 3)), exchange(&[7], &[3])),
            (three, &[], &[7], &[2], Some(job(7, 3)), exchange(&[7], &[3])),
            (&[1, 2, 7], three, &[], &[], Some(job(7, 3)), LEAVE),
            (&[1, 2, 7], &[], &[], &[], Some(job(7, 3)), DONE),
            // The leader itself is being removed.
            (three, &[], &[], &[], Some(job(7, 1)), add(7)),
            (three, &[], &[7], &[7], Some(job(7, 1)), MoveStep::Wait),
            (three, &[], &[7], &[], Some(job(7, 1)), MoveStep::TransferLeader),
            (&[2, 3, 7], three, &[], &[], Some(job(7, 1)), MoveStep::TransferLeader),
            (three, &[], &[], &[], Some(job(0, 1)), MoveStep::TransferLeader),
            (&[1], &[], &[7], &[], Some(job(7, 1)), exchange(&[7], &[1])),
            (&[7], &[1], &[], &[], Some(job(7, 1)), MoveStep::TransferLeader),
            // A learner is left over from an earlier job.
            (three, &[], &[6], &[], Some(job(7, 3)), remove(6)),
            (three, &[], &[6, 7], &[], Some(job(7, 3)), remove(6)),
            // The number of replicas increases or decreases.
            (three, &[], &[7], &[], Some(job(7, 0)), exchange(&[7], &[])),
            (&[1, 2, 3, 7], three, &[], &[], Some(job(7, 0)), LEAVE),
            (&[1, 2, 3, 7], &[], &[], &[], Some(job(7, 0)), DONE),
            (three, &[], &[], &[], Some(job(0, 3)), exchange(&[], &[3])),
            (three, &[], &[], &[3], Some(job(0, 3)), exchange(&[], &[3])),
            (&[1, 2], three, &[], &[], Some(job(0, 3)), LEAVE),
            (&[1, 2], &[], &[], &[], Some(job(0, 3)), DONE),
            (&[1], &[], &[], &[], Some(job(0, 1)), MoveStep::Wait),
            // The new voters would have no majority.
            (three, &[], &[], &[2], Some(job(0, 3)), MoveStep::Wait),
            (three, &[], &[7], &[2, 3], Some(job(7, 0)), MoveStep::Wait),
            // The job is rolled back.
            (three, &[], &[], &[], Some(undo(job(7, 3))), UNDONE),
            (three, &[], &[7], &[7], Some(undo(job(7, 3))), remove(7)),
            (three, &[], &[7], &[], Some(undo(job(7, 1))), remove(7)),
            (&[1, 2, 7], three, &[], &[], Some(undo(job(7, 3))), LEAVE),
            (&[1, 2, 7], &[], &[], &[], Some(undo(job(7, 3))), DONE),
            (three, &[], &[], &[], Some(undo(job(0, 3))), UNDONE),
            (three, &[], &[], &[], Some(undo(job(0, 1))), UNDONE),
            (&[1, 2], three, &[], &[], Some(undo(job(0, 3))), LEAVE),
            (&[1, 2], &[], &[], &[], Some(undo(job(0, 3))), DONE),
            (&[1, 2, 3, 7], &[], &[], &[], Some(undo(job(7, 0))), DONE),
        ];

        for (voters, outgoing, learners, down, job, step) in table {
            let configuration = configuration(voters, outgoing, learners);
            let status = leader(&configuration, down);
            let found = next_move_step(&status, &configuration, OWN, job.as_ref());
            assert_eq!(found, *step, "{voters:?} {outgoing:?} {learners:?} {down:?} {job:?}");
        }
    }

    #[test]
    fn only_a_leader_acts_and_only_after_the_last_change_is_settled() {
        let joint = configuration(&[1, 2, 7], &[1, 2, 3], &[]);
        let plain = configuration(&[1, 2, 3], &[], &[7]);
        let jobs = [None, Some(job(7, 3)), Some(undo(job(7, 3))), Some(job(0, 3))];
        for configuration in [joint, plain] {
            let healthy = leader(&configuration, &[]);
            for status in [
                Status { role: Role::Follower, ..healthy.clone() },
                Status { role: Role::Candidate, ..healthy.clone() },
                Status { transferring_to: Some(ReplicaId(2)), ..healthy.clone() },
                Status { configuration_settled: false, ..healthy.clone() },
            ] {
                for job in jobs {
                    let step = next_move_step(&status, &configuration, OWN, job.as_ref());
                    assert_eq!(step, MoveStep::Wait, "{status:?} {job:?}");
                }
            }
        }
    }

    #[test]
    fn learner_without_a_job_is_removed_only_if_its_job_is_known_to_have_ended() {
        let configuration = configuration(&[1, 2, 3], &[], &[7]);
        let healthy = leader(&configuration, &[7]);
        assert_eq!(next_cleanup_step(&healthy, &configuration, ReplicaId(8)), remove(7));
        assert_eq!(next_cleanup_step(&healthy, &configuration, ReplicaId(7)), MoveStep::Wait);
        let unsettled = Status { configuration_settled: false, ..healthy };
        assert_eq!(next_cleanup_step(&unsettled, &configuration, ReplicaId(8)), MoveStep::Wait);
    }

    #[test]
    fn learner_that_is_behind_or_gets_a_snapshot_is_not_promoted() {
        let configuration = configuration(&[1, 2, 3], &[], &[7]);
        for (caught_up, in_snapshot) in [(false, false), (true, true)] {
            let mut status = leader(&configuration, &[]);
            let learner = status.peers.iter_mut().find(|peer| peer.replica == ReplicaId(7));
            let learner = learner.unwrap();
            learner.caught_up = caught_up;
            learner.in_snapshot = in_snapshot;
            assert_eq!(
                next_move_step(&status, &configuration, OWN, Some(&job(7, 3))),
                MoveStep::Wait
            );
        }
    }
}
