//! The worker's side of handovers. The worker confirms freezes and proposes the steps for groups
//! that this node leads.

use std::collections::BTreeSet;

use flin_data::envelope::Envelope;
use flin_data::handover::{Frozen, HandoverStep};
use flin_meta::ClusterState;
use flin_proto::peer::FreezeConfirmation;
use flin_storage::ids::{GroupId, HandoverId};
use flin_storage::mutant::{Bug, is_active};
use tracing::debug;

use super::steps::{Observation, next_step};
use crate::raft::group::RaftGroup;
use crate::raft::worker::Worker;

/// How long partitions may stay frozen before the handover is called off. Clients notice this only
/// as a pause.
const FREEZE_TIMEOUT_MS: u64 = 1_000;
/// How long a handover may stay open before its partitions are frozen. After that, it is called
/// off, because its groups cannot be repaired while it is open.
const OPEN_TIMEOUT_MS: u64 = 10_000;

impl Worker {
    /// Reports new confirmations to the peers, and proposes the steps that are due.
    pub(crate) fn drive_handovers(&mut self) {
        let Some(cluster) = self.cluster.clone() else { return };
        let confirmations = self.confirmations(&cluster);
        if confirmations != self.confirmations {
            self.confirmations = confirmations;
            self.report();
        }
        self.update_deadlines(&cluster);

        // Propose one step at a time, because each step depends on the result of the previous one.
        let may_propose =
            |hosted: &RaftGroup| hosted.allows_permit() && hosted.applied >= hosted.proposed_step;
        let step = |(group, hosted): (&GroupId, &RaftGroup)| {
            Some((*group, next_step(&cluster, *group, &self.observe(&cluster, hosted))?))
        };
        let steps: Vec<_> =
            self.groups.iter().filter(|(_, hosted)| may_propose(hosted)).filter_map(step).collect();
        steps.into_iter().for_each(|(group, step)| self.propose_step(group, step));
    }

    /// Returns the freezes that this node confirms. For each of them, the node can apply either a
    /// takeover or a call-off, even after a crash.
    fn confirmations(&self, cluster: &ClusterState) -> Vec<FreezeConfirmation> {
        let durable = |group: GroupId| {
            self.groups.get(&group).filter(|hosted| {
                self.deps.log.hard_state(group).commit >= hosted.ownership_index
                    || is_active(Bug::ConfirmBeforeSync)
            })
        };

        let confirmation = |(id, handover): (&HandoverId, &flin_meta::Handover)| {
            self.frozen(handover.source, *id)?;
            let source = durable(handover.source)?;
            let target = durable(handover.target)?;

            // The target must have applied all earlier handovers, because a recovery can redo only
            // the last one.
            let is_current = !target.is_uninitialized()
                && target.ownership.frozen.is_none()
                && target.ownership.partitions == *cluster.partitions_of(handover.target);
            let handover = id.0;
            let source_replica = source.id.0;
            let target_replica = target.id.0;
            is_current.then_some(FreezeConfirmation { handover, source_replica, target_replica })
        };

        cluster.handovers.iter().filter_map(confirmation).collect()
    }

    /// Returns the partitions that this node's replica of `source` has frozen for handover `id`.
    fn frozen(&self, source: GroupId, id: HandoverId) -> Option<&Frozen> {
        let frozen = self.groups.get(&source)?.ownership.frozen.as_ref();
        frozen.filter(|frozen| frozen.id == id || is_active(Bug::ConfuseHandovers))
    }

    fn update_deadlines(&mut self, cluster: &ClusterState) {
        let now_ms = self.deps.clock.monotonic_ms();
        let deadline = |(id, handover): (&HandoverId, &flin_meta::Handover)| {
            let is_frozen = self.frozen(handover.source, *id).is_some()
                || !self.deps.cluster_view.confirmed(*id).is_empty();
            let latest_ms = now_ms + if is_frozen { FREEZE_TIMEOUT_MS } else { OPEN_TIMEOUT_MS };
            (*id, self.handover_deadlines.get(id).map_or(latest_ms, |at_ms| latest_ms.min(*at_ms)))
        };
        self.handover_deadlines = cluster.handovers.iter().map(deadline).collect();
    }

    fn observe<'a>(&'a self, cluster: &ClusterState, hosted: &'a RaftGroup) -> Observation<'a> {
        let group = hosted.replica.group();
        let mut seen = Observation {
            ownership: &hosted.ownership,
            members: hosted.configuration.nodes.keys().copied().collect(),
            other: None,
            is_healthy: false,
            confirmed: BTreeSet::new(),
            frozen_replicas: None,
            is_overdue: false,
        };

        let Some((id, handover)) = cluster.handover_of(group) else { return seen };
        let view = &self.deps.cluster_view;
        let now_ms = self.deps.clock.monotonic_ms();
        let other = if handover.source == group { handover.target } else { handover.source };
        let other = view.leadership(other);
        let is_full = |group| {
            let known = view.leadership(group);
            known.is_recent(now_ms)
                && known.healthy == known.replicas
                && view.members(group, now_ms).is_some()
        };

        seen.other = other.is_recent(now_ms).then_some(other);
        seen.is_healthy = is_full(handover.source) && is_full(handover.target);
        seen.confirmed = view.confirmed(id);
        seen.frozen_replicas = self.frozen(handover.source, id).map(|frozen| &frozen.replicas);
        seen.is_overdue = self.handover_deadlines.get(&id).is_some_and(|at_ms| now_ms >= *at_ms);
        seen
    }

    /// Proposes a handover step. The step takes the index of the executor's next entry, which
    /// revokes the executor's permit. The next permit starts after the step.
    fn propose_step(&mut self, group: GroupId, step: HandoverStep) {
        let Some(hosted) = self.groups.get_mut(&group) else { return };
        debug!(%group, ?step, "proposing a handover step");
        hosted.replica.set_eager_commit(true);
        // If Raft rejects the proposal, the next turn retries it.
        if let Ok(index) = hosted.replica.propose(Envelope::from_step(step).encode()) {
            hosted.proposed_step = index;
            self.dirty.insert(group);
        }
    }
}
