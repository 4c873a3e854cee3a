//! Plans the rollout of a changed pod template. The StatefulSet's template changes immediately.
//! Pods with an older revision are then restarted one at a time, starting with the highest ordinal.
//! Each restart happens only if every gate holds.
//!
//! ```text
//! HandingOver (recorded) -> leaderships moved, pod deleted -> Restarting -> all gates hold -> next pod
//! ```
//!
//! A restarted pod that does not become ready blocks the rollout. Once the spec is changed or
//! reverted, that pod becomes outdated too. It is then restarted immediately, bypassing the gates,
//! because it serves no clients.
//!
//! No pod is deleted unless a dry run shows that Kubernetes would create its replacement.
//!
//! Sources: the gates are taken from cloud-on-k8s (`upgrade_predicates.go`). Moving leaders first
//! and waiting while other nodes are down are taken from tidb-operator (`tikv_upgrader.go`).

use flin_crds::{RolloutPhase, RolloutStatus, RolloutStep, gate};
use flin_proto::admin::member::State;
use k8s_openapi::jiff::Timestamp;

use super::disruptions::can_spare_a_node;
use crate::nodes::Report;
use crate::observe::Pod;
use crate::units::{join_names, saturating_i32};

/// How long a restarted pod's container may fail to run before the pod blocks the rollout.
const STUCK_SECONDS_MAX: i64 = 20;
/// The reasons for which a pod waits for another controller, such as a cluster autoscaler or one
/// that creates Secrets. Such a pod gets the full [`STARTING_SECONDS_MAX`].
const PATIENT_REASONS: [&str; 2] = ["Unschedulable", "CreateContainerConfigError"];
/// How long a restarted pod may stay unready before it blocks the rollout. This matches the time
/// that the startup probe allows.
const STARTING_SECONDS_MAX: i64 = 600;
/// How long a restarted pod may stay unready if its node is up and catching up. Leaders that
/// send only their log do not report catching up as a transfer. A transfer that is making progress
/// has no time limit.
const CATCHING_UP_SECONDS_MAX: i64 = 3_600;
/// How long an outdated pod must be unready before it may be restarted without the gates.
const BROKEN_SECONDS_MIN: i64 = 60;

/// The input for planning a rollout.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    /// The desired revision.
    pub revision: &'a str,
    /// The desired number of pods.
    pub replicas: u32,
    /// The StatefulSet's pods.
    pub pods: &'a [Pod],
    /// The nodes' report, or `None` if no node responded or the cluster is not formed.
    pub report: Option<&'a Report>,
    /// Whether the cluster is not formed yet and its nodes support different feature levels, which
    /// keeps it from forming.
    pub is_forming_with_mixed_versions: bool,
    /// Whether the number of nodes or replicas is being changed.
    pub scale_under_way: bool,
    /// Whether the pod template's image needs a higher feature level than the cluster has.
    pub awaits_feature_level: bool,
    /// The status after the last pass.
    pub prior: &'a RolloutStatus,
    /// The current time.
    pub now: Timestamp,
}

/// The plan for the rollout in this pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollout {
    /// The status to record after the action.
    pub status: RolloutStatus,
    /// The action, if any.
    pub action: Option<PodAction>,
}

impl Rollout {
    /// Abandons the plan because its pod template may not have been written. `prior` is the status
    /// after the last pass.
    pub fn abandon(&mut self, prior: &RolloutStatus, pods: &[Pod]) {
        let RolloutStatus { updated, total, .. } = self.status;
        self.status = RolloutStatus { updated, total, ..RolloutStatus::default() };
        self.action = cancel_restart(prior, pods);
    }

    /// Returns whether any pods remain to be restarted.
    pub fn is_under_way(&self) -> bool {
        self.status.phase != RolloutPhase::Idle
    }

    /// Returns whether a pod is being restarted. Its node must not be replaced while it is down.
    pub fn is_restarting_a_pod(&self) -> bool {
        self.status.phase == RolloutPhase::Rolling && self.status.current.is_some()
    }
}

/// An action on a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodAction {
    /// Transfers the node's leaderships, then deletes the pod.
    Restart(PodRef),
    /// Deletes the pod immediately, because it serves no clients.
    Delete(PodRef),
    /// Lets the node lead again, because its restart was cancelled.
    CancelRestart(PodRef),
}

/// A reference to one specific pod, which never matches a later pod with the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodRef {
    /// The pod's name.
    pub pod: String,
    /// The pod's UID.
    pub uid: String,
    /// The pod's IP address.
    pub ip: Option<String>,
}

impl From<&Pod> for PodRef {
    fn from(pod: &Pod) -> Self {
        Self { pod: pod.name.clone(), uid: pod.uid.clone(), ip: pod.ip.clone() }
    }
}

/// Returns why scaling must wait for the rollout, or `None` if it does not have to.
pub fn obstacle(input: &Input<'_>) -> Option<String> {
    let outdated = input.pods.iter().filter(|pod| input.is_outdated(pod)).count();
    let total = input.replicas;
    match &input.prior.current {
        _ if outdated > 0 => Some(format!("{outdated} of {total} nodes are left to restart")),
        Some(current) => Some(format!("{current} is being restarted")),
        None => None,
    }
}

/// Plans the rollout.
pub fn plan(input: &Input<'_>) -> Rollout {
    if let Some(broken) = input.broken() {
        let status =
            input.status(&broken.name, RolloutStep::Restarting, input.describe_problem(broken));
        return Rollout { status, action: Some(PodAction::Delete(broken.into())) };
    }
    if let Some(stuck) = input.find_stuck_pod() {
        return input.blocked(stuck);
    }
    match input.prior.current.as_deref() {
        Some(name) => input.continue_restart(name),
        None => input.next(None),
    }
}

/// Plans a rollout that restarts no pod, for the given reason.
pub(super) fn hold(input: &Input<'_>, reason: &str) -> Rollout {
    let mut status = input.idle_status();
    if input.outdated().next().is_some() {
        status.phase = RolloutPhase::Rolling;
        status.message = Some(reason.to_owned());
    }
    Rollout { status, action: cancel_restart(input.prior, input.pods) }
}

/// Returns the action that lets the node selected for a restart lead again, if its pod has not been
/// deleted yet.
fn cancel_restart(prior: &RolloutStatus, pods: &[Pod]) -> Option<PodAction> {
    let current = pods.iter().find(|pod| prior.current.as_ref() == Some(&pod.name));
    let transferring = current.filter(|_| prior.step == Some(RolloutStep::HandingOver));
    transferring.map(|pod| PodAction::CancelRestart(pod.into()))
}

/// Plans a rollout that restarts no pod because Kubernetes would not recreate it.
pub(super) fn block(input: &Input<'_>, refusal: &str) -> Rollout {
    let mut rollout = hold(input, refusal);
    if rollout.is_under_way() {
        rollout.status.phase = RolloutPhase::Blocked;
    }
    rollout
}

/// Returns whether a container of the pod is not running, for a reason that waiting rarely fixes.
fn fails_to_start(pod: &Pod) -> bool {
    let mut problems = pod.waiting_reason.iter().chain(&pod.sidecar_problem);
    problems.any(|problem| !PATIENT_REASONS.iter().any(|reason| problem.ends_with(reason)))
}

impl Input<'_> {
    fn is_outdated(&self, pod: &Pod) -> bool {
        pod.ordinal < self.replicas && pod.revision.as_deref() != Some(self.revision)
    }

    fn outdated(&self) -> impl Iterator<Item = &Pod> {
        self.pods.iter().rev().filter(|pod| self.is_outdated(pod) && !pod.terminating)
    }

    fn unready_seconds(&self, pod: &Pod) -> i64 {
        let since = pod.unready_since.filter(|_| !pod.ready);
        since.map_or(0, |since| self.now.as_second() - since.as_second())
    }

    /// Returns an outdated pod that serves no clients, so that restarting it cannot make anything
    /// worse.
    fn broken(&self) -> Option<&Pod> {
        self.outdated().filter(|pod| !pod.ready).find(|pod| {
            if pod.node_problem().is_some() || self.is_forming_with_mixed_versions {
                return true;
            }

            let Some(report) = self.report else {
                return pod.sidecar_problem.is_some() && self.pods.iter().all(|pod| !pod.ready);
            };

            let is_alive = report.is_alive(&pod.name);
            if pod.sidecar_problem.is_some() {
                // The pod's node may still be needed for a majority.
                return !is_alive || (can_spare_a_node(report) && !self.is_any_pod_restarting());
            }

            // Leave a healthy transfer alone. A restart would discard a snapshot that may have
            // taken half an hour to receive.
            if report
                .transfers_to(&pod.name)
                .any(|transfer| !transfer.is_stalled && !transfer.is_slow)
            {
                return false;
            }

            let others_are_healthy = report.leaderless == 0
                && self.pods.iter().all(|other| other.ready || other.name == pod.name)
                && report.members.iter().all(|member| member.alive || member.name == pod.name);
            self.unready_seconds(pod) >= BROKEN_SECONDS_MIN && (!is_alive || others_are_healthy)
        })
    }

    fn is_any_pod_restarting(&self) -> bool {
        let is_steady = |pod: &&Pod| !pod.terminating && (pod.ready || self.is_outdated(pod));
        self.pods.iter().filter(is_steady).count() < self.replicas as usize
    }

    /// Returns a pod with the desired revision that is failing to become ready during a rollout.
    fn find_stuck_pod(&self) -> Option<&Pod> {
        let is_rolling = self.prior.phase != RolloutPhase::Idle || self.outdated().next().is_some();
        self.pods
            .iter()
            .filter(|pod| is_rolling && !pod.ready && !pod.terminating && !self.is_outdated(pod))
            .filter(|pod| pod.ordinal < self.replicas && !self.is_catching_up(pod))
            .find(|pod| {
                let seconds = self.unready_seconds(pod);
                let cannot_run = fails_to_start(pod) && seconds >= STUCK_SECONDS_MAX;
                self.was_stuck(pod) || cannot_run || seconds >= STARTING_SECONDS_MAX
            })
    }

    /// Returns whether this pod blocked the rollout in the last pass.
    fn was_stuck(&self, pod: &Pod) -> bool {
        self.prior.phase == RolloutPhase::Blocked && self.prior.current.as_ref() == Some(&pod.name)
    }

    /// Returns whether an unready pod's node is running and only needs time to receive its data.
    fn is_catching_up(&self, pod: &Pod) -> bool {
        let Some(report) = self.report.filter(|_| pod.problem().is_none()) else { return false };
        let transfers: Vec<_> = report.transfers_to(&pod.name).collect();
        let is_late = self.unready_seconds(pod) >= CATCHING_UP_SECONDS_MAX;
        // A crash-looping node is up for brief moments, which must not unblock the rollout.
        let has_time = !is_late && self.prior.phase != RolloutPhase::Blocked;
        report.is_alive(&pod.name)
            && transfers.iter().all(|transfer| !transfer.is_stalled)
            && (has_time || transfers.iter().any(|transfer| transfer.bytes_done > 0))
    }

    fn describe_problem(&self, pod: &Pod) -> String {
        let name = &pod.name;
        match pod.problem() {
            Some(reason) => format!("{name} is not becoming ready: {reason}"),
            None => format!("{name} is not becoming ready"),
        }
    }

    fn blocked(&self, pod: &Pod) -> Rollout {
        // Kubernetes reports no reason between two restart attempts, so keep the message with the
        // last reason.
        let prior_message =
            self.prior.message.clone().filter(|_| self.was_stuck(pod) && pod.problem().is_none());
        let remedy = "the other nodes will not be restarted. Change the spec again, or revert it";
        let message =
            prior_message.unwrap_or_else(|| format!("{}; {remedy}", self.describe_problem(pod)));
        let mut status = self.status(&pod.name, RolloutStep::Restarting, message);
        status.phase = RolloutPhase::Blocked;
        Rollout { status, action: None }
    }

    /// Continues the restart of the named pod.
    fn continue_restart(&self, name: &str) -> Rollout {
        let Some(pod) = self.pods.iter().find(|pod| pod.name == name) else {
            // The pod may have been removed by a scale-down.
            let ordinal = name.rsplit('-').next().and_then(|ordinal| ordinal.parse::<u32>().ok());
            return match ordinal {
                Some(ordinal) if ordinal < self.replicas => {
                    self.waiting(name, format!("waiting for a new pod {name}"))
                }
                _ => self.next(None),
            };
        };

        if pod.ordinal >= self.replicas {
            return self.next(None);
        }
        if pod.terminating {
            return self.waiting(name, format!("waiting for {name} to restart"));
        }
        if !pod.ready {
            return self.waiting(name, format!("waiting for {name} to be ready again"));
        }

        let was_transferring = self.prior.step == Some(RolloutStep::HandingOver);
        match (self.is_outdated(pod), was_transferring, self.unmet_gate()) {
            (true, true, None) => {
                let message = format!(
                    "{name} is transferring its leaderships and will be \
                    restarted"
                );
                let status = self.status(&pod.name, RolloutStep::HandingOver, message);
                Rollout { status, action: Some(PodAction::Restart(pod.into())) }
            }
            // The spec was reverted before the restart, or a gate has stopped holding.
            (_, true, _) => Rollout {
                action: Some(PodAction::CancelRestart(pod.into())),
                ..self.next(Some(name))
            },
            (false, false, Some(unmet_gate)) => self.waiting(name, unmet_gate),
            (_, false, _) => self.next(None),
        }
    }

    /// Selects the next pod if all gates hold. This pass only records the selection, and the next
    /// pass restarts the pod. `cancelled` names a pod whose restart was just cancelled, which is
    /// not selected.
    fn next(&self, cancelled: Option<&str>) -> Rollout {
        let Some(pod) = self.outdated().next() else {
            return Rollout { status: self.idle_status(), action: None };
        };
        let idle = RolloutStatus { phase: RolloutPhase::Rolling, ..self.idle_status() };
        let status = match self.unmet_gate() {
            None if cancelled != Some(pod.name.as_str()) => {
                let message = format!("{} will be restarted next", pod.name);
                self.status(&pod.name, RolloutStep::HandingOver, message)
            }
            unmet_gate => RolloutStatus { message: unmet_gate, ..idle },
        };
        Rollout { status, action: None }
    }

    fn waiting(&self, name: &str, message: String) -> Rollout {
        Rollout { status: self.status(name, RolloutStep::Restarting, message), action: None }
    }

    fn status(&self, pod: &str, step: RolloutStep, message: String) -> RolloutStatus {
        RolloutStatus {
            phase: RolloutPhase::Rolling,
            current: Some(pod.to_owned()),
            step: Some(step),
            message: Some(message),
            ..self.idle_status()
        }
    }

    fn idle_status(&self) -> RolloutStatus {
        let updated = self.pods.iter().filter(|pod| {
            pod.ordinal < self.replicas && !pod.terminating && !self.is_outdated(pod)
        });
        let updated = saturating_i32(updated.count());
        let total = saturating_i32(self.replicas);
        RolloutStatus { phase: RolloutPhase::Idle, updated, total, ..RolloutStatus::default() }
    }

    /// Returns the name of the first gate that does not hold, together with the reason.
    fn unmet_gate(&self) -> Option<String> {
        let unmet = |gate: &str, reason: &str| Some(format!("{gate}: {reason}"));
        if self.scale_under_way {
            return unmet(
                gate::NO_SCALE_UNDER_WAY,
                "waiting for the change of nodes or replicas to \
                finish",
            );
        }

        if self.awaits_feature_level {
            let reason = "the new image needs a higher feature level (see status.upgrade.message)";
            return unmet(gate::LAST_UPGRADE_FINAL, reason);
        }

        let pods = self.pods.iter().filter(|pod| pod.ordinal < self.replicas);
        let unready: Vec<_> =
            pods.clone().filter(|pod| !pod.ready).map(|pod| pod.name.as_str()).collect();
        if !unready.is_empty() {
            return unmet(gate::ALL_PODS_READY, &format!("{} not ready", join_names(&unready)));
        }
        let count = pods.count();
        if count != self.replicas as usize {
            let message = format!("{count} of {} pods exist", self.replicas);
            return unmet(gate::ALL_PODS_READY, &message);
        }

        let Some(report) = self.report else {
            return unmet(gate::NODES_ANSWER, "no node is responding to the operator");
        };

        let not_serving = report
            .members
            .iter()
            .filter(|member| !member.alive || member.state() != State::Serving);
        let not_serving: Vec<_> = not_serving.map(|member| member.name.as_str()).collect();
        if !not_serving.is_empty() {
            let message =
                format!("{} not alive, or being drained or replaced", join_names(&not_serving));
            return unmet(gate::ALL_MEMBERS_SERVE, &message);
        }
        if report.members.len() < count {
            let message = format!("{} of {count} nodes are members", report.members.len());
            return unmet(gate::ALL_MEMBERS_SERVE, &message);
        }

        let Report { leaderless, under_replicated, partitions, meta_led, .. } = *report;
        if !meta_led {
            return unmet(gate::ALL_PARTITIONS_LED, "the meta group has no leader");
        }
        if leaderless > 0 {
            let message = format!("{leaderless} of {partitions} partitions have no leader");
            return unmet(gate::ALL_PARTITIONS_LED, &message);
        }
        if under_replicated > 0 {
            let message = format!(
                "{under_replicated} of {partitions} partitions are missing a \
                replica"
            );
            return unmet(gate::FULL_STRENGTH, &message);
        }

        if report.rebalance.moving > 0 {
            return unmet(gate::NOTHING_MOVES, "replicas are being moved");
        }
        if report.raft_groups.handovers_running > 0 {
            return unmet(gate::NOTHING_MOVES, "Raft groups are being split or merged");
        }
        None
    }
}
