//! Builds conditions. A condition keeps its transition time until its status changes.

use flin_crds::{FlinClusterStatus, condition, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use super::StatusInput;

/// The longest message that is written.
const MESSAGE_CHARS_MAX: usize = 4096;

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

/// Builds the conditions of a FlinCluster.
pub(super) struct ConditionBuilder<'a> {
    input: StatusInput<'a>,
}

impl<'a> ConditionBuilder<'a> {
    pub(super) fn new(input: StatusInput<'a>) -> Self {
        Self { input }
    }

    pub(super) fn build(&self, conditions: &ConditionStates) -> Vec<Condition> {
        vec![
            self.condition(condition::AVAILABLE, &conditions.available),
            self.condition(condition::PROGRESSING, &conditions.progressing),
            self.condition(condition::DEGRADED, &conditions.degraded),
            self.condition(condition::REBALANCING, &conditions.rebalancing),
            self.condition(condition::READY, &conditions.ready()),
        ]
    }

    /// The conditions if nothing was changed, for this reason. An existing cluster only gets a new
    /// condition Progressing, because the others are about the nodes that run.
    pub(super) fn unchanged(&self, reason: &'static str, message: &str) -> Vec<Condition> {
        let state = ConditionState::new(ConditionStatus::False, reason, message);
        let exists = self.input.prior.is_some_and(|prior| prior.bootstrap.is_some());
        let prior = |type_| self.input.prior.and_then(|prior| find(prior, type_)).cloned();
        let kept = |type_| prior(type_).filter(|_| exists);
        let not_created =
            ConditionState::new(ConditionStatus::False, reason, "nothing was created yet");
        let kept_or = |type_, state| kept(type_).unwrap_or_else(|| self.condition(type_, state));
        vec![
            kept_or(condition::AVAILABLE, &state),
            self.condition(condition::PROGRESSING, &state),
            kept_or(condition::DEGRADED, &not_created),
            kept_or(condition::REBALANCING, &not_created),
            self.condition(condition::READY, &state),
        ]
    }

    fn condition(&self, type_: &str, state: &ConditionState) -> Condition {
        let StatusInput { prior, generation, now } = self.input;
        let prior = prior.map(|prior| prior.conditions.as_slice()).unwrap_or_default();
        state.condition(type_, prior, generation, now)
    }
}

/// The condition of this type.
pub(super) fn find<'a>(status: &'a FlinClusterStatus, type_: &str) -> Option<&'a Condition> {
    status.conditions.iter().find(|condition| condition.type_ == type_)
}
