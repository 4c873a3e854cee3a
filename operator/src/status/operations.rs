//! Reflects hibernation, pausing, maintenance, volume expansion and pending addresses in the
//! conditions.
//!
//! For a while after hibernation ends, missing nodes do not count as an outage, because the cluster
//! is still waking up.

use flin_crds::{Phase, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use super::conditions::ConditionStatus::{False, True};
use super::conditions::{ConditionState, ConditionStates};
use crate::observe::Observed;
use crate::plan::{DesiredState, Mode};
use crate::rejection::Rejection;

/// How long a cluster may take to wake up before the wake-up counts as failed. The alert for an
/// unavailable cluster uses the same delay.
const WAKING_SECONDS_MAX: i64 = 120;

/// The `Degraded` reasons that a healthy cluster passes through while its nodes start. Other
/// reasons, such as a lost volume, are reported immediately.
const STARTUP_REASONS: [&str; 5] = [
    reason::NODES_MISSING,
    reason::NODES_UNREACHABLE,
    reason::PARTITIONS_LEADERLESS,
    reason::META_LEADERLESS,
    reason::PARTITIONS_UNDER_REPLICATED,
];

/// Amends the conditions that were derived from the nodes' health.
pub(super) fn amend(conditions: &mut ConditionStates, state: &DesiredState, observed: &Observed) {
    match state.mode {
        Mode::Hibernated => {
            *conditions = hibernated(observed.pods.len());
            // The rejected spec may be the one that would end the hibernation.
            if let Some(refused) =
                state.rejections.first().filter(|rejection| rejection.blocks_whole_spec())
            {
                conditions.progressing = False.because(refused.reason(), refused.message());
            }
        }
        Mode::Paused => {
            let message = "spec.paused is set: changes to the spec are not applied";
            let mut rejections = state.rejections.iter();
            conditions.progressing =
                match rejections.find(|found| matches!(found, Rejection::NodesTooOld { .. })) {
                    Some(too_old) => False.because(too_old.reason(), too_old.message()),
                    None => False.because(reason::PAUSED, message),
                };
        }
        Mode::Active => {
            let is_settled = conditions.progressing.reason == reason::SETTLED;
            // Data that does not fit yet may fit once the volumes have grown.
            let awaits_space = conditions.progressing.reason == reason::INSUFFICIENT_CAPACITY
                && state.volumes.progress.is_some();
            if let Some(pending) = pending_change(state).filter(|_| is_settled || awaits_space) {
                conditions.progressing = pending;
            }
        }
    }
}

fn pending_change(state: &DesiredState) -> Option<ConditionState> {
    [
        (reason::UPGRADE_NOT_FINAL, &state.upgrade.waiting()),
        (reason::MAINTENANCE_WAITING, &state.maintenance.waiting),
        (reason::RAFT_GROUPS_WAITING, &state.raft_groups.waiting),
        (reason::VOLUMES_GROWING, &state.volumes.progress),
        (reason::ADDRESSES_PENDING, &state.advertisements.progress()),
    ]
    .into_iter()
    .find_map(|(reason, message)| Some(True.because(reason, message.as_ref()?)))
}

fn hibernated(pods: usize) -> ConditionStates {
    let message = "spec.hibernated is set: the volumes keep the data";
    let stopped = False.because(reason::HIBERNATED, message);
    let stopping = True.because(reason::HIBERNATED, "waiting for the pods to stop");
    ConditionStates {
        available: stopped.clone(),
        progressing: if pods == 0 { stopped.clone() } else { stopping },
        degraded: stopped.clone(),
        rebalancing: stopped,
    }
}

/// Returns when the cluster started waking up, or `None` if it is still hibernated, is fully awake
/// or has failed to wake up.
pub(super) fn waking_since(
    input: StatusInput<'_>,
    state: &DesiredState,
    of_nodes: &ConditionStates,
) -> Option<Time> {
    let prior = input.prior.filter(|prior| prior.phase == Some(Phase::Hibernated))?;
    let since = prior.waking_since.clone().unwrap_or(Time(input.now));
    let is_waking = state.mode != Mode::Hibernated
        && STARTUP_REASONS.contains(&of_nodes.degraded.reason)
        && input.now.as_second() - since.0.as_second() < WAKING_SECONDS_MAX;
    is_waking.then_some(since)
}

/// Amends the conditions that were derived from the nodes' health for a cluster that is waking up.
pub(super) fn amend_while_waking(conditions: &mut ConditionStates) {
    let message = "the nodes are starting after hibernation";
    if conditions.available.status != True {
        conditions.available = False.because(reason::WAKING, message);
    }
    if conditions.progressing.reason == reason::SETTLED {
        conditions.progressing = True.because(reason::WAKING, message);
    }
    conditions.degraded = False.because(reason::WAKING, message);
}
