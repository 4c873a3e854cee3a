//! Plans a cluster's one-time bootstrap. The cluster id is recorded before any object is created,
//! existing data is never overwritten, and `Formed` is recorded only once every initial member is
//! participating.

use flin_crds::{Bootstrap, BootstrapMember, BootstrapPhase, Phase, names, reason};
use kube::ResourceExt;
use kube::core::ObjectMeta;

use super::input::PlanInput;
use super::{NewClusterId, Plan};
use crate::nodes::Report;
use crate::observe::{self, Observed, VolumeClaim};
use crate::pod_config::Origin;
use crate::units::{join_names, saturating_i32};
use crate::validate::ValidatedCluster;

/// The leftovers of an attempt to form the cluster with a different spec.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Abandoned {
    /// The abandoned StatefulSet.
    pub statefulset: Option<ObjectMeta>,
    /// The abandoned volume claims.
    pub claims: Vec<ObjectMeta>,
}

/// Plans a pass for a cluster that has no recorded bootstrap.
pub(super) fn plan(cluster: &ValidatedCluster, observed: &Observed, new_id: &NewClusterId) -> Plan {
    // The objects belong to this FlinCluster, so a published bootstrap means that the status was
    // lost.
    if let Some(published) = published(observed) {
        return Plan::RecordBootstrap(published);
    }

    let claims = &observed.claims;
    if let Some(claim) = claims.iter().find(|claim| claim.terminating) {
        let name = &claim.name;
        let message =
            format!("PersistentVolumeClaim {name} of an earlier cluster is still being deleted");
        return Plan::blocked(Phase::Pending, reason::WAITING_FOR_DELETION, message);
    }
    if claims.is_empty() {
        return Plan::RecordBootstrap(new_bootstrap(cluster, &new_id.0, BootstrapPhase::Forming));
    }

    // Discard the claims of an earlier cluster that never got its volumes, for example because its
    // StorageClass was wrong.
    let is_leftover = |claim: &VolumeClaim| {
        claim.is_blank
            && claim.cluster_id.is_some()
            && !cluster.may_adopt(claim.cluster_id.as_deref())
    };
    if claims.iter().all(is_leftover) {
        let claims = claims.iter().map(|claim| claim.metadata.clone()).collect();
        return Plan::Discard(Box::new(Abandoned { statefulset: None, claims }));
    }

    // Any other claims may hold data, so they must be adopted explicitly.
    if !claims.iter().all(|claim| cluster.may_adopt(claim.cluster_id.as_deref())) {
        let message = format!(
            "found the volumes of an earlier cluster: {}. To use them with their data, set \
             spec.adopt=true; to start without the data, delete these PersistentVolumeClaims",
            claim_names(claims)
        );
        return Plan::blocked(Phase::FoundExistingData, reason::FOUND_EXISTING_DATA, message);
    }
    match check_adoption(cluster, claims) {
        Ok(cluster_id) => {
            Plan::RecordBootstrap(new_bootstrap(cluster, cluster_id, BootstrapPhase::Formed))
        }
        Err(message) => Plan::blocked(Phase::FoundExistingData, reason::ADOPTION_REFUSED, message),
    }
}

/// Returns the bootstrap that is currently published to the nodes.
pub(super) fn published(observed: &Observed) -> Option<Bootstrap> {
    observed.bootstrap_config.as_ref().and_then(observe::published_bootstrap)
}

/// Returns the phase in the bootstrap file, if the file belongs to this bootstrap.
fn phase_in_file(bootstrap: &Bootstrap, observed: &Observed) -> Option<BootstrapPhase> {
    let file = published(observed)?;
    (file.cluster_id == bootstrap.cluster_id).then_some(file.phase)
}

/// Plans the next step for a forming cluster. Returns `None` while the cluster is waiting for its
/// nodes.
pub(super) fn advance(
    input: PlanInput<'_>,
    bootstrap: &Bootstrap,
    new_id: &NewClusterId,
) -> Option<Plan> {
    let PlanInput { cluster, observed, .. } = input;
    if let Some(abandoned) = abandoned(bootstrap, observed) {
        return Some(Plan::Discard(Box::new(abandoned)));
    }

    // The status may have been restored from a backup, so it can be older than the file.
    let was_formed = phase_in_file(bootstrap, observed) == Some(BootstrapPhase::Formed);
    let next = if must_start_over(cluster, observed, bootstrap) {
        Bootstrap {
            abandoned_cluster_id: Some(bootstrap.cluster_id.clone()),
            ..new_bootstrap(cluster, &new_id.0, BootstrapPhase::Forming)
        }
    } else if was_formed || is_complete(bootstrap, observed.report.as_ref()) {
        Bootstrap { phase: BootstrapPhase::Formed, abandoned_cluster_id: None, ..bootstrap.clone() }
    } else {
        return change_domain(input, bootstrap);
    };
    Some(Plan::RecordBootstrap(next))
}

/// Moves the initial members' addresses to the current DNS domain if they could not find each other
/// in the previous domain. Their pods are recreated and keep their volumes.
fn change_domain(input: PlanInput<'_>, bootstrap: &Bootstrap) -> Option<Plan> {
    let PlanInput { cluster, observed, .. } = input;
    let members: Vec<_> =
        (0..).map(|ordinal| member(cluster, ordinal)).take(bootstrap.members.len()).collect();
    let has_leaders = observed.report.as_ref().is_some_and(|report| report.meta_led);
    if members == bootstrap.members || has_leaders || observed.ready() > 0 {
        return None;
    }

    Some(match &observed.statefulset {
        Some(set) => {
            let statefulset = Some(set.metadata.clone());
            Plan::Discard(Box::new(Abandoned { statefulset, claims: Vec::new() }))
        }
        None => Plan::RecordBootstrap(Bootstrap { members, ..bootstrap.clone() }),
    })
}

/// Returns whether the bootstrap must start over. That is the case if the cluster has never served
/// clients and the spec asks for a different volume class, smaller volumes, or fewer nodes while an
/// initial member cannot start. That member cannot be removed normally, because its Raft groups may
/// have no majority without it.
fn must_start_over(cluster: &ValidatedCluster, observed: &Observed, bootstrap: &Bootstrap) -> bool {
    let members = bootstrap.members.len();
    let can_start = observed.pods.iter().filter(|pod| pod.problem().is_none()).count();
    let has_too_many = (cluster.replicas as usize) < members && can_start < members;

    let has_other_volumes =
        Origin::of(observed.statefulset.as_ref(), &cluster.volume).excludes(&cluster.volume);
    (has_too_many || has_other_volumes) && has_never_served(bootstrap, observed)
}

/// Returns whether the volumes definitely hold no client data. The status alone does not prove
/// that, because it may have been restored from a backup.
fn has_never_served(bootstrap: &Bootstrap, observed: &Observed) -> bool {
    let file_agrees = phase_in_file(bootstrap, observed) == Some(BootstrapPhase::Forming);
    // Nodes without a majority do not report. In that case, rely on the fact that an initial member
    // without a volume has never run.
    let volumes = observed.claims.iter().filter(|claim| claim.capacity_bytes.is_some()).count();
    let nodes_agree =
        observed.report.as_ref().map_or(volumes < bootstrap.members.len(), |report| !report.formed);
    file_agrees && nodes_agree && observed.ready() == 0
}

fn abandoned(bootstrap: &Bootstrap, observed: &Observed) -> Option<Abandoned> {
    let id = bootstrap.abandoned_cluster_id.as_ref()?;
    let set = observed.statefulset.as_ref().filter(|set| {
        let mut templates = set.spec.volume_claim_templates.iter().flatten();
        templates.any(|claim| claim.annotations().get(names::ANNOTATION_CLUSTER_ID) == Some(id))
    });
    let claims = observed.claims.iter().filter(|claim| claim.cluster_id.as_ref() == Some(id));
    let abandoned = Abandoned {
        statefulset: set.map(|set| set.metadata.clone()),
        claims: claims.map(|claim| claim.metadata.clone()).collect(),
    };
    (abandoned != Abandoned::default()).then_some(abandoned)
}

/// Returns whether a forming cluster is complete, which means that every partition has a leader and
/// every initial member is participating. An initial member cannot start with an empty disk once
/// the cluster is formed.
fn is_complete(bootstrap: &Bootstrap, report: Option<&Report>) -> bool {
    let Some(report) = report else { return false };
    report.cluster_id == bootstrap.cluster_id
        && report.partitions > 0
        && report.leaderless == 0
        && bootstrap.members.iter().all(|member| report.is_alive(&member.name))
}

/// Returns whether the nodes still need to be told that the cluster is recorded as formed.
pub(super) fn needs_confirmation(bootstrap: &Bootstrap, report: Option<&Report>) -> bool {
    bootstrap.phase == BootstrapPhase::Formed
        && report.is_some_and(|reported| {
            !reported.formed && reported.partitions > 0 && reported.leaderless == 0
        })
}

/// Returns the phase for the bootstrap file. It changes from `Forming` to `Formed` once the nodes
/// have confirmed it, and never changes back. If the file is missing, the phase in the status is
/// used.
pub(super) fn published_phase(bootstrap: &Bootstrap, observed: &Observed) -> BootstrapPhase {
    if bootstrap.phase == BootstrapPhase::Forming {
        return BootstrapPhase::Forming;
    }
    let confirmed = observed.report.as_ref().is_some_and(|report| report.formed);
    match observed.bootstrap_config.as_ref().and_then(observe::published_phase) {
        Some(BootstrapPhase::Forming) if !confirmed => BootstrapPhase::Forming,
        _ => BootstrapPhase::Formed,
    }
}

pub(super) fn new_bootstrap(
    cluster: &ValidatedCluster,
    cluster_id: &str,
    phase: BootstrapPhase,
) -> Bootstrap {
    Bootstrap {
        cluster_id: cluster_id.to_owned(),
        phase,
        partitions: saturating_i32(cluster.partitions),
        replication_factor: saturating_i32(cluster.replication_factor),
        members: (0..cluster.replicas).map(|ordinal| member(cluster, ordinal)).collect(),
        abandoned_cluster_id: None,
    }
}

fn member(cluster: &ValidatedCluster, ordinal: u32) -> BootstrapMember {
    let ValidatedCluster { name, namespace, defaults, .. } = cluster;
    let host = names::pod_host(name, namespace, ordinal, &defaults.cluster_domain);
    BootstrapMember {
        name: names::pod(name, ordinal),
        node_id: i64::from(ordinal) + 1,
        peer_address: format!("{host}:{}", names::PORT_PEER),
        client_address: format!("{host}:{}", names::PORT_CLUSTER),
    }
}

/// Checks that the claims are the complete set of volumes of a single cluster, and that the spec
/// matches that cluster. Returns the cluster's id.
pub(super) fn check_adoption<'a>(
    cluster: &ValidatedCluster,
    claims: &'a [VolumeClaim],
) -> Result<&'a str, String> {
    let refuse = |reason: String| Err(format!("cannot adopt the volumes found: {reason}"));
    let mut cluster_id = None;
    for claim in claims {
        let Some(id) = claim.cluster_id.as_deref() else {
            return refuse(format!(
                "PersistentVolumeClaim {} has no annotation {} with the id of its cluster",
                claim.name,
                names::ANNOTATION_CLUSTER_ID
            ));
        };
        if *cluster_id.get_or_insert(id) != id {
            return refuse(format!("they belong to different clusters: {}", claim_names(claims)));
        }
        if let Some(found) = claim.partitions.filter(|found| *found != cluster.partitions) {
            return refuse(format!(
                "their cluster has {found} partitions: set spec.partitions={found}"
            ));
        }
    }

    if !claims.iter().map(|claim| claim.ordinal).eq(0..cluster.replicas) {
        return refuse(format!(
            "spec.replicas={} needs the volumes of exactly {} to {}, but there are {}",
            cluster.replicas,
            names::volume_claim(&cluster.name, 0),
            names::volume_claim(&cluster.name, cluster.replicas - 1),
            claim_names(claims)
        ));
    }
    cluster_id.ok_or_else(|| "there are no volumes".to_owned())
}

fn claim_names(claims: &[VolumeClaim]) -> String {
    let name = |claim: &VolumeClaim| match &claim.cluster_id {
        Some(id) => format!("{} (cluster {id})", claim.name),
        None => claim.name.clone(),
    };
    join_names(&claims.iter().map(name).collect::<Vec<_>>())
}
