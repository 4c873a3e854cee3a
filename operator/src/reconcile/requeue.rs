//! Decides when to reconcile a cluster again if no watch reports a change. Polling is needed
//! because the state of the nodes is not watched.

use std::time::Duration;

use flin_crds::{
    Demotion, FlinClusterStatus, Phase, RolloutPhase, StandbyPhase, condition, reason,
};
use k8s_openapi::jiff::Timestamp;

pub(super) const REQUEUE_CHANGING: Duration = Duration::from_secs(1);
pub(super) const REQUEUE_UNHEALTHY: Duration = Duration::from_secs(5);
pub(super) const REQUEUE_HEALTHY: Duration = Duration::from_secs(10);
/// The delay for a cluster without pods. There are no nodes to query, the watch reports the first
/// pod, and changes to Secrets can wait.
const REQUEUE_WITHOUT_PODS: Duration = Duration::from_secs(120);

/// Returns the delay until the next pass, which is short while the cluster is changing.
pub(super) fn requeue_delay(
    status: &FlinClusterStatus,
    is_changing: bool,
    waits_for_pods: bool,
    now: Timestamp,
) -> Duration {
    let true_since = |name: &str| {
        let found =
            status.conditions.iter().find(|entry| entry.type_ == name && entry.status == "True");
        found.map(|found| found.last_transition_time.0)
    };
    let blocked_since = true_since(condition::NODES_BLOCKED);
    let is_blocked = blocked_since.is_some()
        || status.rollout.as_ref().is_some_and(|rollout| rollout.phase == RolloutPhase::Blocked);
    let is_rebalancing = true_since(condition::REBALANCING).is_some();
    let standby_phase = status.standby.as_ref().map(|standby| standby.phase);
    let is_changing_role = status.demotion == Some(Demotion::Partial)
        || standby_phase == Some(StandbyPhase::Promoting)
        || status.conditions.iter().any(|entry| entry.reason == reason::PROMOTING);

    match status.phase {
        _ if is_changing => REQUEUE_CHANGING,
        _ if status.waking_since.is_some() && !is_blocked => REQUEUE_CHANGING,
        _ if waits_for_pods => {
            blocked_since.map_or(REQUEUE_WITHOUT_PODS, |since| back_off(since, now))
        }
        _ if is_blocked => REQUEUE_UNHEALTHY,
        _ if is_changing_role => REQUEUE_CHANGING,
        Some(Phase::Forming | Phase::Scaling | Phase::RollingOut) => REQUEUE_CHANGING,
        Some(Phase::Running | Phase::Hibernated) if !is_rebalancing => REQUEUE_HEALTHY,
        _ => REQUEUE_UNHEALTHY,
    }
}

/// Returns a delay that grows with how long the cluster has been blocked. Each pass asks the API
/// server whether it still rejects the pods, and a quota can block many clusters for a long time.
fn back_off(since: Timestamp, now: Timestamp) -> Duration {
    let lasted = Duration::try_from(now.duration_since(since)).unwrap_or_default();
    (lasted / 4).clamp(REQUEUE_UNHEALTHY, REQUEUE_WITHOUT_PODS)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn cluster_whose_pods_are_all_rejected_is_requeued_with_backoff() {
        let blocked = json!({
            "type": "NodesBlocked", "status": "True", "reason": "PodRefused", "message": "quota",
            "lastTransitionTime": "1970-01-01T00:00:00Z",
        });
        let status = json!({"phase": "Forming", "conditions": [blocked]});
        let status = serde_json::from_value(status).unwrap();
        let delay = |waits_for_pods, seconds| {
            let now = Timestamp::from_second(seconds).unwrap();
            requeue_delay(&status, false, waits_for_pods, now).as_secs()
        };
        assert_eq!([1, 100, 3_600].map(|seconds| delay(true, seconds)), [5, 25, 120]);
        assert_eq!(delay(false, 3_600), 5);
    }
}
