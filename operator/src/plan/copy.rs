//! Recognizes a cluster whose objects were copied from another namespace, for example by a restore
//! tool.
//!
//! The copy's bootstrap still contains the original cluster's addresses. The nodes stay out of Raft
//! until the bootstrap contains their own addresses, and the operator writes those only when an
//! administrator asks it to.

use flin_crds::{Bootstrap, BootstrapPhase, Phase, names, reason};

use super::Plan;
use super::bootstrap::{check_adoption, new_bootstrap, published};
use super::input::PlanInput;
use crate::validate::ValidatedCluster;

/// Returns the plan for a copied cluster, or `None` if the cluster is not a copy.
pub(super) fn plan(input: PlanInput<'_>, bootstrap: &Bootstrap) -> Option<Plan> {
    let PlanInput { cluster, observed, .. } = input;
    let mut namespaces = bootstrap
        .members
        .iter()
        .filter_map(|member| names::namespace_of_pod_host(&member.peer_address));
    let original = namespaces.find(|namespace| *namespace != cluster.namespace)?;

    if !cluster.is_independent {
        return Some(blocked(cluster, original));
    }

    Some(match check_adoption(cluster, &observed.claims) {
        Ok(id) => Plan::RecordBootstrap(new_bootstrap(cluster, id, BootstrapPhase::Formed)),
        Err(message) => Plan::blocked(Phase::FoundExistingData, reason::ADOPTION_REFUSED, message),
    })
}

/// Returns the plan for a copy that was restored with its volumes but without its bootstrap.
pub(super) fn plan_adoption(input: PlanInput<'_>) -> Option<Plan> {
    let PlanInput { cluster, observed, .. } = input;
    if observed.claims.is_empty() || published(observed).is_some() {
        return None;
    }

    let original = cluster.annotated_namespace.as_ref()?;
    (*original != cluster.namespace && !cluster.is_independent).then(|| blocked(cluster, original))
}

fn blocked(cluster: &ValidatedCluster, original: &str) -> Plan {
    let ValidatedCluster { name, namespace, .. } = cluster;
    let message = format!(
        "this is a copy of the cluster in the namespace {original}, and its nodes will not join \
         that cluster. If its volumes have data, give its backups a store of their own, and make \
         it independent: `kubectl annotate flin {name} -n {namespace} --overwrite {}={namespace}`. \
         If they are empty, delete the copy and its volumes, and create a new cluster",
        names::ANNOTATION_INDEPENDENT
    );
    Plan::blocked(Phase::FoundExistingData, reason::COPIED_CLUSTER, message)
}
