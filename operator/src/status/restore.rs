//! Reflects a restore in the phase, the conditions and the events.

use flin_crds::{FlinClusterStatus, Phase, TransferPhase, TransferStatus, reason};

use super::conditions::ConditionStates;
use super::conditions::ConditionStatus::{False, True};
use super::event::ClusterEvent;
use crate::plan::DesiredState;

pub(super) fn phase(of_nodes: Phase, state: &DesiredState) -> Phase {
    let would_serve =
        matches!(of_nodes, Phase::Running | Phase::Scaling | Phase::RollingOut | Phase::Degraded);
    if would_serve && blocking_restore(state).is_some() { Phase::Restoring } else { of_nodes }
}

/// Marks a cluster as unavailable until its restore is complete. Problems with the nodes take
/// precedence.
pub(super) fn amend(conditions: &mut ConditionStates, state: &DesiredState) {
    if let Some(restore) = blocking_restore(state).filter(|_| conditions.available.status == True) {
        let (progresses, reason) = match restore.phase {
            TransferPhase::Failed => (False, reason::RESTORE_FAILED),
            _ => (True, reason::RESTORING),
        };
        conditions.available = False.because(reason, &restore.message);
        conditions.progressing = progresses.because(reason, &restore.message);
    }
}

/// Returns the warning for a new problem with the restore. A failed restore already gets a warning
/// from its condition.
pub(super) fn stalled_event(
    old: Option<&FlinClusterStatus>,
    new: &FlinClusterStatus,
) -> Option<ClusterEvent> {
    let restore = new.restore.as_ref().filter(|restore| restore.phase != TransferPhase::Failed)?;
    let known = old.and_then(|old| old.restore.as_ref()?.problem.as_ref());
    let is_new = restore.problem.as_ref().is_some_and(|problem| Some(problem) != known);
    is_new.then(|| ClusterEvent::warning(reason::RESTORE_STALLED, &restore.message))
}

fn blocking_restore(state: &DesiredState) -> Option<&TransferStatus> {
    state.restore.as_ref().filter(|restore| restore.blocks_clients).map(|restore| &restore.status)
}
