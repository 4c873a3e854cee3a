//! Reflects a standby or a demotion in the phase, the conditions and the events.
//!
//! The cluster is ready if the role that its nodes report is the role that its spec asks for:
//!
//! | The spec asks for | The role that is ready |
//! |---|---|
//! | a primary | a primary |
//! | `demoted` | a demoted cluster or a standby, since both reject clients |
//! | `standby` | a standby whose follower reports no problem |
//! | `standby.promote` | a primary that has been promoted |
//!
//! Every other combination has a reason in the Progressing condition, which is true if the role is
//! changing and false if a user must act.

use flin_crds::StandbyPhase::{Following, Loading, Pending, Promoted, Promoting};
use flin_crds::{Demotion, FlinClusterSpec, FlinClusterStatus, Phase, StandbyPhase, reason};

use super::conditions::ConditionStatus::{False, True};
use super::conditions::{ConditionState, ConditionStates};
use super::event::ClusterEvent;
use crate::nodes::Role;
use crate::observe::Observed;
use crate::plan::{DesiredState, FollowerState, Standby};

/// Part of the problem that a follower reports if the cluster has data of its own.
const IN_USE_MESSAGE: &str = "is in use";

/// The role that a cluster should have, and the role that it has.
pub(super) struct Roles<'a> {
    spec: &'a FlinClusterSpec,
    standby: Option<&'a Standby>,
    demotion: Option<Demotion>,
    reported: Option<Role>,
    successor: Option<&'a str>,
}

impl<'a> Roles<'a> {
    pub(super) fn assess(
        spec: &'a FlinClusterSpec,
        state: &'a DesiredState,
        observed: &'a Observed,
    ) -> Self {
        Self {
            spec,
            standby: state.standby.as_ref(),
            demotion: state.demotion,
            reported: observed.role(),
            successor: observed.successor(),
        }
    }

    /// Returns the phase of a standby or demoted cluster. Changes in progress and problems with the
    /// nodes take precedence.
    pub(super) fn phase(&self, of_nodes: Phase) -> Phase {
        match of_nodes {
            Phase::Running if self.is_standby() => Phase::Standby,
            Phase::Running if self.is_demoted() => Phase::Demoted,
            _ => of_nodes,
        }
    }

    /// Amends the conditions that were derived from the nodes' health.
    pub(super) fn amend(&self, conditions: &mut ConditionStates) {
        if conditions.available.status != True {
            return;
        }

        if let Some(available) = self.available(&conditions.available) {
            conditions.available = available;
        }

        // A rejected change must stay visible, because it may be the cause of the wrong role.
        let progressing = &conditions.progressing;
        if progressing.status == True || progressing.reason == reason::SETTLED {
            let of_role = self.demotion_progress().or_else(|| self.standby_progress());
            conditions.progressing = of_role.unwrap_or_else(|| progressing.clone());
        }
    }

    fn standby_phase(&self) -> Option<StandbyPhase> {
        self.standby.map(|standby| standby.status.phase)
    }

    fn is_standby(&self) -> bool {
        matches!(self.standby_phase(), Some(Loading | Following | Promoting))
            || self.reported == Some(Role::Standby)
    }

    fn is_demoted(&self) -> bool {
        self.demotion.is_some() || self.reported == Some(Role::Demoted)
    }

    /// Returns the Available condition, unless the cluster is a primary. A standby is available if
    /// it has data that it could be promoted with.
    fn available(&self, of_nodes: &ConditionState) -> Option<ConditionState> {
        let Some(standby) = self.standby.filter(|_| self.is_standby()) else {
            return self
                .is_demoted()
                .then(|| False.because(reason::DEMOTED, self.demoted_message()));
        };

        let message = &standby.status.message;
        Some(match standby.status.phase {
            Promoted => False.because(reason::PROMOTING, "the nodes still report a standby"),
            _ if self.spec.standby.is_none() && self.spec.demoted => {
                let message = "the cluster rejects clients, and is a standby that does not follow";
                False.because(reason::DEMOTED, message)
            }
            _ if self.spec.standby.is_none() => False.because(reason::STANDBY_REMOVED, message),
            Pending | Loading => False.because(reason::STANDBY_LOADING, message),
            Following | Promoting => True.because(of_nodes.reason, message),
        })
    }

    fn demoted_message(&self) -> String {
        match (self.demotion, self.successor) {
            (_, Some(successor)) => {
                format!("the cluster has handed over to cluster {successor}, and rejects clients")
            }
            (Some(Demotion::Partial), None) => {
                "some partitions may reject clients because of spec.demoted".to_owned()
            }
            (_, None) => "the cluster is demoted and rejects clients".to_owned(),
        }
    }

    /// Returns the Progressing condition if the demotion does not match the spec.
    fn demotion_progress(&self) -> Option<ConditionState> {
        if self.is_standby() {
            return None;
        }

        let should_be_closed = self.spec.demoted || self.spec.wants_to_follow(self.standby_phase());
        if let Some(successor) = self.successor.filter(|_| !should_be_closed) {
            let message = format!(
                "cluster {successor} has taken over, so this cluster stays demoted: set \
                 spec.demoted again, or set spec.standby to follow that cluster. If that cluster \
                 accepts no writes and never will, run `flin cluster demote --undo --force`"
            );
            return Some(False.because(reason::SUPERSEDED, message));
        }

        match self.demotion {
            None | Some(Demotion::Partial) if self.spec.demoted => {
                Some(True.because(reason::DEMOTING, "the cluster is being demoted"))
            }
            Some(Demotion::Partial) => Some(
                True.because(reason::DEMOTING, "spec.demoted has changed and is being applied"),
            ),
            _ if should_be_closed || !self.is_demoted() => None,
            _ => {
                let message = "the cluster is demoted, but not because of spec.demoted: set that \
                    field, or make sure that no standby has taken over and run `flin cluster \
                    demote --undo`";
                Some(False.because(reason::DEMOTED_MANUALLY, message))
            }
        }
    }

    /// Returns the Progressing condition if the standby does not match the spec.
    fn standby_progress(&self) -> Option<ConditionState> {
        let Standby { status, follower } = self.standby?;
        let message = &status.message;
        let Some(spec) = &self.spec.standby else {
            let is_abandoned = status.phase != Promoted && !self.spec.demoted;
            return is_abandoned.then(|| False.because(reason::STANDBY_REMOVED, message));
        };

        let problem = status.problem.as_deref();
        let is_in_use = problem.is_some_and(|problem| problem.contains(IN_USE_MESSAGE));
        Some(match status.phase {
            Pending if is_in_use && !self.is_demoted() => {
                False.because(reason::CLUSTER_IN_USE, message)
            }
            Pending | Loading => True.because(reason::STANDBY_LOADING, message),
            Following if problem.is_some() => True.because(reason::STANDBY_STALLED, message),
            Following if *follower != FollowerState::Reporting => {
                True.because(reason::STANDBY_LOADING, message)
            }
            Following if self.reported == Some(Role::Primary) => {
                True.because(reason::STANDBY_LOADING, "the nodes do not report a standby")
            }
            Following if spec.promote.is_some() && !self.spec.demoted => {
                True.because(reason::PROMOTING, message)
            }
            Following => return None,
            Promoting if *follower == FollowerState::Failed => {
                False.because(reason::PROMOTION_FAILED, message)
            }
            Promoting => True.because(reason::PROMOTING, message),
            Promoted if self.is_standby() => True.because(reason::PROMOTING, message),
            Promoted if spec.promote.is_none() && !self.is_demoted() => {
                let message = "the cluster was promoted and serves clients, which removing \
                    spec.standby.promote does not undo: set that field again, or remove \
                    spec.standby";
                False.because(reason::ALREADY_PROMOTED, message)
            }
            Promoted => return None,
        })
    }
}

pub(super) fn events(
    old: Option<&FlinClusterStatus>,
    new: &FlinClusterStatus,
) -> Vec<ClusterEvent> {
    let (Some(new), mut events) = (&new.standby, Vec::new()) else { return Vec::new() };
    let old = old.and_then(|old| old.standby.clone()).unwrap_or_default();

    if let Some(problem) = new.problem.as_ref().filter(|_| new.problem != old.problem) {
        events.push(ClusterEvent::warning(reason::STANDBY_STALLED, problem));
    }

    let cause = new.reloaded_because.as_ref();
    if let Some(cause) = cause.filter(|_| new.reloaded_because != old.reloaded_because) {
        let message = format!("the standby started over from a full backup after: {cause}");
        events.push(ClusterEvent::warning(reason::STANDBY_RELOADED, &message));
    }

    if new.phase == Promoted && old.phase != Promoted {
        events.push(ClusterEvent::normal(reason::PROMOTED, new.message.clone()));
    }
    events
}
