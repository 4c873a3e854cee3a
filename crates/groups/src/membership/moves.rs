//! Moves replicas between nodes by carrying out the move jobs of the groups that this node leads.
//!
//! To move a replica, the group's leader changes the Raft configuration in small steps. It adds the
//! new replica as a learner, waits for the learner to catch up, swaps it for the old replica in a
//! joint configuration, and then leaves the joint configuration. Only a few orderings of these
//! steps are safe, so the steps are chosen by a pure function, [`flin_replica::next_move_step`],
//! which is covered by table-driven tests and simulation. This module only carries them out.
//!
//! No step depends on state that this node keeps in memory. On every tick, the next step is derived
//! from the configuration, the replicas' progress and the job in the meta state, so a new leader
//! continues where the previous one stopped.
//!
//! The balancer learns that a job has finished from this node's reports. A deposed leader could
//! reach that conclusion too early, hence the rule: **a finished job is reported only after a read
//! index has confirmed the leadership.**

use flin_meta::ClusterState;
use flin_proto::peer::JobReport;
use flin_replica::{MoveStep, next_cleanup_step, next_move_step};
use flin_storage::ids::GroupId;
use tracing::{debug, info};

use crate::raft::group::LeadershipCheck;
use crate::raft::proposals::READ_INDEX_TIMEOUT_TICKS;
use crate::raft::worker::Worker;

impl Worker {
    /// Takes the next step in every group that this node leads and that has a job, a joint
    /// configuration to leave, or a learner.
    pub(crate) fn drive_moves(&mut self) {
        let Some(cluster) = self.cluster.clone() else { return };
        for group in self.groups.keys().copied().collect::<Vec<_>>() {
            self.drive_move(group, &cluster);
        }
    }

    fn drive_move(&mut self, group: GroupId, cluster: &ClusterState) {
        let Some(hosted) = self.groups.get_mut(&group) else { return };
        let job = cluster.jobs.get(&group);
        let is_moving = job.is_some() || hosted.configuration.is_joint();
        let is_idle = !is_moving && hosted.configuration.learners.is_empty();
        if is_idle || !hosted.is_leader() {
            hosted.job = None;
            hosted.leadership_check = None;
            return;
        }

        let status = hosted.replica.status();
        let step = match is_moving {
            true => next_move_step(&status, &hosted.configuration, hosted.id, job),
            false => next_cleanup_step(&status, &hosted.configuration, cluster.next_replica_id),
        };
        let report = |finished, undone| job.map(|job| JobReport { job: job.id, finished, undone });
        if let MoveStep::Finished { undone } = step {
            if let Some(report) = report(true, undone) {
                self.report_after_leadership_check(group, report);
            }
            return;
        }

        hosted.job = report(false, false);
        hosted.leadership_check = None;
        match step {
            MoveStep::Wait | MoveStep::Finished { .. } => {}
            MoveStep::Propose(change) => match hosted.replica.propose_configuration(&change) {
                Ok(index) => {
                    info!(%group, ?change, %index, "changing the configuration");
                    self.dirty.insert(group);
                }
                // The next tick tries again.
                Err(error) => debug!(%group, ?change, %error, "postponing a configuration change"),
            },
            MoveStep::TransferLeader => {
                let mut excluded = self.leaving_peers.clone();
                excluded.extend(job.and_then(|job| job.remove).map(|removed| removed.node));
                let avoided = self.deps.cluster_view.avoided_leaders();

                // The voter with the longest log takes over. Avoided nodes are chosen only as a
                // last resort.
                let to = hosted
                    .healthy_voters(&status)
                    .filter(|(node, _)| !excluded.contains(node))
                    .max_by_key(|(node, peer)| (!avoided.contains(node), peer.matched));
                if let Some((_, peer)) = to.filter(|_| status.transferring_to.is_none()) {
                    hosted.transfer_leader(peer.replica);
                    self.dirty.insert(group);
                }
            }
        }
    }

    /// Requests a read index to confirm that this replica is still the leader. `report` is
    /// published once the confirmation arrives.
    fn report_after_leadership_check(&mut self, group: GroupId, report: JobReport) {
        let context = self.next_context();
        let tick = self.tick;
        let Some(hosted) = self.groups.get_mut(&group) else { return };

        let is_running = |check: &LeadershipCheck| {
            check.report == report && tick.saturating_sub(check.since) < READ_INDEX_TIMEOUT_TICKS
        };
        if hosted.job == Some(report) || hosted.leadership_check.as_ref().is_some_and(is_running) {
            return;
        }

        if hosted.replica.read_index(context).is_ok() {
            hosted.leadership_check = Some(LeadershipCheck { context, since: tick, report });
            self.dirty.insert(group);
        }
    }

    /// Publishes the report of a finished job if the read index request `context` was made for that
    /// job.
    pub(crate) fn on_leadership_confirmed(&mut self, group: GroupId, context: u64) {
        let Some(hosted) = self.groups.get_mut(&group) else { return };
        if let Some(check) = hosted.leadership_check.take_if(|check| check.context == context) {
            hosted.job = Some(check.report);
            self.report_due = true;
        }
    }
}
