//! Checks that the existing objects whose names a cluster needs actually belong to its FlinCluster.

use flin_crds::{Phase, names, reason};
use kube::core::ObjectMeta;

use super::input::PlanInput;
use super::{Plan, bootstrap};
use crate::validate::ValidatedCluster;

/// Blocks the plan if an object with one of this cluster's names belongs to another owner.
pub(super) fn conflicting_object(input: PlanInput<'_>) -> Option<Plan> {
    let PlanInput { cluster, observed, .. } = input;
    let published = bootstrap::published(observed);
    let adopts_orphans = published.as_ref().is_some_and(|file| {
        cluster.may_adopt(Some(&file.cluster_id))
            && file.partitions.unsigned_abs() == cluster.partitions
    });
    let owned = |meta: &ObjectMeta| {
        let mut owners = meta.owner_references.iter().flatten();
        owners.any(|owner| owner.uid == cluster.owner.uid && owner.controller == Some(true))
            || (adopts_orphans && is_orphan(cluster, meta))
    };

    let mut foreign: Vec<_> = observed.objects().filter(|(_, meta)| !owned(meta)).collect();
    // Report objects that the user must delete ahead of objects that are already being deleted.
    foreign.sort_by_key(|(_, meta)| meta.deletion_timestamp.is_some());
    let (kind, meta) = foreign.first()?;
    let name = meta.name.as_deref().unwrap_or_default();

    // The garbage collector may not have deleted the objects of an earlier cluster with this name
    // yet.
    let of_earlier_cluster = meta.owner_references.iter().flatten().any(|owner| {
        owner.kind == cluster.owner.kind
            && owner.name == cluster.owner.name
            && owner.uid != cluster.owner.uid
    });
    if meta.deletion_timestamp.is_some() || of_earlier_cluster {
        let message = format!("{kind} {name} of an earlier cluster is still being deleted");
        return Some(Plan::blocked(Phase::Pending, reason::WAITING_FOR_DELETION, message));
    }

    // Orphans may be a running database, so never advise deleting them if they can be adopted.
    let message = match published.filter(|_| is_orphan(cluster, meta)) {
        Some(file) => format!(
            "{kind} {name} was created for an earlier FlinCluster with this name, and has no \
             owner: to take over that cluster with its data, set spec.adopt=true in a FlinCluster \
             with {} partitions",
            file.partitions
        ),
        None => format!(
            "{kind} {name} exists and does not belong to this FlinCluster: delete it, or give the \
             FlinCluster another name"
        ),
    };
    Some(Plan::blocked(Phase::Pending, reason::OBJECT_NOT_OURS, message))
}

/// Returns whether an object was created by the operator but has lost its owner, as happens when a
/// backup tool restores it.
fn is_orphan(cluster: &ValidatedCluster, meta: &ObjectMeta) -> bool {
    let label = |key| meta.labels.as_ref()?.get(key).map(String::as_str);
    meta.owner_references.as_ref().is_none_or(Vec::is_empty)
        && label(names::LABEL_MANAGED_BY) == Some(names::OPERATOR)
        && label(names::LABEL_CLUSTER) == Some(&cluster.name)
}
