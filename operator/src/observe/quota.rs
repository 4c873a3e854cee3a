//! Determines whether a new pod fits within a ResourceQuota once it replaces an old pod.

use std::collections::BTreeMap;

use flin_crds::Quantity;
use k8s_openapi::api::core::v1::{Container, PodSpec};

/// The amounts that a pod counts against a ResourceQuota, in thousandths and keyed by resource
/// name.
pub type QuotaUsage = BTreeMap<String, u128>;

/// Returns what a running pod counts against a quota. Init containers that run to completion are
/// ignored, so the actual usage may be higher.
pub(super) fn quota_usage(spec: &PodSpec) -> QuotaUsage {
    let is_sidecar = |container: &&Container| container.restart_policy.as_deref() == Some("Always");
    let containers =
        spec.containers.iter().chain(spec.init_containers.iter().flatten().filter(is_sidecar));
    let mut usage = QuotaUsage::from(["pods", "count/pods"].map(|name| (name.to_owned(), 1_000)));

    for resources in containers.filter_map(|container| container.resources.as_ref()) {
        let requests = &resources.requests;
        let limits = &resources.limits;
        for (prefix, amounts) in [("", requests), ("requests.", requests), ("limits.", limits)] {
            for (name, amount) in amounts.iter().flatten() {
                *usage.entry(format!("{prefix}{name}")).or_default() += thousandths(&amount.0);
            }
        }
    }
    usage
}

/// Returns whether a quota rejected a new pod only because the pod being replaced still counts
/// against that quota. Quotas are checked last during admission, so the new pod has passed all
/// other checks.
pub(super) fn fits_after_replacement(refusal: &str, freed: &QuotaUsage) -> bool {
    let Some((_, numbers)) = refusal.split_once("exceeded quota: ") else { return false };
    let amounts = |title: &str| {
        let list =
            numbers.split(", ").find_map(|part| part.strip_prefix(title)).unwrap_or_default();
        let pairs = list.split(',').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, amount)| (name.to_owned(), thousandths(amount))).collect::<QuotaUsage>()
    };
    let [requested, used, limited] = ["requested: ", "used: ", "limited: "].map(amounts);

    let of = |usage: &QuotaUsage, name: &String| usage.get(name).copied().unwrap_or_default();
    let fits = |(name, amount)| {
        of(&used, name).saturating_sub(of(freed, name)) + amount <= of(&limited, name)
    };
    !requested.is_empty() && requested.iter().all(fits)
}

fn thousandths(amount: &str) -> u128 {
    Quantity::from(amount).thousandths().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn quota_only_counts_what_the_new_pod_needs_beyond_the_old_one() {
        let node = json!({"name": "node", "resources": {"limits": {"memory": "1Gi"}}});
        let old = quota_usage(&serde_json::from_value(json!({"containers": [node]})).unwrap());
        let fits = |numbers| {
            fits_after_replacement(
                &format!("pods \"db-2\" is forbidden: exceeded quota: team, {numbers}"),
                &old,
            )
        };

        assert!(fits("requested: pods=1, used: pods=3, limited: pods=3"));
        assert!(!fits("requested: pods=1, used: pods=3, limited: pods=2"));
        assert!(!fits("requested: pods=1, used: pods=0, limited: pods=0"));
        assert!(fits(
            "requested: limits.memory=1536Mi,pods=1, used: limits.memory=3Gi,pods=3, limited: \
             limits.memory=3584Mi,pods=3"
        ));
        assert!(!fits(
            "requested: limits.memory=2Gi,pods=1, used: limits.memory=3Gi,pods=3, limited: \
             limits.memory=3584Mi,pods=3"
        ));
        assert!(!fits_after_replacement("pods \"db-2\" is forbidden: violates PodSecurity", &old));
    }
}
