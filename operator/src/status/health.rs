//! Derives a cluster's phase and conditions from its plan, its pods and its nodes' report.

use flin_crds::{BootstrapPhase, Phase, RolloutPhase, RolloutStep, ScalePhase, reason};

use super::ServiceHistory;
use super::conditions::ConditionStatus::{False, True, Unknown};
use super::conditions::{ConditionState, ConditionStates};
use super::defects;
use super::rebalancing::{self, with_transfer_problem};
use crate::nodes::Report;
use crate::observe::{Observed, Pod};
use crate::plan::{DesiredState, Mode};
use crate::rejection::Rejection;
use crate::units::join_names;

/// The health of a cluster.
pub(super) struct Health<'a> {
    state: &'a DesiredState,
    report: Option<&'a Report>,
    history: ServiceHistory,
    replicas: usize,
    ready: usize,
    /// The nodes that should be healthy but are not ready or not alive.
    missing: Vec<&'a str>,
    /// The node that the operator is restarting. It counts as restarting until its replicas have
    /// caught up.
    restarting: Option<&'a str>,
    /// The nodes that cannot use their data directory, with their messages.
    disk_errors: Vec<(&'a str, &'a str)>,
    /// The nodes whose version cannot read their data, with their messages.
    too_old: Vec<(&'a str, &'a str)>,
    /// The nodes that cannot start because their volumes are full.
    full: Vec<&'a str>,
}

impl<'a> Health<'a> {
    pub(super) fn assess(
        history: ServiceHistory,
        state: &'a DesiredState,
        observed: &'a Observed,
    ) -> Self {
        let report = observed.report.as_ref();
        let scale = &state.scale;
        let rollout = &state.rollout.status;
        let restarting = rollout.current.as_deref().filter(|_| {
            rollout.phase == RolloutPhase::Rolling && rollout.step == Some(RolloutStep::Restarting)
        });

        let is_healthy = |name: &str| {
            let is_dead = report.is_some_and(|report| {
                report.members.iter().any(|member| member.name == name && !member.alive)
            });
            observed.is_ready(name) && !is_dead
        };
        let missing = scale
            .expected_nodes
            .iter()
            .filter(|name| state.maintenance.node.as_ref() != Some(name))
            .map(String::as_str)
            .filter(|name| restarting != Some(*name) && !is_healthy(name));

        let disk_error = |pod: &'a Pod| Some((pod.name.as_str(), pod.disk_error.as_deref()?));
        let (too_old, others): (Vec<_>, Vec<_>) =
            observed.pods.iter().partition(|pod| pod.is_too_old());
        let (full, others): (Vec<&Pod>, Vec<&Pod>) =
            others.into_iter().partition(|pod: &&Pod| pod.has_full_disk());

        Self {
            state,
            report,
            history,
            replicas: scale.replicas as usize,
            ready: observed.ready(),
            missing: missing.collect(),
            restarting: restarting.filter(|name| {
                let has_all_replicas = report.is_some_and(|report| report.under_replicated == 0);
                !(is_healthy(name) && has_all_replicas)
            }),
            disk_errors: others.into_iter().filter_map(disk_error).collect(),
            too_old: too_old.into_iter().filter_map(disk_error).collect(),
            full: full.into_iter().map(|pod| pod.name.as_str()).collect(),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        let is_degraded = self.degraded().status == True;
        let rollout = &self.state.rollout;

        if self.state.mode == Mode::Hibernated {
            Phase::Hibernated
        } else if self.all_data_is_lost() {
            Phase::DataLost
        } else if !self.state.has_passwords() && self.is_forming() {
            Phase::Pending
        } else if self.is_forming() {
            Phase::Forming
        } else if self.available().status != True {
            Phase::Unavailable
        } else if self.is_starting() {
            Phase::Forming
        } else if self.state.scale.is_under_way() {
            Phase::Scaling
        } else if rollout.is_under_way() && (rollout.status.current.is_some() || !is_degraded) {
            Phase::RollingOut
        } else if is_degraded {
            Phase::Degraded
        } else {
            Phase::Running
        }
    }

    pub(super) fn conditions(&self) -> ConditionStates {
        ConditionStates {
            available: self.available(),
            progressing: self.progressing(),
            degraded: self.degraded(),
            rebalancing: self.rebalancing(),
        }
    }

    /// Returns whether the cluster has not served clients yet, because it is not recorded as
    /// formed, the nodes have not been told that it is, or they are not ready.
    fn is_forming(&self) -> bool {
        let serves = self.ready > 0 && self.report.is_some_and(|report| report.leaderless == 0);
        self.state.bootstrap.phase == BootstrapPhase::Forming
            || self.state.published_phase == BootstrapPhase::Forming
            || !(self.history.was_served || serves)
    }

    /// Returns whether the cluster serves clients while some nodes are still starting for the first
    /// time.
    fn is_starting(&self) -> bool {
        self.history.is_first_start && !self.is_forming() && !self.missing.is_empty()
    }

    fn all_data_is_lost(&self) -> bool {
        self.state.bootstrap.phase == BootstrapPhase::Formed
            && self.disk_errors.len() == self.replicas
    }

    fn available(&self) -> ConditionState {
        if self.all_data_is_lost() {
            return False.because(reason::DATA_LOST, self.data_lost_message());
        }
        if let Some(problem) = &self.state.passwords_problem
            && self.is_forming()
        {
            return False.because(problem.reason, &problem.message);
        }
        if self.is_forming() {
            return False.because(reason::FORMING, self.forming_message());
        }

        let Some(report) = self.report else {
            return if self.ready == 0 {
                False.because(reason::NO_NODE_READY, "no node is ready")
            } else {
                let message = "nodes are ready, but none of them answered the operator";
                Unknown.because(reason::NODES_UNREACHABLE, message)
            };
        };

        let total = self.state.bootstrap.partitions;
        if report.leaderless > 0 {
            return False.because(reason::PARTITIONS_LEADERLESS, self.leaderless_message(report));
        }
        if self.ready == 0 {
            let message = "every partition has a leader, but no node is ready to serve clients";
            return False.because(reason::NO_NODE_READY, message);
        }
        let message = format!("all {total} partitions have a leader");
        True.because(reason::ALL_PARTITIONS_LED, message)
    }

    fn progressing(&self) -> ConditionState {
        let rejections: Vec<_> = self.state.rejections.iter().map(Rejection::message).collect();
        if let Some((reason, mut message)) = self.change_in_progress() {
            for rejection in rejections {
                message = format!("{message}. Besides, {rejection}");
            }
            return True.because(reason, message);
        }

        if let Some(first) = self.state.rejections.first() {
            return False.because(first.reason(), rejections.join(". "));
        }
        if let Some(problem) = &self.state.passwords_problem {
            return False.because(problem.reason, &problem.message);
        }
        if self.all_data_is_lost() {
            return False.because(reason::DATA_LOST, self.data_lost_message());
        }

        if self.is_forming() {
            return True.because(reason::FORMING, self.forming_message());
        }
        if self.is_starting() {
            return True.because(reason::NODES_STARTING, self.missing_nodes_message());
        }

        let rollout = &self.state.rollout.status;
        if rollout.phase == RolloutPhase::Blocked {
            let message = rollout.message.clone().unwrap_or_default();
            let message = with_transfer_problem(message, self.report);
            return False.because(reason::ROLLOUT_BLOCKED, message);
        }
        if let Some(message) = self.state.scale.waiting_reason() {
            return True.because(reason::SCALE_WAITING, message);
        }

        False.because(reason::SETTLED, "the cluster matches the spec")
    }

    /// Returns the reason and message for the change that is in progress, if any.
    fn change_in_progress(&self) -> Option<(&'static str, String)> {
        if self.is_forming() || self.all_data_is_lost() {
            return None;
        }

        let scale = &self.state.scale.status;
        let rollout = &self.state.rollout.status;
        let reason = match scale.phase {
            ScalePhase::Joining => reason::JOINING,
            ScalePhase::Rebalancing => reason::REBALANCING,
            ScalePhase::Draining => reason::DRAINING,
            ScalePhase::Removing => reason::REMOVING,
            ScalePhase::Shrinking => reason::SHRINKING,
            ScalePhase::Idle if rollout.phase == RolloutPhase::Rolling => {
                let progress =
                    format!("{} of {} nodes are up to date", rollout.updated, rollout.total);
                let current = rollout.message.as_deref().unwrap_or_default();
                let mut message =
                    with_transfer_problem(format!("{progress}; {current}"), self.report);
                if let Some(waiting) = self.state.scale.waiting_reason() {
                    message = format!("{message}. {waiting}");
                }
                return Some((reason::ROLLING_OUT, message));
            }
            ScalePhase::Idle => return self.moves(),
        };

        let from = scale.from.unwrap_or_default();
        let to = scale.to.unwrap_or_default();
        let message = scale.message.as_deref().unwrap_or_default();
        Some(match from == to {
            true => (reason, message.to_owned()),
            false => (reason, format!("from {from} to {to} nodes: {message}")),
        })
    }

    /// Describes moves that happen without scaling, because a node is being replaced, a user is
    /// draining a node or the number of Raft groups is changing.
    fn moves(&self) -> Option<(&'static str, String)> {
        let mut message = rebalancing::remaining_work(self.report?)?;
        let rollout = &self.state.rollout.status;
        let blocked = rollout.message.as_deref().filter(|_| rollout.phase == RolloutPhase::Blocked);
        for other in [blocked, self.state.scale.waiting_reason()].into_iter().flatten() {
            message = format!("{message}. {other}");
        }
        Some((reason::REBALANCING, message))
    }

    fn rebalancing(&self) -> ConditionState {
        let Some(report) = self.report else { return unreachable_nodes() };
        if self.is_forming() {
            return False.because(reason::FORMING, "the cluster is being formed");
        }
        rebalancing::assess(report, self.state.scale.shared_zones.as_ref())
    }

    fn degraded(&self) -> ConditionState {
        // Only the first problem that applies is reported, so the checks are in order of priority.
        if self.all_data_is_lost() {
            return True.because(reason::DATA_LOST, self.data_lost_message());
        }
        if let Some((name, message)) = self.disk_errors.first() {
            let message = format!("{name} cannot use its volume: {message}");
            return True.because(reason::MEMBER_DATA_LOST, message);
        }
        if !self.full.is_empty() {
            let message = format!(
                "{} cannot start on a full volume. No data is lost: raise spec.storage.size, and \
                 keep the volumes",
                join_names(&self.full)
            );
            return True.because(reason::DISKS_FULL, message);
        }
        if let Some((name, message)) = self.too_old.first() {
            let message = format!("{name} cannot start: {message}");
            return True.because(reason::VERSION_TOO_OLD, message);
        }

        if let Some(problem) = &self.state.passwords_problem {
            return True.because(problem.reason, &problem.message);
        }
        if self.is_forming() {
            return False.because(reason::FORMING, "the cluster is being formed");
        }
        if self.is_starting() {
            return False.because(reason::NODES_STARTING, self.missing_nodes_message());
        }
        if !self.missing.is_empty() {
            let message = with_transfer_problem(self.missing_nodes_message(), self.report);
            return True.because(reason::NODES_MISSING, message);
        }

        let Some(report) = self.report else { return unreachable_nodes() };
        let total = self.state.bootstrap.partitions;
        if report.leaderless > 0 {
            return True.because(reason::PARTITIONS_LEADERLESS, self.leaderless_message(report));
        }
        if !report.meta_led {
            let message = "the meta group has no leader: clients are served, but no replica can \
                move and no node can join";
            return True.because(reason::META_LEADERLESS, message);
        }

        let nearly_full =
            report.members.iter().filter(|member| member.alive && member.disk_is_short);
        let nearly_full: Vec<_> = nearly_full.map(|member| member.name.as_str()).collect();
        if !nearly_full.is_empty() {
            let message = format!(
                "the disks of {} are nearly full: reads and deletes are served, but writes that \
                 need space are rejected",
                join_names(&nearly_full)
            );
            return True.because(reason::DISKS_NEARLY_FULL, message);
        }
        if let Some(defect) = defects::data_defect_condition(report) {
            return defect;
        }

        if let Some(name) = &self.state.maintenance.node {
            return True.because(reason::NODE_IN_MAINTENANCE, format!("{name} is in maintenance"));
        }
        if let Some(name) = self.restarting {
            return True.because(reason::NODE_RESTARTING, format!("{name} is being restarted"));
        }

        if report.under_replicated > 0 {
            let message =
                format!("{} of {total} partitions are missing a replica", report.under_replicated);
            let reason = match self.state.scale.is_under_way() {
                // No node is missing. The change is adding replicas.
                true => reason::REBALANCING,
                false => reason::PARTITIONS_UNDER_REPLICATED,
            };
            return True.because(reason, with_transfer_problem(message, self.report));
        }

        defects::other(report)
            .unwrap_or_else(|| False.because(reason::ALL_NODES_HEALTHY, self.healthy_message()))
    }

    /// Returns the message for a cluster with no missing nodes. Joining nodes are listed
    /// separately.
    fn healthy_message(&self) -> String {
        let scale = &self.state.scale;
        let healthy = scale.expected_nodes.len();
        match scale.status.joining.as_slice() {
            [] if healthy == self.replicas => {
                format!("all {healthy} nodes are healthy and hold every replica")
            }
            [] => format!("the {healthy} remaining nodes are healthy"),
            joining_nodes => format!(
                "{healthy} nodes are healthy and hold every replica; starting for the first time: \
                 {}",
                join_names(joining_nodes)
            ),
        }
    }

    fn leaderless_message(&self, report: &Report) -> String {
        let total = self.state.bootstrap.partitions;
        let message = format!("{} of {total} partitions have no leader", report.leaderless);
        if self.missing.is_empty() {
            return message;
        }
        format!(
            "{message} while {} missing: bring the nodes back with their disks; if those are lost \
             for good, `flin cluster recover` continues with the remaining data",
            match self.missing.as_slice() {
                [one] => format!("{one} is"),
                several => format!("{} are", join_names(several)),
            }
        )
    }

    fn forming_message(&self) -> String {
        let Some(report) = self.report else {
            return format!("waiting for the {} nodes to start", self.replicas);
        };
        let alive = report.members.iter().filter(|member| member.alive).count();
        let total = self.state.bootstrap.partitions;
        let led = u32::try_from(total).unwrap_or_default().saturating_sub(report.leaderless);
        format!(
            "{alive} of {} nodes are participating, {led} of {total} partitions have a leader",
            self.replicas
        )
    }

    fn data_lost_message(&self) -> String {
        let message = self.disk_errors.first().map_or("", |(_, message)| *message);
        format!(
            "no node has this cluster's data any more ({message}): restore the volumes or a \
             backup, or delete the FlinCluster and its volumes to start without the data"
        )
    }

    fn missing_nodes_message(&self) -> String {
        let missing = join_names(&self.missing);
        format!("{missing} not ready: {} of {} nodes are ready", self.ready, self.replicas)
    }
}

fn unreachable_nodes() -> ConditionState {
    Unknown.because(reason::NODES_UNREACHABLE, "no node answered the operator")
}
