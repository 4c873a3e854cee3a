//! Builds conditions. A condition keeps its transition time until its status changes.

use flin_crds::{FlinClusterStatus, condition, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use super::StatusInput;
use crate::observe::{Observed, Obstacle, Protection};

/// The longest message that is written.
const MESSAGE_CHARS_MAX: usize = 4096;

/// The reasons for which a user has to act. A missing Secret or cluster is not among them, because
/// a deployment may be about to create it.
const STALLING: [&str; 17] = [
    reason::ADOPTION_REFUSED,
    reason::CLAIMED_TWICE,
    reason::DATA_LOST,
    reason::FAILED,
    reason::FOUND_EXISTING_DATA,
    reason::INSUFFICIENT_CAPACITY,
    reason::INVALID_SPEC,
    reason::KEY_IN_USE,
    reason::OBJECT_NOT_OURS,
    reason::REFUSED_BY_KUBERNETES,
    reason::REFUSED_BY_NODES,
    reason::RESTORE_FAILED,
    reason::ROLLOUT_BLOCKED,
    reason::SHARDS_FIXED,
    reason::STORAGE_RESIZE_NOT_SUPPORTED,
    reason::VERSION_TOO_NEW,
    reason::VERSION_TOO_OLD,
];

/// The content of a condition, without type and times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConditionState {
    pub(super) status: ConditionStatus,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

/// The status of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConditionStatus {
    True,
    False,
    Unknown,
}

impl ConditionStatus {
    fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

impl ConditionState {
    pub(crate) fn new(
        status: ConditionStatus,
        reason: &'static str,
        message: impl Into<String>,
    ) -> Self {
        Self { status, reason, message: message.into() }
    }

    /// Builds the condition. Its transition time is that of the earlier condition if the status is
    /// the same.
    pub(crate) fn condition(
        &self,
        type_: &str,
        prior: &[Condition],
        generation: Option<i64>,
        now: Timestamp,
    ) -> Condition {
        let status = self.status.as_str();
        let prior = prior.iter().find(|prior| prior.type_ == type_ && prior.status == status);
        Condition {
            type_: type_.to_owned(),
            status: status.to_owned(),
            reason: self.reason.to_owned(),
            message: self.message.chars().take(MESSAGE_CHARS_MAX).collect(),
            observed_generation: generation,
            last_transition_time: prior
                .map_or(Time(now), |prior| prior.last_transition_time.clone()),
        }
    }
}

/// The conditions of a FlinCluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConditionStates {
    pub(super) available: ConditionState,
    pub(super) progressing: ConditionState,
    pub(super) degraded: ConditionState,
    pub(super) rebalancing: ConditionState,
}

impl ConditionStates {
    /// The summary for deployment tools: clients are served, the spec is applied, and nothing is
    /// missing that the spec asks for. Otherwise it repeats the first condition that says why not.
    fn ready(&self) -> ConditionState {
        let Self { available, progressing, degraded, .. } = self;
        let (status, cause) = if available.status != ConditionStatus::True {
            (ConditionStatus::False, available)
        } else if progressing.reason != reason::SETTLED {
            (ConditionStatus::False, progressing)
        } else if degraded.status != ConditionStatus::False
            && degraded.reason != reason::NODE_IN_MAINTENANCE
        {
            (ConditionStatus::False, degraded)
        } else {
            (ConditionStatus::True, progressing)
        };
        ConditionState { status, ..cause.clone() }
    }
}

impl StatusInput<'_> {
    /// The conditions that a cluster always has, and those about its surroundings.
    pub(super) fn conditions(
        &self,
        conditions: &ConditionStates,
        observed: &Observed,
    ) -> Vec<Condition> {
        let blocked = observed.obstacle.as_ref().map(|obstacle| self.nodes_blocked(obstacle));
        let mut ready = conditions.ready();
        if let Some(blocked) = blocked.as_ref().filter(|_| ready.status != ConditionStatus::True)
            && !ready.message.contains(&blocked.message)
        {
            ready.message = format!("{}; {}", ready.message, blocked.message);
        }

        let mut all = vec![
            self.condition(condition::AVAILABLE, &conditions.available),
            self.condition(condition::PROGRESSING, &conditions.progressing),
            self.condition(condition::DEGRADED, &conditions.degraded),
            self.condition(condition::REBALANCING, &conditions.rebalancing),
            self.condition(condition::READY, &ready),
        ];
        all.extend(blocked.map(|blocked| self.condition(condition::NODES_BLOCKED, &blocked)));
        let protected = observed.protection.map(deletion_protected);
        all.extend(protected.map(|state| self.condition(condition::DELETION_PROTECTED, &state)));
        with_stalled(all)
    }

    /// The kubelet words a failed pull in two ways, in turns. The first one stays, or the status would
    /// change with each attempt.
    fn nodes_blocked(&self, obstacle: &Obstacle) -> ConditionState {
        let prior = self.prior.and_then(|prior| find(prior, condition::NODES_BLOCKED));
        let is_pull = obstacle.summary.ends_with("ImagePullBackOff");
        let kept = prior.filter(|prior| is_pull && prior.message.starts_with(&obstacle.summary));
        let message = kept.map_or_else(|| obstacle.message(), |prior| prior.message.clone());
        ConditionState::new(ConditionStatus::True, obstacle.reason, message)
    }

    /// The conditions if nothing was changed, for this reason. An existing cluster only gets a new
    /// condition Progressing, because the others are about the nodes that run.
    pub(super) fn unchanged_conditions(
        &self,
        reason: &'static str,
        message: &str,
    ) -> Vec<Condition> {
        let state = ConditionState::new(ConditionStatus::False, reason, message);
        let exists = self.prior.is_some_and(|prior| prior.bootstrap.is_some());
        let prior = |type_| self.prior.and_then(|prior| find(prior, type_)).cloned();
        let kept = |type_| prior(type_).filter(|_| exists);
        let not_created =
            ConditionState::new(ConditionStatus::False, reason, "nothing was created yet");
        let kept_or = |type_, state| kept(type_).unwrap_or_else(|| self.condition(type_, state));
        with_stalled(vec![
            kept_or(condition::AVAILABLE, &state),
            self.condition(condition::PROGRESSING, &state),
            kept_or(condition::DEGRADED, &not_created),
            kept_or(condition::REBALANCING, &not_created),
            self.condition(condition::READY, &state),
        ])
    }

    pub(crate) fn condition(&self, type_: &str, state: &ConditionState) -> Condition {
        let StatusInput { prior, generation, now } = *self;
        let prior = prior.map(|prior| prior.conditions.as_slice()).unwrap_or_default();
        state.condition(type_, prior, generation, now)
    }
}

fn deletion_protected(protection: Protection) -> ConditionState {
    let (status, reason, message) = match protection {
        Protection::Enforced => (
            ConditionStatus::True,
            reason::SETTLED,
            "the API server refuses the deletion".to_owned(),
        ),
        Protection::Missing(policy) => {
            let message = format!(
                "spec.deletionProtection is not enforced: the admission policy {policy} or its binding is \
                 missing. Apply crds/flin.yaml, or install the chart with crds.install"
            );
            (ConditionStatus::False, reason::POLICY_MISSING, message)
        }
        Protection::Unknown => {
            let message = "the operator may not check that the admission policies exist: set rbac.clusterReads";
            (ConditionStatus::Unknown, reason::POLICY_NOT_READABLE, message.to_owned())
        }
    };
    ConditionState::new(status, reason, message)
}

/// Adds the condition Stalled if one of `conditions` has a reason that does not go away by itself.
pub(crate) fn with_stalled(mut conditions: Vec<Condition>) -> Vec<Condition> {
    let is_stalling = |one: &&Condition| {
        [condition::PROGRESSING, condition::READY].contains(&one.type_.as_str())
            && one.status == "False"
            && STALLING.contains(&one.reason.as_str())
    };
    let stalled = conditions.iter().find(is_stalling).map(|cause| Condition {
        type_: condition::STALLED.to_owned(),
        status: "True".to_owned(),
        ..cause.clone()
    });
    conditions.extend(stalled);
    conditions
}

/// The condition of this type.
pub(super) fn find<'a>(status: &'a FlinClusterStatus, type_: &str) -> Option<&'a Condition> {
    status.conditions.iter().find(|condition| condition.type_ == type_)
}
