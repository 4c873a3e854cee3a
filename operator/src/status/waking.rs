//! How the start after hibernation shows in the conditions: for a while, missing nodes are no outage.

use flin_crds::{Phase, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use super::conditions::ConditionStatus::{False, True};
use super::conditions::{ConditionState, ConditionStates};
use crate::plan::{DesiredState, Mode};

/// After this time a cluster has failed to wake. The alert for an unavailable cluster waits as long.
const WAKING_SECONDS_MAX: i64 = 120;

/// The reasons of `Degraded` that a healthy cluster goes through while its nodes start. Others, such as a lost
/// volume, are reported at once.
const WHILE_STARTING: [&str; 5] = [
    reason::NODES_MISSING,
    reason::NODES_UNREACHABLE,
    reason::PARTITIONS_LEADERLESS,
    reason::META_LEADERLESS,
    reason::PARTITIONS_UNDER_REPLICATED,
];

/// When the cluster began to wake; `None` if it is not waking, is awake, or has failed to wake.
pub(super) fn since(
    input: StatusInput<'_>,
    state: &DesiredState,
    of_nodes: &ConditionStates,
) -> Option<Time> {
    let prior = input.prior.filter(|prior| prior.phase == Some(Phase::Hibernated))?;
    let since = prior.waking_since.clone().unwrap_or(Time(input.now));
    let is_waking = state.mode != Mode::Hibernated
        && WHILE_STARTING.contains(&of_nodes.degraded.reason)
        && input.now.as_second() - since.0.as_second() < WAKING_SECONDS_MAX;
    is_waking.then_some(since)
}

/// Amends the conditions that the health of the nodes gives, for a cluster that is waking.
pub(super) fn amend(conditions: &mut ConditionStates) {
    let waking =
        |status| ConditionState::new(status, reason::WAKING, "the nodes start after hibernation");
    if conditions.available.status != True {
        conditions.available = waking(False);
    }
    if conditions.progressing.reason == reason::SETTLED {
        conditions.progressing = waking(True);
    }
    conditions.degraded = waking(False);
}
