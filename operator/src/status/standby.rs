//! Reflects a standby or a demotion in the phase, the conditions and the events.

use flin_crds::StandbyPhase::{Following, Loading, Pending, Promoted, Promoting};
use flin_crds::{Demotion, FlinClusterStatus, Phase, reason};

use super::conditions::ConditionStates;
use super::conditions::ConditionStatus::{False, True};
use super::event::ClusterEvent;
use crate::plan::DesiredState;

/// Returns the phase of a standby or demoted cluster. Changes in progress and problems with the
/// nodes take precedence.
pub(super) fn phase(of_nodes: Phase, state: &DesiredState) -> Phase {
    match state.standby.as_ref().map(|standby| standby.phase) {
        _ if of_nodes != Phase::Running => of_nodes,
        Some(Loading | Following | Promoting) => Phase::Standby,
        _ if state.demotion.is_some() => Phase::Demoted,
        _ => of_nodes,
    }
}

/// Amends the conditions for a standby or demoted cluster. A standby is available, and therefore
/// ready, if a promotion would succeed.
pub(super) fn amend(conditions: &mut ConditionStates, state: &DesiredState) {
    if conditions.available.status != True {
        return;
    }

    if let Some(demotion) = state.demotion {
        let message = match demotion {
            Demotion::Partial => "some partitions may reject clients because of spec.demoted",
            Demotion::Complete => "the cluster is demoted and rejects clients",
        };
        conditions.available = False.because(reason::DEMOTED, message);
    }

    let Some(standby) = &state.standby else { return };
    let message = &standby.message;
    match standby.phase {
        Pending => conditions.progressing = True.because(reason::STANDBY_LOADING, message),
        Loading => conditions.available = False.because(reason::STANDBY_LOADING, message),
        Following => conditions.available.message.clone_from(message),
        Promoting => conditions.progressing = True.because(reason::PROMOTING, message),
        Promoted => {}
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
