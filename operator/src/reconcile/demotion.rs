//! Carries out `spec.demoted`. The nodes do not report whether they are demoted, so the status
//! records what they were told.

use flin_crds::{Demotion, StandbyPhase};

use super::Pass;
use super::actions::execute;
use crate::backup::standby::FEATURE_LEVEL_MIN;
use crate::nodes::AdminCommand;
use crate::plan::{DesiredState, Mode};
use crate::rejection::Rejection;

impl Pass<'_> {
    /// Demotes the cluster or reverts its demotion, and returns how far the demotion has
    /// progressed.
    pub(super) async fn demotion(&self, state: &mut DesiredState) -> Option<Demotion> {
        let spec = &self.object.spec;
        let status = self.object.status.as_ref();
        let recorded = status.and_then(|status| status.demotion);
        let phase = status.and_then(|status| Some(status.standby.as_ref()?.phase));
        let is_promoted = phase == Some(StandbyPhase::Promoted);
        let will_follow = spec
            .standby
            .as_ref()
            .is_some_and(|standby_spec| !is_promoted || standby_spec.promote.is_none());

        let should_be_demoted = match (phase, spec.demoted, recorded) {
            // The cluster has become a standby.
            (Some(StandbyPhase::Following | StandbyPhase::Promoting), ..) => return None,
            (Some(StandbyPhase::Loading), ..) => return recorded,
            (_, true, None | Some(Demotion::Partial)) => true,
            // Revert the demotion, unless the cluster is about to become a standby, which means
            // that its own former standby has taken over from it.
            (_, false, Some(_)) if !will_follow => false,
            _ => return recorded,
        };

        let endpoint = self.observed.endpoint(&state.bootstrap.cluster_id);
        let (Mode::Active, Some(endpoint)) = (state.mode, endpoint) else { return recorded };

        if state.upgrade.status.feature_level < FEATURE_LEVEL_MIN || self.object.is_restoring() {
            let message = "spec.demoted needs a finalized upgrade to 0.4.0, and no restore running";
            state.rejections.push(Rejection::ByNodes(message.to_owned()));
            return recorded;
        }

        // Record the change before making it, so that an interrupted pass cannot leave only some
        // partitions demoted without the status showing it.
        if recorded != Some(Demotion::Partial) {
            return Some(Demotion::Partial);
        }

        match execute(self.context, &endpoint, &AdminCommand::SetDemoted(should_be_demoted)).await {
            Ok(()) => should_be_demoted.then_some(Demotion::Complete),
            Err(error) => {
                let message = error.rejection().map(|words| format!("spec.demoted: {words}"));
                state.rejections.extend(message.map(Rejection::ByNodes));
                recorded
            }
        }
    }
}
