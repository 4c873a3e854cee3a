//! Builds conditions. A condition keeps its transition time until its status changes.

use flin_crds::{FlinClusterStatus, condition, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use super::StatusInput;
use crate::not_ready::NotReady;
use crate::observe::{Observed, Obstacle, Protection};
use crate::requests::is_temporary_refusal;
use ConditionStatus::{False, True, Unknown};

/// The maximum length of a condition's message.
const MESSAGE_CHARS_MAX: usize = 4096;

/// The reasons that require action from a user. A missing Secret or cluster is not included,
/// because a deployment tool may be about to create it.
const STALLED_REASONS: [&str; 25] = [
    reason::ADOPTION_REFUSED,
    reason::ALREADY_PROMOTED,
    reason::CLUSTER_IN_USE,
    reason::COPIED_CLUSTER,
    reason::CLAIMED_TWICE,
    reason::DATA_LOST,
    reason::DEMOTED_MANUALLY,
    reason::FAILED,
    reason::FOUND_EXISTING_DATA,
    reason::INSUFFICIENT_CAPACITY,
    reason::INVALID_SPEC,
    reason::KEY_IN_USE,
    reason::OBJECT_NOT_OURS,
    reason::PROMOTION_FAILED,
    reason::REFUSED_BY_KUBERNETES,
    reason::REFUSED_BY_NODES,
    reason::RESTORE_FAILED,
    reason::ROLLOUT_BLOCKED,
    reason::SHARDS_FIXED,
    reason::SKIPPED,
    reason::STANDBY_REMOVED,
    reason::STORAGE_RESIZE_NOT_SUPPORTED,
    reason::SUPERSEDED,
    reason::VERSION_TOO_NEW,
    reason::VERSION_TOO_OLD,
];

/// The reasons whose message can quote a rejection by the API server.
const ADMISSION_REASONS: [&str; 3] =
    [reason::REFUSED_BY_KUBERNETES, reason::ROLLOUT_BLOCKED, reason::STORAGE_RESIZE_NOT_SUPPORTED];

/// The contents of a condition, without its type and timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConditionState {
    pub(super) status: ConditionStatus,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

/// The status of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum ConditionStatus {
    True,
    False,
    Unknown,
}

impl ConditionStatus {
    /// Returns the contents of a condition with this status and the given reason and message.
    pub(crate) fn because(
        self,
        reason: &'static str,
        message: impl Into<String>,
    ) -> ConditionState {
        ConditionState { status: self, reason, message: message.into() }
    }
}

impl From<NotReady> for ConditionState {
    fn from(NotReady { reason, message }: NotReady) -> Self {
        False.because(reason, message)
    }
}

impl ConditionState {
    /// Builds the conditions for a resource whose only condition is Ready. Returns Ready with these
    /// contents, followed by Stalled if it applies.
    pub(crate) fn as_ready(
        &self,
        prior: &[Condition],
        generation: Option<i64>,
        now: Timestamp,
    ) -> Vec<Condition> {
        with_stalled(vec![self.condition(condition::READY, prior, generation, now)])
    }

    /// Builds the condition. It keeps the previous condition's transition time if the status is
    /// unchanged.
    fn condition(
        &self,
        type_: &str,
        prior: &[Condition],
        generation: Option<i64>,
        now: Timestamp,
    ) -> Condition {
        let status = self.status.to_string();
        let prior = prior.iter().find(|prior| prior.type_ == type_ && prior.status == status);
        Condition {
            type_: type_.to_owned(),
            status,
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
    /// Returns the Ready condition, which is the summary for deployment tools. It is true if
    /// the spec is applied and nothing that the spec asks for is missing. Otherwise, it repeats the
    /// first condition that explains why not.
    fn ready(&self) -> ConditionState {
        let Self { available, progressing, degraded, .. } = self;

        // Progressing tells whether a demotion is what the spec asks for.
        let is_demoted = available.reason == reason::DEMOTED;
        let (status, cause) = if available.status != True && !is_demoted {
            (False, available)
        } else if progressing.reason != reason::SETTLED {
            (False, progressing)
        } else if degraded.status != False && degraded.reason != reason::NODE_IN_MAINTENANCE {
            (False, degraded)
        } else if is_demoted {
            (True, available)
        } else {
            (True, progressing)
        };
        ConditionState { status, ..cause.clone() }
    }
}

impl StatusInput<'_> {
    /// Builds the conditions that a cluster always has, plus the conditions about its environment.
    pub(super) fn conditions(
        &self,
        conditions: &ConditionStates,
        observed: &Observed,
    ) -> Vec<Condition> {
        let blocked = observed.obstacle.as_ref().map(|obstacle| self.nodes_blocked(obstacle));
        let mut ready = conditions.ready();
        if let Some(blocked) = blocked.as_ref().filter(|_| ready.status != True)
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

    /// Returns the NodesBlocked condition. The kubelet alternates between two messages for a failed
    /// image pull, so the first one is kept. Otherwise, the status would change with every attempt.
    fn nodes_blocked(&self, obstacle: &Obstacle) -> ConditionState {
        let prior = self.prior.and_then(|prior| find(prior, condition::NODES_BLOCKED));
        let is_pull = obstacle.summary.ends_with("ImagePullBackOff");
        let kept = prior.filter(|prior| is_pull && prior.message.starts_with(&obstacle.summary));
        let message = kept.map_or_else(|| obstacle.message(), |prior| prior.message.clone());
        True.because(obstacle.reason, message)
    }

    /// Builds the conditions for a pass that changed nothing for the given reason. An existing
    /// cluster only gets new Progressing and Ready conditions, because the other conditions
    /// describe the running nodes.
    pub(super) fn unchanged_conditions(
        &self,
        reason: &'static str,
        message: &str,
    ) -> Vec<Condition> {
        let state = False.because(reason, message);
        let exists = self.prior.is_some_and(|prior| prior.bootstrap.is_some());
        let prior = |type_| self.prior.and_then(|prior| find(prior, type_)).cloned();
        let kept = |type_| prior(type_).filter(|_| exists);
        let not_created = False.because(reason, "nothing was created yet");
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
    match protection {
        Protection::Enforced => {
            True.because(reason::SETTLED, "the API server rejects the deletion")
        }
        Protection::Missing(policy) => {
            let message = format!(
                "spec.deletionProtection is not enforced: the admission policy {policy} or its \
                 binding is missing. Apply crds/flin.yaml, or install the chart with crds.install"
            );
            False.because(reason::POLICY_MISSING, message)
        }
        Protection::Unknown => {
            let message = "the operator is not allowed to check that the admission policies exist: \
                set rbac.clusterReads";
            Unknown.because(reason::POLICY_NOT_READABLE, message)
        }
    }
}

/// Adds the Stalled condition if one of `conditions` has a reason that will not resolve on its own.
pub(crate) fn with_stalled(mut conditions: Vec<Condition>) -> Vec<Condition> {
    let is_stalling = |entry: &&Condition| {
        let reason = entry.reason.as_str();
        [condition::PROGRESSING, condition::READY].contains(&entry.type_.as_str())
            && entry.status == "False"
            && STALLED_REASONS.contains(&reason)
            && !(ADMISSION_REASONS.contains(&reason) && is_temporary_refusal(&entry.message))
    };
    let stalled = conditions.iter().find(is_stalling).map(|cause| Condition {
        type_: condition::STALLED.to_owned(),
        status: "True".to_owned(),
        ..cause.clone()
    });
    conditions.extend(stalled);
    conditions
}

/// Returns the condition with the given type.
pub(super) fn find<'a>(status: &'a FlinClusterStatus, type_: &str) -> Option<&'a Condition> {
    status.conditions.iter().find(|condition| condition.type_ == type_)
}
