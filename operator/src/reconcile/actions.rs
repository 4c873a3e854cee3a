//! Carries out the parts of a plan that are not objects, namely commands to the nodes and actions
//! on a pod.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::time::Duration;

use flin_crds::{FlinClusterStatus, RolloutStep, ScalePhase};
use flin_proto::admin::member::State;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{DeleteParams, Preconditions};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::{Context, Error, Pass, Result};
use crate::desired::DesiredObjects;
use crate::error_chain::error_chain;
use crate::failpoint::Failpoint;
use crate::nodes::{self, AdminCommand, ClusterEndpoint, Report};
use crate::observe::{Observed, address};
use crate::plan::{DesiredState, PodAction, PodRef};
use crate::pod_config::revision;
use crate::rejection::Rejection;
use crate::validate::{RecordedProgress, ValidatedCluster};

/// How long a node may take to transfer its leaderships. After that, its pod is deleted anyway, and
/// the remaining partitions elect new leaders as they would after a crash.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to poll the node for its remaining leaderships.
const TRANSFER_POLL: Duration = Duration::from_millis(250);

/// Sends the planned commands to the nodes. Returns whether there were commands and all of them
/// took effect, in which case `observed` has been updated and the caller must plan again. Commands
/// that the nodes reject are recorded in the plan. Commands that fail are retried in the next pass.
pub(super) async fn send_commands(
    context: &Context,
    cluster: &ValidatedCluster,
    state: &mut DesiredState,
    observed: &mut Observed,
) -> bool {
    let endpoint = observed.endpoint(&state.bootstrap.cluster_id);
    let (Some(endpoint), Some(report)) = (endpoint, &mut observed.report) else { return false };

    let mut failed = state.commands.is_empty();
    for command in &state.commands {
        let Err(error) = execute(context, &endpoint, command).await else {
            trigger_command_failpoint(context, command);
            apply_to_report(command, report);
            continue;
        };

        failed = true;
        if *command == AdminCommand::FinalizeUpgrade {
            // A failure to finalize does not count as a rejected spec change, and the next pass
            // tries again.
            if let Some(reason) = error.rejection() {
                state.upgrade.refuse(reason);
            }
            continue;
        }

        state.rejections.extend(error.rejection().map(str::to_owned).map(Rejection::ByNodes));
        if !matches!(command, AdminCommand::SetRebalance(_) | AdminCommand::SetRaftGroups(_)) {
            // Keep the previous target, because the status is the record of which nodes the
            // operator is draining.
            let status = &mut state.scale.status;
            status.to = cluster.recorded.scale.to.or(status.to);
            break;
        }
    }
    !failed
}

/// Sends a command to the nodes, and logs the result.
pub(super) async fn execute(
    context: &Context,
    at: &ClusterEndpoint,
    command: &AdminCommand,
) -> nodes::Result<()> {
    let cluster_id = &at.cluster_id;
    let result = context.nodes.execute(at, command).await;
    match &result {
        Ok(()) => info!(%cluster_id, ?command, "command was committed"),
        Err(error) => warn!(%cluster_id, ?command, error = %error_chain(error), "command failed"),
    }
    result
}

fn trigger_command_failpoint(context: &Context, command: &AdminCommand) {
    let failpoint = match command {
        AdminCommand::UpdateDraining { .. } => Failpoint::AfterDrainIntent,
        AdminCommand::RemoveMember(_) => Failpoint::AfterRemove,
        AdminCommand::SetRebalance(_) => Failpoint::AfterPace,
        AdminCommand::SetReplicationFactor(_) => Failpoint::AfterFactor,
        AdminCommand::SetRaftGroups(_)
        | AdminCommand::FinalizeUpgrade
        | AdminCommand::SetDemoted(_) => return,
    };
    context.failpoints.reach(failpoint);
}

/// Updates a report to reflect a command, so that the pass can plan again without fetching a new
/// report.
fn apply_to_report(command: &AdminCommand, report: &mut Report) {
    match command {
        AdminCommand::SetReplicationFactor(factor) => {
            report.replication_factor = *factor;
            report.rebalance.balanced = false;
        }
        AdminCommand::SetRaftGroups(fixed) => {
            let groups = &mut report.raft_groups;
            groups.fixed = *fixed;
            groups.uneven = None;
            // Without a fixed number, the target is unknown until the next report.
            groups.wanted = fixed.unwrap_or(groups.wanted);
            report.rebalance.handovers_left = groups.count.abs_diff(groups.wanted);
            report.rebalance.balanced = false;
        }
        AdminCommand::SetRebalance(settings) => report.rebalance.settings = Some(*settings),
        AdminCommand::UpdateDraining { drain, undo } => change_drains(report, drain, undo),
        AdminCommand::RemoveMember(node) => report.members.retain(|member| member.node_id != *node),
        AdminCommand::SetDemoted(_) => {}
        AdminCommand::FinalizeUpgrade => {
            // All nodes run the same version, so assume that it is the oldest compatible one. An
            // older version may support this level too, which the next report will show.
            let mut members = report.members.iter();
            if let Some(member) = members.find(|member| member.state() != State::Replaced) {
                report.feature_level = member.feature_level;
                report.oldest_version.clone_from(&member.version);
            }
        }
    }
}

fn change_drains(report: &mut Report, drain: &BTreeSet<u64>, undo: &BTreeSet<u64>) {
    report.rebalance.balanced = false;
    for member in &mut report.members {
        match member.state() {
            State::Serving if drain.contains(&member.node_id) => member.set_state(State::Draining),
            State::Draining if undo.contains(&member.node_id) => member.set_state(State::Serving),
            _ => {}
        }
    }
}

impl Pass<'_> {
    /// Triggers the failpoints that follow a change to the StatefulSet.
    pub(super) fn trigger_apply_failpoints(&self, objects: &DesiredObjects) {
        let reach = |failpoint| self.context.failpoints.reach(failpoint);
        let Some(desired) = &objects.statefulset else { return };
        let Some(before) = &self.observed.statefulset else { return reach(Failpoint::AfterCreate) };
        match desired.spec.replicas.cmp(&before.spec.replicas) {
            Ordering::Greater => reach(Failpoint::AfterGrow),
            Ordering::Less => reach(Failpoint::AfterShrink),
            Ordering::Equal => {}
        }
        if revision(desired) != revision(before) {
            reach(Failpoint::AfterTemplate);
        }
    }

    /// Carries out the rollout's planned pod action, and updates the planned status with the
    /// result.
    pub(super) async fn act_on_pod(&self, state: &mut DesiredState) -> Result<()> {
        let Some(action) = &state.rollout.action else { return Ok(()) };
        let status = &mut state.rollout.status;

        match action {
            PodAction::Restart(target) => {
                self.transfer_leaderships(target).await;
                self.delete_pod(target).await?;
                status.step = Some(RolloutStep::Restarting);
                status.message = Some(format!("waiting for {} to restart", target.pod));
            }
            PodAction::Delete(target) => self.delete_pod(target).await?,
            PodAction::CancelRestart(target) => {
                if self.allow_leading(target).await {
                    self.context.failpoints.reach(Failpoint::AfterRelease);
                } else {
                    // The node was not released, so keep the recorded state and retry in the next
                    // pass.
                    let recorded = &self.cluster.recorded.rollout;
                    status.phase = recorded.phase;
                    status.current.clone_from(&recorded.current);
                    status.step = recorded.step;
                }
            }
        }
        Ok(())
    }

    /// Takes a node out of service for maintenance, or returns it to service.
    pub(super) async fn apply_maintenance(&self, state: &mut DesiredState) {
        let plan = &mut state.maintenance;
        if let Some(target) = &plan.step_down {
            self.transfer_leaderships(target).await;
        }
        if let Some(target) = &plan.release
            && !self.allow_leading(target).await
        {
            plan.node = Some(target.pod.clone());
        }
    }

    /// Tells a node to transfer its leaderships, and waits until it has none left or the timeout
    /// expires.
    async fn transfer_leaderships(&self, target: &PodRef) {
        let credentials = self.observed.passwords.credentials();
        let (Some(ip), Some(credentials)) = (&target.ip, credentials) else { return };
        let pod = &target.pod;
        let to = address(ip);
        let until = Instant::now() + TRANSFER_TIMEOUT;

        loop {
            let left = match self.context.nodes.step_down(&to, credentials, false).await {
                Ok(0) => {
                    info!(%pod, "transferred all leaderships");
                    self.context.failpoints.reach(Failpoint::AfterStepdown);
                    return;
                }
                Ok(left) => {
                    self.context.failpoints.reach(Failpoint::AfterStepdown);
                    left.to_string()
                }
                Err(error) => error_chain(&error),
            };

            if Instant::now() >= until {
                warn!(%pod, %left, "the node still has leaderships");
                return;
            }
            sleep(TRANSFER_POLL).await;
        }
    }

    /// Tells a node that it may lead again. Returns whether the call succeeded.
    async fn allow_leading(&self, target: &PodRef) -> bool {
        let credentials = self.observed.passwords.credentials();
        let (Some(ip), Some(credentials)) = (&target.ip, credentials) else { return false };
        let result = self.context.nodes.step_down(&address(ip), credentials, true).await;
        result
            .inspect_err(|error| {
                warn!(
                    pod = %target.pod,
                    error = %error_chain(error),
                    "cannot allow the node to lead again"
                )
            })
            .is_ok()
    }

    /// Deletes this specific pod, never a later pod with the same name. It is not an error if the
    /// pod is already gone.
    async fn delete_pod(&self, target: &PodRef) -> Result<()> {
        let api = Api::<Pod>::namespaced(self.context.client.clone(), &self.cluster.namespace);
        let same = Preconditions { uid: Some(target.uid.clone()), resource_version: None };
        match api.delete(&target.pod, &DeleteParams::default().preconditions(same)).await {
            Ok(_) => {
                info!(pod = %target.pod, uid = %target.uid, "deleted the pod");
                self.context.metrics.count_write("Pod");
                self.context.failpoints.reach(Failpoint::AfterDeletePod);
                Ok(())
            }
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {
                Ok(())
            }
            Err(source) => Err(Error::Delete { pod: target.pod.clone(), source: Box::new(source) }),
        }
    }
}

/// Returns the failpoint for a status update that records the start of a step, before the nodes are
/// told about it.
pub(super) fn recorded_step(
    before: &RecordedProgress,
    status: &FlinClusterStatus,
) -> Option<Failpoint> {
    let phase = status.scale.as_ref().map(|scale| scale.phase);
    let step = status.rollout.as_ref().and_then(|rollout| rollout.step);
    match (phase, step) {
        (Some(ScalePhase::Draining), _) if before.scale.phase != ScalePhase::Draining => {
            Some(Failpoint::AfterDrainRecord)
        }
        (Some(ScalePhase::Removing), _) if before.scale.phase != ScalePhase::Removing => {
            Some(Failpoint::AfterRemoveRecord)
        }
        // Only a change of the replication factor starts with this phase.
        (Some(ScalePhase::Rebalancing), _) if before.scale.phase == ScalePhase::Idle => {
            Some(Failpoint::AfterFactorRecord)
        }
        (_, Some(RolloutStep::HandingOver)) if before.rollout.step != step => {
            Some(Failpoint::AfterTurnRecord)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use flin_crds::{RolloutStatus, ScaleStatus};

    use super::*;

    #[test]
    fn only_the_status_that_first_records_a_step_has_a_failpoint() {
        let scale = |phase| ScaleStatus { phase, ..ScaleStatus::default() };
        let rollout = |step| RolloutStatus { step, ..RolloutStatus::default() };
        let status = |phase, step| FlinClusterStatus {
            scale: Some(scale(phase)),
            rollout: Some(rollout(step)),
            ..FlinClusterStatus::default()
        };
        let recorded = |phase, step| RecordedProgress {
            scale: scale(phase),
            rollout: rollout(step),
            ..RecordedProgress::default()
        };

        let idle = (ScalePhase::Idle, None);
        for (now, failpoint) in [
            ((ScalePhase::Draining, None), Failpoint::AfterDrainRecord),
            ((ScalePhase::Removing, None), Failpoint::AfterRemoveRecord),
            ((ScalePhase::Rebalancing, None), Failpoint::AfterFactorRecord),
            ((ScalePhase::Idle, Some(RolloutStep::HandingOver)), Failpoint::AfterTurnRecord),
        ] {
            let recorded_now = status(now.0, now.1);
            assert_eq!(recorded_step(&recorded(idle.0, idle.1), &recorded_now), Some(failpoint));
            assert_eq!(
                recorded_step(&recorded(now.0, now.1), &recorded_now),
                None,
                "recorded before"
            );
        }

        let rebalancing = status(ScalePhase::Rebalancing, None);
        assert_eq!(recorded_step(&recorded(ScalePhase::Joining, None), &rebalancing), None);
        assert_eq!(
            recorded_step(&recorded(idle.0, idle.1), &status(ScalePhase::Joining, None)),
            None
        );
    }
}
