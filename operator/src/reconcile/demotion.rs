//! Carries out `spec.demoted`. The nodes do not report it, so the status records what they were told.

use flin_crds::{Demotion, FlinCluster, StandbyPhase};
use tracing::{info, warn};

use super::Context;
use crate::backup::standby::FEATURE_LEVEL_MIN;
use crate::error_chain::error_chain;
use crate::nodes::AdminCommand;
use crate::observe::Observed;
use crate::plan::{DesiredState, Mode, Rejection};

/// Demotes the cluster or undoes that, and returns how far it is demoted.
pub(super) async fn reconcile(
    context: &Context,
    cluster: &FlinCluster,
    state: &mut DesiredState,
    observed: &Observed,
) -> Option<Demotion> {
    let recorded = cluster.status.as_ref().and_then(|status| status.demotion);
    let phase = cluster.status.as_ref().and_then(|status| Some(status.standby.as_ref()?.phase));
    let will_follow =
        cluster.spec.standby.as_ref().is_some_and(|standby| {
            phase != Some(StandbyPhase::Promoted) || standby.promote.is_none()
        });
    let is_demoted = match (phase, cluster.spec.demoted, recorded) {
        // It has become a standby.
        (Some(StandbyPhase::Following | StandbyPhase::Promoting), ..) => return None,
        (Some(StandbyPhase::Loading), ..) => return recorded,
        (_, true, None | Some(Demotion::Partial)) => true,
        // One that will follow has been replaced by its own standby.
        (_, false, Some(_)) if !will_follow => false,
        _ => return recorded,
    };
    let (Mode::Active, Some(report), Some(credentials)) =
        (state.mode, &observed.report, observed.passwords.credentials())
    else {
        return recorded;
    };

    if state.upgrade.status.feature_level < FEATURE_LEVEL_MIN || cluster.is_restoring() {
        let message = "spec.demoted needs a finalized upgrade to 0.4.0, and no restore running";
        state.rejections.push(Rejection::ByNodes { message: message.to_owned() });
        return recorded;
    }
    // Recorded first, so that a pass which ends early leaves no partition closed or open unnoticed.
    if recorded != Some(Demotion::Partial) {
        return Some(Demotion::Partial);
    }

    let (cluster_id, command) = (&state.bootstrap.cluster_id, AdminCommand::SetDemoted(is_demoted));
    match context.nodes.execute(&report.address, credentials, cluster_id, &command).await {
        Ok(()) => {
            info!(%cluster_id, ?command, "command was committed");
            is_demoted.then_some(Demotion::Complete)
        }
        Err(error) => {
            warn!(%cluster_id, ?command, error = %error_chain(&error), "command failed");
            let message = error.rejection().map(|words| format!("spec.demoted: {words}"));
            state.rejections.extend(message.map(|message| Rejection::ByNodes { message }));
            recorded
        }
    }
}
