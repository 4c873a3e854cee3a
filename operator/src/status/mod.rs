//! Builds a FlinCluster's status and events as pure functions of the plan and the observed state.
//! The same input always produces the same status, so nothing is written while nothing changes.

mod change_events;
mod conditions;
mod defects;
mod event;
mod events;
mod health;
mod members;
mod operations;
mod raft_groups;
mod rebalancing;
mod restore;
mod standby;

pub(crate) use conditions::{ConditionState, ConditionStatus, with_stalled};
pub use event::ClusterEvent;
pub use events::events;

use flin_crds::{
    BootstrapPhase, FlinClusterStatus, PartitionsStatus, Phase, StorageStatus, condition, names,
};
use k8s_openapi::jiff::Timestamp;

use crate::observe::Observed;
use crate::plan::{Blocker, DesiredState};
use crate::rejection::Rejection;
use crate::units::saturating_i32;
use crate::validate::ValidatedCluster;
use health::Health;
use standby::Roles;

/// The period after a new cluster becomes available during which nodes that have never been ready
/// count as starting. After that, they count as missing.
const FIRST_START_SECONDS_MAX: i64 = 60;

/// The input that every status is built from.
#[derive(Clone, Copy)]
pub struct StatusInput<'a> {
    /// The status before this pass.
    pub prior: Option<&'a FlinClusterStatus>,
    /// The spec's generation.
    pub generation: Option<i64>,
    /// The current time, which is used as the transition time of conditions.
    pub now: Timestamp,
}

/// Builds the status for a rejected spec when there is no earlier spec to fall back on.
pub fn rejected(input: StatusInput<'_>, rejection: &Rejection) -> FlinClusterStatus {
    let mut status = input.prior.cloned().unwrap_or_default();
    status.observed_generation = input.generation;
    if status.bootstrap.is_none() {
        status.phase = Some(Phase::Pending);
    }
    status.conditions = input.unchanged_conditions(rejection.reason(), &rejection.message());
    status
}

/// Builds the status for a cluster whose plan is blocked.
pub fn blocked(
    input: StatusInput<'_>,
    cluster: &ValidatedCluster,
    blocker: &Blocker,
) -> FlinClusterStatus {
    let mut status = input.prior.cloned().unwrap_or_default();
    status.observed_generation = input.generation;
    status.selector = Some(names::selector_string(&cluster.name));
    if status.bootstrap.is_none() {
        status.phase = Some(blocker.phase);
        status.ready = Some(format!("0/{}", cluster.replicas));
    }
    status.conditions = input.unchanged_conditions(blocker.reason, &blocker.message);
    status
}

/// Builds the status after the desired state has been applied.
pub fn applied(
    input: StatusInput<'_>,
    cluster: &ValidatedCluster,
    state: &DesiredState,
    observed: &Observed,
) -> FlinClusterStatus {
    let health = Health::assess(ServiceHistory::of(&input), state, observed);
    let roles = Roles::assess(&cluster.spec, state, observed);
    let replicas = state.scale.replicas;
    let mut phase = health.phase();
    let mut conditions = health.conditions();

    let waking_since = operations::waking_since(input, state, &conditions);
    if waking_since.is_some() {
        phase = Phase::Hibernated;
        operations::amend_while_waking(&mut conditions);
    }
    restore::amend(&mut conditions, state);
    roles.amend(&mut conditions);
    operations::amend(&mut conditions, state, observed);

    FlinClusterStatus {
        observed_generation: input.generation,
        phase: Some(roles.phase(restore::phase(phase, state))),
        ready: Some(format!("{}/{replicas}", observed.ready().min(replicas as usize))),
        replicas: saturating_i32(replicas),
        ready_replicas: saturating_i32(observed.ready()),
        selector: Some(names::selector_string(&cluster.name)),
        version: version(input, observed),
        conditions: input.conditions(&conditions, observed),
        bootstrap: Some(state.bootstrap.clone()),
        members: members::members(input.prior, cluster, state, observed),
        partitions: partitions(input, state, observed),
        raft_groups: raft_groups::status(input.prior, observed.report.as_ref()),
        key_families: raft_groups::key_families(input.prior, observed.report.as_ref()),
        restore: state.restore.as_ref().map(|restore| restore.status.clone()),
        standby: state.standby.as_ref().map(|standby| standby.status.clone()),
        demotion: state.demotion,
        scale: Some(state.scale.status.clone()),
        tls: None,
        rollout: Some(state.rollout.status.clone()),
        storage: Some(StorageStatus { size: state.volumes.size.clone() }),
        node_in_maintenance: state.maintenance.node.clone(),
        waking_since,
        last_valid_spec: last_valid_spec(input, cluster),
        // The feature level is 0 until the nodes have reported.
        upgrade: Some(state.upgrade.status.clone()).filter(|upgrade| upgrade.feature_level > 0),
    }
}

/// What the previous status says about the cluster's history.
#[derive(Clone, Copy, Debug, Default)]
struct ServiceHistory {
    /// Whether the cluster has ever served clients.
    was_served: bool,
    /// Whether nodes may still be starting for the first time.
    is_first_start: bool,
}

impl ServiceHistory {
    fn of(input: &StatusInput<'_>) -> Self {
        let Some(prior) = input.prior else {
            return Self { was_served: false, is_first_start: true };
        };

        let was_served = match prior.phase {
            None | Some(Phase::Pending | Phase::FoundExistingData | Phase::Forming) => false,
            Some(
                Phase::Running
                | Phase::Restoring
                | Phase::Standby
                | Phase::Demoted
                | Phase::Scaling
                | Phase::RollingOut
                | Phase::Degraded
                | Phase::Unavailable
                | Phase::Hibernated
                | Phase::DataLost,
            ) => true,
        };

        let serves_since = conditions::find(prior, condition::AVAILABLE)
            .filter(|available| available.status == "True")
            .map_or(input.now, |available| available.last_transition_time.0);
        let seconds = input.now.as_second() - serves_since.as_second();
        Self { was_served, is_first_start: !was_served && seconds < FIRST_START_SECONDS_MAX }
    }
}

/// Returns the spec to record as the last valid spec. A spec counts as valid once it has passed the
/// dry run, even if Kubernetes rejects one of its objects later. Falling back to the earlier spec
/// at that point could remove the cause of the rejection, such as a full quota, and the operator
/// would then alternate between the two specs forever.
fn last_valid_spec(input: StatusInput<'_>, cluster: &ValidatedCluster) -> Option<String> {
    match cluster.spec.paused {
        true => input.prior?.last_valid_spec.clone(),
        false => Some(cluster.spec_json.clone()),
    }
}

fn version(input: StatusInput<'_>, observed: &Observed) -> Option<String> {
    let reported = observed.report.as_ref().map(|report| report.version.clone());
    reported.filter(|version| !version.is_empty()).or_else(|| input.prior?.version.clone())
}

/// Returns the partition counts as last reported. Without a report, the previous counts are kept.
fn partitions(
    input: StatusInput<'_>,
    state: &DesiredState,
    observed: &Observed,
) -> Option<PartitionsStatus> {
    match &observed.report {
        Some(report) => Some(PartitionsStatus {
            total: state.bootstrap.partitions,
            under_replicated: saturating_i32(report.under_replicated),
            leaderless: saturating_i32(report.leaderless),
        }),
        None if state.bootstrap.phase == BootstrapPhase::Forming => None,
        None => input.prior.and_then(|prior| prior.partitions),
    }
}
