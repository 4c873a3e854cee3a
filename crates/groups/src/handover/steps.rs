//! Computes the next step of a group's handover as a pure function of the group's state and the
//! other nodes' reports.

use std::collections::BTreeSet;

use flin_data::handover::{HandoverStep, Outcome, Ownership};
use flin_meta::{ClusterState, Handover};
use flin_storage::ids::{GroupId, HandoverId, ReplicaId};
use flin_storage::mutant::{Bug, is_active};

use crate::routing::cluster_view::Leadership;

/// The information that a group's leader has in addition to the meta state.
pub(super) struct Observation<'a> {
    pub ownership: &'a Ownership,
    /// The replicas of the group.
    pub members: BTreeSet<ReplicaId>,
    /// The latest report from the other group's leader.
    pub other: Option<Leadership>,
    /// Whether all replicas of both groups are up and have caught up.
    pub is_healthy: bool,
    /// The replicas that have confirmed the freeze.
    pub confirmed: BTreeSet<ReplicaId>,
    /// The source's members at the time of the freeze, if its replica on this node has applied the
    /// freeze.
    pub frozen_replicas: Option<&'a BTreeSet<ReplicaId>>,
    /// Whether the handover has missed its deadline.
    pub is_overdue: bool,
}

/// Returns the step that the leader of `group` must propose, if any.
pub(super) fn next_step(
    cluster: &ClusterState,
    group: GroupId,
    seen: &Observation,
) -> Option<HandoverStep> {
    let lost = lost_step(cluster, group, seen).filter(|_| !is_active(Bug::ForgetLostSteps));
    lost.or_else(|| match cluster.handover_of(group)? {
        (id, handover) if handover.source == group => source_step(id, handover, seen),
        (id, handover) => target_step(id, handover, seen),
    })
}

/// Returns a step of a finished handover that the group is missing. A step can go missing because
/// recovering from a lost quorum can roll back committed entries. In every other case the log
/// already contains the step, and the duplicate is ignored.
fn lost_step(cluster: &ClusterState, group: GroupId, seen: &Observation) -> Option<HandoverStep> {
    let Ownership { partitions, frozen, decided, .. } = seen.ownership;
    // Check the id too, because a meta state that predates a handover does not list it either.
    let is_finished = |id| id < cluster.next_handover_id && !cluster.handovers.contains_key(&id);
    if let Some(frozen) = frozen.as_ref().filter(|frozen| is_finished(frozen.id)) {
        let is_taken = !frozen.partitions.is_subset(cluster.partitions_of(group));
        return Some(HandoverStep::Resolve(Outcome { id: frozen.id, is_taken }));
    }

    let id = cluster.last_received_handover(group);
    (id > decided.id).then(|| HandoverStep::TakeOver {
        id,
        partitions: cluster.partitions_of(group) - partitions,
        confirmed: seen.members.clone(),
    })
}

fn source_step(id: HandoverId, handover: &Handover, seen: &Observation) -> Option<HandoverStep> {
    if seen.ownership.resolved.id >= id {
        return None;
    }
    match seen.other.map(|target| target.decided).filter(|decided| decided.id == id) {
        Some(outcome) => Some(HandoverStep::Resolve(outcome)),
        None if seen.is_overdue && is_active(Bug::ThawOnDeadline) => {
            Some(HandoverStep::Resolve(Outcome { id, is_taken: false }))
        }
        None => {
            (seen.ownership.frozen.is_none() && seen.is_healthy).then(|| HandoverStep::Freeze {
                id,
                target: handover.target,
                partitions: handover.partitions.clone(),
            })
        }
    }
}

fn target_step(id: HandoverId, handover: &Handover, seen: &Observation) -> Option<HandoverStep> {
    if seen.ownership.decided.id >= id {
        return None;
    }

    let mut confirmed = seen.confirmed.clone();
    if is_active(Bug::TakeOverUnconfirmed) {
        confirmed.extend(seen.members.iter().chain(seen.frozen_replicas.into_iter().flatten()));
    }

    let has_confirmed = |replicas: &BTreeSet<_>| replicas.is_subset(&confirmed);
    if seen.frozen_replicas.is_some_and(has_confirmed) && has_confirmed(&seen.members) {
        let partitions = handover.partitions.clone();
        return Some(HandoverStep::TakeOver { id, partitions, confirmed });
    }

    // After a recovery, the source may have acted on a decision that this group has lost. Call the
    // handover off only if the source has not resolved it.
    let is_open = seen.other.is_some_and(|source| source.resolved.id < id);
    (seen.is_overdue && is_open).then_some(HandoverStep::CallOff { id })
}
