//! Tests for the scale planner, which changes the number of nodes and the replication factor.

use std::collections::BTreeSet;

use flin_crds::{ScalePhase, ScaleStatus};
use flin_operator::nodes::{AdminCommand, Report};
use flin_operator::observe::Pod;
use flin_operator::plan::scale::{Input, Scale, plan};
use flin_proto::admin::member::State;
use flin_proto::admin::{Member, Rebalance, Transfer};

use State::{Draining, Lost, Replaced, Serving};

/// The input to the planner.
struct Case {
    spec_replicas: u32,
    replication_factor: u32,
    recorded_replicas: u32,
    statefulset_replicas: Option<u32>,
    prior: ScaleStatus,
    rollout: Option<&'static str>,
    report: Option<Report>,
}

fn member(ordinal: u32, state: State, holds: u32) -> Member {
    Member {
        name: format!("demo-{ordinal}"),
        node_id: u64::from(ordinal) + 1,
        alive: !matches!(state, Lost | Replaced),
        state: state.into(),
        holds,
        ..Member::default()
    }
}

/// Returns a case with `count` nodes and no change in progress.
fn idle(count: u32) -> Case {
    Case {
        spec_replicas: count,
        replication_factor: 3,
        recorded_replicas: count,
        statefulset_replicas: Some(count),
        prior: ScaleStatus::default(),
        rollout: None,
        report: Some(Report {
            partitions: 64,
            replication_factor: 3,
            meta_led: true,
            members: (0..count).map(|ordinal| member(ordinal, Serving, 65)).collect(),
            rebalance: Rebalance { balanced: true, ..Rebalance::default() },
            ..Report::default()
        }),
    }
}

/// Returns a case with `count` nodes and this `spec.replicas`, in the given phase of scaling from
/// `from` to `to` nodes.
fn in_progress(count: u32, spec_replicas: u32, phase: ScalePhase, from: i32, to: i32) -> Case {
    let prior = ScaleStatus { phase, from: Some(from), to: Some(to), ..ScaleStatus::default() };
    Case { spec_replicas, prior, ..idle(count) }
}

impl Case {
    fn with(mut self, change: impl FnOnce(&mut Report)) -> Self {
        change(self.report.as_mut().expect("the nodes answer"));
        self
    }

    fn members(self, members: &[(u32, State, u32)]) -> Self {
        let members =
            members.iter().map(|(ordinal, state, holds)| member(*ordinal, *state, *holds));
        self.with(|report| report.members = members.collect())
    }

    fn plan(&self) -> Scale {
        let pods: Vec<_> = (0..self.statefulset_replicas.unwrap_or_default())
            .map(|ordinal| Pod {
                name: format!("demo-{ordinal}"),
                ordinal,
                ready: true,
                ..Pod::default()
            })
            .collect();
        plan(&Input {
            cluster: "demo",
            spec_replicas: self.spec_replicas,
            replication_factor: self.replication_factor,
            recorded_replicas: self.recorded_replicas,
            statefulset_replicas: self.statefulset_replicas,
            pods: &pods,
            report: self.report.as_ref(),
            rollout: self.rollout,
            prior: &self.prior,
        })
    }

    /// Checks the planned StatefulSet size, phase and commands.
    #[track_caller]
    fn expect_plan(&self, replicas: u32, phase: ScalePhase, commands: &[AdminCommand]) {
        let scale = self.plan();
        assert_eq!(
            (scale.replicas, scale.status.phase, scale.commands.as_slice()),
            (replicas, phase, commands),
            "{:?}",
            scale.status.message
        );
    }

    /// Checks that the plan changes nothing and that its message contains `expected`.
    #[track_caller]
    fn expect_waiting(&self, expected: &str) {
        let scale = self.plan();
        let message = scale.status.message.clone().unwrap_or_default();
        assert!(message.contains(expected), "{message:?} does not contain {expected:?}");
        assert_eq!(
            (scale.replicas, scale.status.phase, scale.commands),
            (self.recorded_replicas, ScalePhase::Idle, vec![])
        );
    }
}

fn drain(nodes: &[u64]) -> AdminCommand {
    AdminCommand::UpdateDraining { drain: nodes.iter().copied().collect(), undo: BTreeSet::new() }
}

fn undo(nodes: &[u64]) -> AdminCommand {
    AdminCommand::UpdateDraining { drain: BTreeSet::new(), undo: nodes.iter().copied().collect() }
}

#[test]
fn unchanged_scale_needs_no_commands() {
    idle(3).expect_plan(3, ScalePhase::Idle, &[]);
    assert_eq!(idle(3).plan().status.message, None);
}

#[test]
fn scale_up_joins_rebalances_and_ends() {
    use ScalePhase::{Idle, Joining, Rebalancing};
    Case { spec_replicas: 5, ..idle(3) }.expect_plan(5, Joining, &[]);
    let three_of_five =
        || Case { statefulset_replicas: Some(5), ..in_progress(3, 5, Joining, 3, 5) };
    three_of_five().expect_plan(5, Joining, &[]);

    let joined = |phase| in_progress(5, 5, phase, 3, 5);
    let mut starting = joined(Joining).with(|report| report.members[4].alive = false);
    starting.prior.joining = vec!["demo-4".to_owned()];
    starting.expect_plan(5, Joining, &[]);

    let unbalanced = |report: &mut Report| report.rebalance.balanced = false;
    joined(Joining).with(unbalanced).expect_plan(5, Rebalancing, &[]);
    joined(Rebalancing).with(|report| report.rebalance.replicas_left = 1).expect_plan(
        5,
        Rebalancing,
        &[],
    );
    joined(Rebalancing).expect_plan(5, Idle, &[]);
}

#[test]
fn scale_down_drains_removes_shrinks_and_ends() {
    use ScalePhase::{Draining as Drains, Idle, Rebalancing, Removing, Shrinking};
    Case { spec_replicas: 3, ..idle(5) }.expect_plan(5, Drains, &[]);
    in_progress(5, 3, Drains, 5, 3).expect_plan(5, Drains, &[drain(&[4, 5])]);
    let stay = [(0, Serving, 65), (1, Serving, 65), (2, Serving, 65)];
    let with = |phase, leaving: &[(u32, State, u32)]| {
        in_progress(5, 3, phase, 5, 3).members(&[&stay, leaving].concat())
    };

    with(Drains, &[(3, Draining, 0), (4, Draining, 1)]).expect_plan(5, Drains, &[]);
    with(Drains, &[(3, Draining, 0), (4, Draining, 0)]).expect_plan(5, Removing, &[]);
    let remove = [AdminCommand::RemoveMember(4), AdminCommand::RemoveMember(5)];
    with(Removing, &[(3, Draining, 0), (4, Draining, 0)]).expect_plan(5, Removing, &remove);
    with(Removing, &[(3, Draining, 0)]).expect_plan(4, Removing, &[AdminCommand::RemoveMember(4)]);
    with(Removing, &[]).expect_plan(3, Shrinking, &[]);

    Case { statefulset_replicas: Some(3), ..with(Shrinking, &[]) }.expect_plan(3, Idle, &[]);
    let unbalanced = |report: &mut Report| report.rebalance.balanced = false;
    Case { statefulset_replicas: Some(3), ..with(Shrinking, &[]) }.with(unbalanced).expect_plan(
        3,
        Rebalancing,
        &[],
    );
}

#[test]
fn drain_names_only_the_changed_nodes() {
    let commands = |spec_replicas, to| {
        let case = in_progress(6, spec_replicas, ScalePhase::Draining, 6, to).with(|report| {
            // A user is draining the first node, and the operator is draining the last node.
            report.members[0].set_state(Draining);
            report.members[5].set_state(Draining);
        });
        case.plan().commands
    };
    assert_eq!(commands(4, 4), [drain(&[5])]);
    assert_eq!(commands(6, 5), [undo(&[6])]);
}

#[test]
fn statefulset_is_never_smaller_than_the_membership() {
    for phase in [ScalePhase::Draining, ScalePhase::Removing, ScalePhase::Shrinking] {
        for state in [Serving, Draining, Lost, Replaced] {
            let case = in_progress(5, 3, phase, 5, 3).members(&[
                (0, Serving, 65),
                (1, Serving, 65),
                (2, Serving, 65),
                (4, state, 7),
            ]);
            assert_eq!(case.plan().replicas, 5, "{phase:?} {state:?}");
        }
    }
}

#[test]
fn member_without_a_pod_is_drained_and_removed() {
    use ScalePhase::{Draining as Drains, Removing};
    let with = |phase, state, holds| {
        let members = [(0, Serving, 65), (1, Serving, 65), (2, Serving, 65), (3, state, holds)];
        let case = in_progress(3, 3, phase, 4, 3).members(&members);
        case.with(|report| report.members[3].alive = false)
    };
    with(Drains, Serving, 2).expect_plan(3, Drains, &[drain(&[4])]);
    with(Removing, Draining, 0).expect_plan(3, Removing, &[AdminCommand::RemoveMember(4)]);
}

#[test]
fn reverted_change_is_applied_immediately() {
    use ScalePhase::{Draining as Drains, Idle, Joining, Rebalancing, Removing, Shrinking};
    let stay = [(0, Serving, 65), (1, Serving, 65), (2, Serving, 65)];
    let drained = [(3, Draining, 9), (4, Draining, 0)];
    let down = |spec_replicas, phase, leaving: &[(u32, State, u32)]| {
        in_progress(5, spec_replicas, phase, 5, 3).members(&[&stay, leaving].concat())
    };
    let unbalanced = |report: &mut Report| report.rebalance.balanced = false;

    for phase in [Drains, Removing] {
        down(5, phase, &drained).with(unbalanced).expect_plan(5, Rebalancing, &[undo(&[4, 5])]);
    }
    // The scale-down is partly reverted, so one of the two nodes stays.
    down(4, Drains, &drained).expect_plan(5, Removing, &[undo(&[4])]);
    // Nodes that were already removed join again.
    down(5, Shrinking, &[]).expect_plan(5, Joining, &[]);
    Case { statefulset_replicas: Some(3), ..down(5, Shrinking, &[]) }.expect_plan(5, Joining, &[]);
    // A reverted scale-up, before and after the new nodes have joined.
    in_progress(3, 3, Joining, 3, 5).expect_plan(3, Idle, &[]);
    Case {
        recorded_replicas: 5,
        statefulset_replicas: Some(5),
        ..in_progress(3, 3, Joining, 3, 5)
    }
    .expect_plan(3, Shrinking, &[]);
    in_progress(5, 3, Rebalancing, 3, 5).expect_plan(5, Drains, &[]);
    in_progress(5, 3, Drains, 3, 3).expect_plan(5, Drains, &[drain(&[4, 5])]);
}

#[test]
fn drain_is_cancelled_even_if_a_node_is_missing() {
    let members = [(0, Lost, 65), (1, Serving, 65), (2, Serving, 65), (3, Draining, 9)];
    in_progress(4, 4, ScalePhase::Draining, 4, 3)
        .members(&members)
        .with(|report| report.rebalance.balanced = false)
        .expect_plan(4, ScalePhase::Rebalancing, &[undo(&[4])]);
}

#[test]
fn more_nodes_are_drained_only_after_the_status_records_it() {
    use ScalePhase::Draining as Drains;
    let members =
        [(0, Serving, 65), (1, Serving, 65), (2, Serving, 65), (3, Serving, 65), (4, Draining, 9)];
    in_progress(5, 3, Drains, 5, 4).members(&members).expect_plan(5, Drains, &[]);
    in_progress(5, 3, Drains, 5, 3).members(&members).expect_plan(5, Drains, &[drain(&[4])]);
}

#[test]
fn scaling_waits_for_a_rollout_or_an_unhealthy_cluster() {
    let rolling = Some("1 of 3 nodes are left to restart");
    let up = || Case { spec_replicas: 5, ..idle(3) };
    Case { rollout: rolling, ..up() }.expect_waiting("waiting for the rollout: 1 of 3 nodes");
    // Scaling up does not wait for a missing node, because the new nodes may be needed to replace
    // it.
    up().with(|report| report.members[1].alive = false).expect_plan(5, ScalePhase::Joining, &[]);
    up().with(|report| report.meta_led = false).expect_waiting("the meta group");

    let down = || Case { spec_replicas: 3, ..idle(5) };
    Case { rollout: rolling, ..down() }.expect_waiting("waiting for the rollout");
    down().with(|report| report.members[1].alive = false).expect_waiting("waiting for demo-1");
    down().with(|report| report.leaderless = 2).expect_waiting("2 of 64 without a leader");
    down().with(|report| report.under_replicated = 7).expect_waiting("7 without all replicas");

    let asked = |replication_factor| Case { replication_factor, ..idle(5) };
    asked(5).with(|report| report.members[1].alive = false).expect_waiting("waiting for demo-1");
    Case { replication_factor: 5, spec_replicas: 5, ..idle(3) }.expect_plan(
        5,
        ScalePhase::Joining,
        &[],
    );
}

#[test]
fn leaving_node_may_be_missing() {
    Case { spec_replicas: 3, ..idle(4) }
        .with(|report| report.members[3].alive = false)
        .expect_plan(4, ScalePhase::Draining, &[]);
}

#[test]
fn scale_down_without_capacity_is_rejected_before_it_starts() {
    let case = Case { spec_replicas: 3, ..idle(4) }.with(|report| {
        for member in &mut report.members {
            member.data_bytes = 3 << 30;
            member.disk_total_bytes = 10 << 30;
            member.disk_free_bytes = 3 << 29;
        }
    });
    case.expect_plan(4, ScalePhase::Idle, &[]);
    let rejection = case.plan().rejection.expect("it is refused");
    assert_eq!(rejection.reason(), "InsufficientCapacity");
    let begun = in_progress(4, 3, ScalePhase::Draining, 4, 3).members(&[
        (0, Serving, 65),
        (1, Serving, 65),
        (2, Serving, 65),
        (3, Draining, 65),
    ]);
    begun.expect_plan(4, ScalePhase::Draining, &[]);
}

#[test]
fn nothing_changes_without_a_report() {
    let silent = |case: Case| Case { report: None, ..case };
    silent(Case { spec_replicas: 5, ..idle(3) }).expect_waiting("waiting for a node to respond");
    silent(Case { spec_replicas: 3, ..idle(5) }).expect_waiting("waiting for a node to respond");
    use ScalePhase::{Draining as Drains, Joining, Shrinking};
    silent(in_progress(5, 3, Drains, 5, 3)).expect_plan(5, Drains, &[]);
    silent(in_progress(5, 5, Joining, 3, 5)).expect_plan(5, Joining, &[]);
    // The operator scaled the StatefulSet down and exited before recording that in the status.
    let shrunk = Case { statefulset_replicas: Some(3), ..in_progress(5, 3, Shrinking, 5, 3) };
    silent(shrunk).expect_plan(3, Shrinking, &[]);
    // The StatefulSet was deleted or scaled manually.
    silent(Case { statefulset_replicas: None, ..idle(5) }).expect_plan(5, ScalePhase::Idle, &[]);
    silent(Case { statefulset_replicas: Some(1), ..idle(5) }).expect_plan(5, ScalePhase::Idle, &[]);
}

#[test]
fn unrecorded_scale_up_is_reported_from_its_initial_size() {
    let grown =
        Case { recorded_replicas: 3, spec_replicas: 5, statefulset_replicas: Some(5), ..idle(3) };
    grown.expect_plan(5, ScalePhase::Joining, &[]);
    let status = grown.plan().status;
    assert_eq!((status.from, status.to), (Some(3), Some(5)));
    assert_eq!(status.joining, ["demo-3", "demo-4"]);
}

#[test]
fn unrecorded_scale_up_is_kept() {
    // The StatefulSet was scaled up and two nodes joined, but the status was not updated.
    let grown = || Case { recorded_replicas: 3, spec_replicas: 5, ..idle(5) };
    grown().expect_plan(5, ScalePhase::Idle, &[]);
    grown().with(|report| report.members[0].alive = false).expect_plan(5, ScalePhase::Idle, &[]);
}

#[test]
fn stale_report_only_repeats_the_command() {
    // The reporting node has not yet learned that demo-3 is draining, or that it was removed.
    in_progress(4, 3, ScalePhase::Draining, 4, 3).expect_plan(
        4,
        ScalePhase::Draining,
        &[drain(&[4])],
    );
    let late = [(0, Serving, 65), (1, Serving, 65), (2, Serving, 65), (3, Draining, 0)];
    Case { statefulset_replicas: Some(3), ..in_progress(4, 3, ScalePhase::Shrinking, 4, 3) }
        .members(&late)
        .expect_plan(4, ScalePhase::Removing, &[]);
}

#[test]
fn replication_factor_changes_after_it_is_recorded_and_with_enough_nodes() {
    use ScalePhase::{Idle, Rebalancing};
    let fewer = |phase| Case { replication_factor: 1, ..in_progress(3, 3, phase, 3, 3) };
    fewer(Idle).expect_plan(3, Rebalancing, &[]);
    fewer(Rebalancing).expect_plan(3, Rebalancing, &[AdminCommand::SetReplicationFactor(1)]);
    let more = Case { replication_factor: 3, ..in_progress(3, 3, Rebalancing, 1, 3) }
        .with(|report| report.replication_factor = 1);
    more.expect_plan(3, Rebalancing, &[AdminCommand::SetReplicationFactor(3)]);
    let too_few = in_progress(3, 3, Rebalancing, 1, 3)
        .members(&[(0, Serving, 65)])
        .with(|report| report.replication_factor = 1);
    too_few.expect_plan(3, ScalePhase::Joining, &[]);
    let message = too_few.plan().status.message.expect("it waits");
    assert!(message.contains("waiting for 3 nodes to place them on, but there are 1"), "{message}");
}

#[test]
fn message_says_that_moves_are_paused() {
    let case = in_progress(5, 5, ScalePhase::Rebalancing, 3, 5).with(|report| {
        report.rebalance.balanced = false;
        report.rebalance.replicas_left = 9;
        report.rebalance.settings.get_or_insert_default().paused = true;
    });
    let message = case.plan().status.message.expect("it waits");
    assert_eq!(message, "9 replicas left to move; moves are paused by spec.rebalance.paused");
}

#[test]
fn drain_counts_transferred_bytes_and_names_a_slow_node() {
    let members = [(0, Serving, 9), (1, Serving, 9), (2, Serving, 9), (3, Draining, 9)];
    let case = in_progress(4, 3, ScalePhase::Draining, 4, 3).members(&members).with(|report| {
        report.members[3].data_bytes = 4 << 30;
        report.rebalance.transfers = vec![Transfer {
            to: 2,
            replaces: 4,
            bytes_done: 1 << 30,
            bytes_per_second: 1 << 20,
            is_slow: true,
            is_stalled: false,
            ..Transfer::default()
        }];
    });
    let status = case.plan().status;
    assert_eq!(status.bytes_left, Some(3 << 30));
    assert_eq!(
        status.message.expect("it drains"),
        "draining demo-3, 9 replicas (3.0 GiB) left; demo-1 is receiving only 1.0 MiB per second \
         (check its disk and network)"
    );
}

#[test]
fn shared_zones_of_remaining_nodes_reject_nothing() {
    let zoned = |spec_replicas| {
        Case { spec_replicas, ..idle(6) }.with(|report| {
            for (member, zone) in report.members.iter_mut().zip(["a", "a", "b", "b", "c", "c"]) {
                member.zone = zone.to_owned();
            }
        })
    };
    assert_eq!(zoned(6).plan().shared_zones, None);
    let shared = zoned(3).plan().shared_zones.expect("two of three share a zone");
    assert_eq!((shared.nodes, shared.zones, shared.fullest), (3, 2, 2));
    zoned(3).expect_plan(6, ScalePhase::Draining, &[]);
}
