//! Plans changes to the number of nodes and the replication factor.
//!
//! ```text
//! up    the StatefulSet grows -> Joining -> Rebalancing -> Idle
//! down  Draining -> Removing -> Shrinking (-> Rebalancing) -> Idle
//! ```
//!
//! Each pass plans from scratch, based on the spec and the observed state, and drains the nodes
//! whose ordinals are beyond `spec.replicas`. Changing or reverting the spec in the middle of a
//! change therefore needs no special handling. A change starts only if no other change is in
//! progress and, unless it adds nodes, none of the remaining nodes is missing. Once started, a
//! change continues. The StatefulSet always has a pod for every member.
//!
//! Sources: the checks before a drain, and removing nodes only after the drain, are taken from
//! tidb-operator (`tikv_scaler.go`). The recorded phases are taken from Strimzi
//! (`KafkaAutoRebalancingReconciler`).

mod joining_nodes;
mod preconditions;

use std::collections::BTreeSet;

use flin_crds::{ScalePhase, ScaleStatus, names};
use flin_proto::admin::Member;
use flin_proto::admin::member::State;

use super::zones::{self, SharedZones};
use crate::nodes::{AdminCommand, Report};
use crate::observe::Pod;
use crate::rejection::Rejection;
use crate::units::{self, join_names, saturating_i32, saturating_i64};
use joining_nodes::JoiningNodes;
use preconditions::UnmetPrecondition;

/// The input for planning a scale change.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    /// The cluster's name, which is the prefix of its pod names.
    pub cluster: &'a str,
    /// The desired number of nodes, from `spec.replicas`.
    pub spec_replicas: u32,
    /// The desired number of replicas of each partition, from `spec.replicationFactor`.
    pub replication_factor: u32,
    /// The number of nodes after the last pass.
    pub recorded_replicas: u32,
    /// The number of pods that the StatefulSet asks for, or `None` if it does not exist.
    pub statefulset_replicas: Option<u32>,
    /// The StatefulSet's pods.
    pub pods: &'a [Pod],
    /// The nodes' report, or `None` if no node responded or the cluster is not formed.
    pub report: Option<&'a Report>,
    /// Why a change must wait for a rollout.
    pub rollout: Option<&'a str>,
    /// The status after the last pass.
    pub prior: &'a ScaleStatus,
}

/// The plan for the number of nodes and replicas in this pass.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scale {
    /// The number of nodes for the StatefulSet.
    pub replicas: u32,
    /// The commands to send to the nodes, in order.
    pub commands: Vec<AdminCommand>,
    /// The status to record.
    pub status: ScaleStatus,
    /// The nodes that should be healthy, which excludes nodes that are starting for the first time
    /// or leaving.
    pub expected_nodes: Vec<String>,
    /// Why the change is rejected.
    pub rejection: Option<Rejection>,
    /// Details of the zone overlap, if replicas of a partition would share a zone on the remaining
    /// nodes.
    pub shared_zones: Option<SharedZones>,
}

impl Scale {
    /// Returns whether a change is in progress.
    pub fn is_under_way(&self) -> bool {
        self.status.phase != ScalePhase::Idle
    }

    /// Returns why a requested change has not started yet.
    pub fn waiting_reason(&self) -> Option<&str> {
        self.status.message.as_deref().filter(|_| !self.is_under_way() && self.rejection.is_none())
    }
}

/// Plans the number of nodes and replicas.
pub fn plan(input: &Input<'_>) -> Scale {
    match input.report {
        Some(report) => Planner { input, report }.plan(),
        None => without_report(input),
    }
}

/// Plans no change, for the given reason. A change that is in progress resumes later.
pub(super) fn hold(input: &Input<'_>, reason: &str) -> Scale {
    let mut scale = without_report(input);
    scale.status.message = scale.status.message.map(|_| reason.to_owned());
    scale
}

/// Plans a pass without a report. The members are unknown, so the number of nodes stays the same,
/// except that a StatefulSet that was deleted or scaled manually is restored.
fn without_report(input: &Input<'_>) -> Scale {
    let Input { spec_replicas, recorded_replicas, prior, .. } = *input;
    let statefulset_replicas = input.statefulset_replicas.unwrap_or(recorded_replicas);

    // During a scale-down the StatefulSet may already be smaller than the recorded number.
    let replicas = if is_scaling_down(prior) {
        statefulset_replicas.max(spec_replicas)
    } else {
        statefulset_replicas.max(recorded_replicas)
    };

    let message = if is_under_way(prior) {
        Some("waiting for a node to respond to the operator".to_owned())
    } else if replicas != spec_replicas {
        Some(format!(
            "spec.replicas is {spec_replicas} and there are {replicas} nodes: waiting for a node \
             to respond to the operator"
        ))
    } else {
        None
    };

    let status = ScaleStatus { message, ..prior.clone() };
    let is_expected = |name: &String| !prior.joining.contains(name);
    let expected_nodes =
        pod_names(input.cluster, replicas.min(spec_replicas)).filter(is_expected).collect();
    Scale { replicas, status, expected_nodes, ..Scale::default() }
}

/// Returns the names of the first `count` pods.
fn pod_names(cluster: &str, count: u32) -> impl Iterator<Item = String> {
    (0..count).map(move |ordinal| names::pod(cluster, ordinal))
}

fn is_under_way(prior: &ScaleStatus) -> bool {
    prior.phase != ScalePhase::Idle
}

fn is_scaling_down(prior: &ScaleStatus) -> bool {
    is_under_way(prior) && prior.to < prior.from
}

struct Planner<'a> {
    input: &'a Input<'a>,
    report: &'a Report,
}

impl<'a> Planner<'a> {
    fn plan(&self) -> Scale {
        let Input { spec_replicas, prior, .. } = *self.input;
        let current = self.current();
        let mut commands = Vec::new();
        let mut obstacle = None;
        // Records the first unmet precondition, which is the one that gets reported.
        let mut check_and_record_obstacle = |check: Result<(), UnmetPrecondition>| {
            let is_met = check.is_ok();
            obstacle = obstacle.take().or(check.err());
            is_met
        };

        let factor = self.input.replication_factor;
        let changes_factor = self.report.replication_factor != factor
            && check_and_record_obstacle(self.check_can_change_replication_factor());
        // Send the command only after the status records the change, because afterwards the report
        // does not show that the change is in progress.
        if changes_factor && is_under_way(prior) {
            commands.push(AdminCommand::SetReplicationFactor(factor));
        }

        let grows = spec_replicas > current && check_and_record_obstacle(self.check_can_begin());
        let replicas = match grows {
            true => spec_replicas,
            false => current.min(spec_replicas).max(self.min_replicas(current)),
        };

        let may_leave = self.leaving_members().next().is_some()
            && (self.to_drain().is_subset(&self.draining_node_ids())
                || check_and_record_obstacle(self.check_can_drain()));
        commands.extend(self.drain_command(may_leave));
        let may_remove = may_leave && prior.phase == ScalePhase::Removing && commands.is_empty();
        if may_remove && self.leaving_members().all(|member| member.holds == 0) {
            let leaving = self.leaving_members().map(|member| member.node_id);
            commands.extend(leaving.map(AdminCommand::RemoveMember));
        }

        let has_started = is_under_way(prior) || changes_factor || grows || may_leave;
        let joining_nodes =
            JoiningNodes::find(self.input, self.report, replicas.min(spec_replicas));
        let phase = self.phase(has_started, may_leave, replicas, &joining_nodes);
        let expected_nodes: Vec<_> = pod_names(self.input.cluster, replicas.min(spec_replicas))
            .filter(|name| !joining_nodes.contains(name))
            .collect();

        let before = match phase {
            // The operator may have exited before it recorded the scale-up, so derive the original
            // node count from the nodes that are not joining.
            ScalePhase::Joining => u32::try_from(expected_nodes.len()).unwrap_or(u32::MAX),
            _ => current,
        };
        let joining = joining_nodes.names().to_vec();
        let mut status = ScaleStatus { phase, joining, ..ScaleStatus::default() };
        self.add_progress(&mut status, before, &joining_nodes);

        let shared_zones = self.shared_zones();
        let mut scale =
            Scale { replicas, commands, status, expected_nodes, rejection: None, shared_zones };
        match obstacle {
            Some(UnmetPrecondition::Wait(reason)) => match &mut scale.status.message {
                Some(message) => *message = format!("{message}; {reason}"),
                None => scale.status.message = Some(reason),
            },
            Some(UnmetPrecondition::Reject(rejection)) => scale.rejection = Some(rejection),
            None => {}
        }
        scale
    }

    /// Returns the current number of nodes. This is the recorded number, or the StatefulSet's size
    /// if a scale-up was not recorded. A manual scale-down of the StatefulSet is ignored.
    fn current(&self) -> u32 {
        self.input.statefulset_replicas.unwrap_or_default().max(self.input.recorded_replicas)
    }

    /// Returns the smallest number of nodes that gives every member a pod. A member beyond
    /// `current` whose pod is gone does not get a new pod. It is drained and removed without one.
    fn min_replicas(&self, current: u32) -> u32 {
        let highest = self.report.members.iter().filter_map(|member| self.ordinal(member)).max();
        let with_pods = self.input.pods.iter().map(|pod| pod.ordinal + 1).fold(current, u32::max);
        highest.map_or(0, |highest| highest + 1).min(with_pods)
    }

    fn ordinal(&self, member: &Member) -> Option<u32> {
        names::pod_ordinal(self.input.cluster, &member.name)
    }

    /// Returns the members beyond `spec.replicas`, which are to be drained and removed.
    fn leaving_members(&self) -> impl Iterator<Item = &'a Member> {
        self.report.members.iter().filter(|member| {
            self.ordinal(member).is_some_and(|ordinal| ordinal >= self.input.spec_replicas)
        })
    }

    /// Returns the members that stay in the cluster.
    fn remaining_members(&self) -> impl Iterator<Item = &'a Member> {
        self.report.members.iter().filter(|member| {
            member.state() != State::Replaced
                && self.ordinal(member).is_none_or(|ordinal| ordinal < self.input.spec_replicas)
        })
    }

    fn draining_node_ids(&self) -> BTreeSet<u64> {
        let draining =
            self.report.members.iter().filter(|member| member.state() == State::Draining);
        draining.map(|member| member.node_id).collect()
    }

    fn to_drain(&self) -> BTreeSet<u64> {
        self.leaving_members()
            .filter(|member| matches!(member.state(), State::Serving | State::Draining))
            .map(|member| member.node_id)
            .collect()
    }

    /// Returns the remaining nodes that a user is draining, which the operator leaves alone. The
    /// operator recognizes its own drains from the status, which it writes before starting them.
    fn drained_by_user(&self) -> BTreeSet<u64> {
        let target = self.input.prior.to.filter(|_| is_under_way(self.input.prior));
        let drained_from = target.map_or(u32::MAX, |to| u32::try_from(to).unwrap_or_default());
        self.remaining_members()
            .filter(|member| member.state() == State::Draining)
            .filter(|member| self.ordinal(member).is_none_or(|ordinal| ordinal < drained_from))
            .map(|member| member.node_id)
            .collect()
    }

    /// Returns the command that changes which nodes are drained, if a change is needed. Additional
    /// nodes are drained only if `may_leave` is set and the status records the scale-down. A drain
    /// that has become unnecessary is cancelled immediately.
    fn drain_command(&self, may_leave: bool) -> Option<AdminCommand> {
        let current = self.draining_node_ids();
        let mut desired = self.drained_by_user();
        let recorded = self.input.prior.to.and_then(|to| u32::try_from(to).ok());
        if may_leave && recorded.is_some_and(|to| to <= self.input.spec_replicas) {
            desired.extend(self.to_drain());
        } else {
            desired.extend(self.to_drain().intersection(&current));
        }

        if desired == current {
            return None;
        }

        // Send only the differences, because the full list would cancel a drain that a user has
        // started since the report.
        Some(AdminCommand::UpdateDraining { drain: &desired - &current, undo: &current - &desired })
    }

    fn phase(
        &self,
        has_started: bool,
        may_leave: bool,
        replicas: u32,
        joining_nodes: &JoiningNodes,
    ) -> ScalePhase {
        let was_joining = self.input.prior.phase == ScalePhase::Joining;
        let must_drain = !self.to_drain().is_subset(&self.draining_node_ids());
        let progress = &self.report.rebalance;

        if may_leave && (must_drain || self.leaving_members().any(|member| member.holds > 0)) {
            ScalePhase::Draining
        } else if may_leave {
            ScalePhase::Removing
        } else if has_started && self.input.pods.iter().any(|pod| pod.ordinal >= replicas) {
            ScalePhase::Shrinking
        } else if joining_nodes.has_non_members()
            || (was_joining
                && self
                    .remaining_members()
                    .any(|member| !member.alive && joining_nodes.contains(&member.name)))
        {
            ScalePhase::Joining
        } else if has_started
            && (!progress.balanced
                || progress.replicas_left > 0
                || !joining_nodes.is_empty()
                || self.report.replication_factor != self.input.replication_factor)
        {
            ScalePhase::Rebalancing
        } else {
            ScalePhase::Idle
        }
    }

    fn shared_zones(&self) -> Option<SharedZones> {
        // In an uneven layout some nodes may hold no replicas, so their zones do not matter.
        let all_hold = self.report.raft_groups.uneven.is_none();
        let holders: Vec<_> =
            self.remaining_members().filter(|member| all_hold || member.replicas > 0).collect();
        zones::shared(&holders, self.input.replication_factor)
    }

    /// Adds the progress to the status. `before` is the number of nodes before the change, which is
    /// used if the change starts in this pass.
    fn add_progress(&self, status: &mut ScaleStatus, before: u32, joining_nodes: &JoiningNodes) {
        let Input { spec_replicas, prior, pods, .. } = *self.input;
        let progress = &self.report.rebalance;
        if status.phase == ScalePhase::Idle {
            return;
        }

        status.from = prior.from.filter(|_| is_under_way(prior)).or(Some(saturating_i32(before)));
        status.to = Some(saturating_i32(spec_replicas));
        let (replicas_left, bytes_left) = match status.phase {
            // Count what the leaving nodes hold, which is known before the balancer has planned any
            // moves.
            ScalePhase::Draining => (
                self.leaving_members().map(|member| u64::from(member.holds)).sum(),
                self.leaving_members().map(|member| self.bytes_to_copy(member)).sum(),
            ),
            _ => (u64::from(progress.replicas_left), progress.bytes_left),
        };
        status.replicas_left = Some(saturating_i64(replicas_left));
        status.bytes_left = Some(saturating_i64(bytes_left));

        let amount = units::replicas(replicas_left, bytes_left);
        let leaving: Vec<_> = self.leaving_members().map(|member| member.name.as_str()).collect();
        let message = match status.phase {
            ScalePhase::Idle => return,
            ScalePhase::Joining => joining_nodes.waiting(pods),
            ScalePhase::Rebalancing if replicas_left > 0 => format!("{amount} left to move"),
            ScalePhase::Rebalancing if progress.balanced && !joining_nodes.is_empty() => {
                joining_nodes.waiting(pods)
            }
            ScalePhase::Rebalancing => "balancing replicas and leaders".to_owned(),
            ScalePhase::Draining => format!("draining {}, {amount} left", join_names(&leaving)),
            ScalePhase::Removing => format!("removing {} from the cluster", join_names(&leaving)),
            ScalePhase::Shrinking => "waiting for the removed nodes' pods to be deleted".to_owned(),
        };
        let moves = matches!(status.phase, ScalePhase::Rebalancing | ScalePhase::Draining);
        status.message =
            if moves { self.report.describe_work(Some(message)) } else { Some(message) };
    }

    /// Returns how many of a leaving node's bytes have not reached another node yet.
    fn bytes_to_copy(&self, member: &Member) -> u64 {
        let transfers = self.report.rebalance.transfers.iter();
        let copied = transfers
            .filter(|transfer| transfer.replaces == member.node_id)
            .map(|transfer| transfer.bytes_done);
        member.data_bytes.saturating_sub(copied.sum())
    }
}
