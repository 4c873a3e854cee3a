//! Carries out `spec.demoted`.
//!
//! The nodes report that they are demoted as soon as one partition is, so the status also records
//! whether a command has reached all partitions. The record also shows that the demotion is the
//! operator's. The operator never reverts a demotion that someone else made, because that person
//! may have closed the cluster after a forced promotion, of which the nodes know nothing.
//!
//! The nodes decide whether a demotion can be reverted, and the operator never forces them.

use flin_crds::{Demotion, StandbyPhase};

use super::Pass;
use super::actions::execute;
use crate::nodes::{AdminCommand, Role};
use crate::plan::{DesiredState, Mode};
use crate::rejection::Rejection;

/// The lowest feature level at which the nodes can make or revert a demotion. A cluster of the last
/// release may be below it, and could then not get rid of a recorded demotion.
const FEATURE_LEVEL_MIN: i32 = 4;

impl Pass<'_> {
    /// Demotes the cluster or reverts its demotion, and returns how far the demotion has
    /// progressed.
    pub(super) async fn demotion(&self, state: &mut DesiredState) -> Option<Demotion> {
        let status = self.object.status.as_ref();
        let recorded = status.and_then(|status| status.demotion);
        let role = self.observed.role();

        // A standby rejects clients anyway, and has no demotion to make or revert.
        match status.and_then(|status| Some(status.standby.as_ref()?.phase)) {
            Some(StandbyPhase::Following | StandbyPhase::Promoting) => return None,
            Some(StandbyPhase::Loading) => return recorded,
            _ if role == Some(Role::Standby) => return recorded,
            _ => {}
        }

        // A demoted cluster stays closed if it has a successor, or is about to follow one.
        let stays_demoted = self.observed.successor().is_some() || self.object.wants_to_follow();
        let should_be_demoted = self.object.spec.demoted || (recorded.is_some() && stays_demoted);
        let (target_role, target) = match should_be_demoted {
            true => (Role::Demoted, Some(Demotion::Complete)),
            false => (Role::Primary, None),
        };
        let is_confirmed = role.is_none_or(|role| role == target_role);
        if recorded == target && (is_confirmed || !should_be_demoted) {
            return recorded;
        }

        let endpoint = self.observed.endpoint(&state.bootstrap.cluster_id);
        let (Mode::Active, Some(endpoint)) = (state.mode, endpoint) else { return recorded };

        // The feature level is 0 until the nodes have reported that the cluster is formed.
        if state.upgrade.status.feature_level == 0 || self.object.is_restoring() {
            return recorded;
        }
        if state.upgrade.status.feature_level < FEATURE_LEVEL_MIN {
            let message = "spec.demoted needs a finalized upgrade";
            state.rejections.push(Rejection::ByNodes(message.to_owned()));
            return recorded;
        }

        // Record the change before making it, so that an interrupted pass cannot leave only some
        // partitions demoted without the status showing it.
        if recorded != Some(Demotion::Partial) {
            return Some(Demotion::Partial);
        }

        // The command is repeated until the nodes report its effect, so that a late report is never
        // mistaken for a change that someone else made.
        match execute(self.context, &endpoint, &AdminCommand::SetDemoted(should_be_demoted)).await {
            Ok(()) if is_confirmed => target,
            Ok(()) => recorded,
            Err(error) => {
                let message = error.rejection().map(|words| format!("spec.demoted: {words}"));
                state.rejections.extend(message.map(Rejection::ByNodes));
                recorded
            }
        }
    }
}
