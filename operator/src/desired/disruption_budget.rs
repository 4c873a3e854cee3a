//! Builds the PodDisruptionBudget. It allows evicting one node that holds replicas at a time, and
//! no such node while a replica is missing. A pod that is not ready can always be evicted.

use flin_crds::names;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::metadata;
use crate::plan::{DesiredState, Disruptions};
use crate::validate::ValidatedCluster;

pub(super) fn disruption_budget(
    cluster: &ValidatedCluster,
    state: &DesiredState,
) -> PodDisruptionBudget {
    let Disruptions { allows_one, exempt } = &state.disruptions;
    // Kubernetes counts all of the StatefulSet's pods as expected, and the exempt pods as
    // unavailable, so raise the budget by the number of exempt pods.
    let unavailable = i32::from(*allows_one) + i32::try_from(exempt.len()).unwrap_or_default();
    let not_exempt = LabelSelectorRequirement {
        key: names::LABEL_POD_NAME.to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(exempt.clone()),
    };

    PodDisruptionBudget {
        metadata: metadata(cluster, cluster.name.clone()),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(unavailable)),
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            selector: Some(LabelSelector {
                match_labels: Some(names::selector(&cluster.name)),
                match_expressions: (!exempt.is_empty()).then(|| vec![not_exempt]),
            }),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}
