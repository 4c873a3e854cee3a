//! Tests for the rollout planner.

use flin_crds::{RolloutPhase, RolloutStatus, RolloutStep};
use flin_operator::nodes::Report;
use flin_operator::observe::Pod;
use flin_operator::plan::rollout::{Input, PodAction, Rollout, obstacle, plan};
use flin_proto::admin::member::State;
use flin_proto::admin::{Member, Rebalance, Transfer};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

const NOW: Timestamp = Timestamp::UNIX_EPOCH;

struct Case {
    pods: Vec<Pod>,
    report: Option<Report>,
    scale_under_way: bool,
    prior: RolloutStatus,
}

fn pod(ordinal: u32, revision: &str) -> Pod {
    Pod {
        name: format!("demo-{ordinal}"),
        ordinal,
        uid: format!("uid-{ordinal}"),
        revision: Some(revision.to_owned()),
        ready: true,
        ..Pod::default()
    }
}

/// Returns a case with three healthy nodes that run these revisions. The desired revision is `new`.
fn running(revisions: [&str; 3]) -> Case {
    let member =
        |ordinal: u32| Member { name: format!("demo-{ordinal}"), alive: true, ..Member::default() };
    Case {
        pods: (0..3).zip(revisions).map(|(ordinal, revision)| pod(ordinal, revision)).collect(),
        report: Some(Report {
            meta_led: true,
            partitions: 64,
            members: (0..3).map(member).collect(),
            ..Report::default()
        }),
        scale_under_way: false,
        prior: RolloutStatus::default(),
    }
}

impl Case {
    fn restarting(mut self, ordinal: u32, step: RolloutStep) -> Self {
        self.prior = RolloutStatus {
            phase: RolloutPhase::Rolling,
            current: Some(format!("demo-{ordinal}")),
            step: Some(step),
            ..RolloutStatus::default()
        };
        self
    }

    fn with(mut self, change: impl FnOnce(&mut Report)) -> Self {
        change(self.report.as_mut().expect("the nodes answer"));
        self
    }

    fn unready(mut self, ordinal: usize, seconds: i64, waiting_reason: Option<&str>) -> Self {
        let pod = &mut self.pods[ordinal];
        pod.ready = false;
        pod.unready_since = NOW.checked_sub(SignedDuration::from_secs(seconds)).ok();
        pod.waiting_reason = waiting_reason.map(str::to_owned);
        self.with(|report| {
            report.members[ordinal].alive = false;
            report.under_replicated = 64;
        })
    }

    /// Makes node 2 alive but not ready, optionally while it receives this snapshot transfer.
    fn catching_up(self, seconds: i64, transfer: Option<Transfer>) -> Self {
        self.unready(2, seconds, None).with(|report| {
            report.members[2].alive = true;
            report.members[2].node_id = 3;
            report.rebalance.transfers.extend(transfer.map(|base| Transfer { to: 3, ..base }));
        })
    }

    fn input(&self) -> Input<'_> {
        Input {
            revision: "new",
            replicas: 3,
            pods: &self.pods,
            report: self.report.as_ref(),
            is_forming_with_mixed_versions: false,
            scale_under_way: self.scale_under_way,
            awaits_feature_level: false,
            prior: &self.prior,
            now: NOW,
        }
    }

    fn plan(&self) -> Rollout {
        plan(&self.input())
    }

    /// Checks the planned phase, the ordinal of the current pod and the planned action.
    #[track_caller]
    fn expect_plan(&self, phase: RolloutPhase, current: Option<u32>, action: &str) {
        let rollout = self.plan();
        let name = |kind: &str, pod: &str| format!("{kind} {pod}");
        let planned = match &rollout.action {
            Some(PodAction::Restart(target)) => name("restart", &target.pod),
            Some(PodAction::Delete(target)) => name("delete", &target.pod),
            Some(PodAction::CancelRestart(target)) => name("release", &target.pod),
            None => String::new(),
        };
        let status = &rollout.status;
        let current = current.map(|ordinal| format!("demo-{ordinal}"));
        assert_eq!(
            (status.phase, status.current.clone(), planned.as_str()),
            (phase, current, action),
            "{:?}",
            status.message
        );
    }

    #[track_caller]
    fn expect_message(&self, expected: &str) {
        let message = self.plan().status.message.unwrap_or_default();
        assert!(message.contains(expected), "{message:?} does not contain {expected:?}");
    }
}

use RolloutPhase::{Blocked, Idle, Rolling};
use RolloutStep::{HandingOver, Restarting};

#[test]
fn up_to_date_pods_are_not_restarted() {
    running(["new"; 3]).expect_plan(Idle, None, "");
    assert_eq!(obstacle(&running(["new"; 3]).input()), None);
    assert!(obstacle(&running(["new", "new", "old"]).input()).is_some());
}

#[test]
fn highest_ordinal_is_restarted_first_after_it_is_recorded() {
    running(["old"; 3]).expect_plan(Rolling, Some(2), "");
    running(["old"; 3]).restarting(2, HandingOver).expect_plan(Rolling, Some(2), "restart demo-2");
    running(["old", "new", "new"]).expect_plan(Rolling, Some(0), "");
}

#[test]
fn next_restart_waits_for_the_previous_one() {
    let restarted = || running(["old", "old", "new"]).restarting(2, Restarting);
    restarted().expect_plan(Rolling, Some(1), "");
    restarted().with(|report| report.under_replicated = 1).expect_plan(Rolling, Some(2), "");
    restarted().unready(2, 5, None).expect_plan(Rolling, Some(2), "");
    let mut gone = restarted();
    gone.pods.pop();
    gone.expect_plan(Rolling, Some(2), "");
    let mut terminating = restarted();
    terminating.pods[2].terminating = true;
    terminating.pods[2].ready = false;
    terminating.expect_plan(Rolling, Some(2), "");
}

#[test]
fn rollout_ends_once_the_last_node_is_healthy() {
    let last = || running(["new"; 3]).restarting(0, Restarting);
    last().with(|report| report.under_replicated = 1).expect_plan(Rolling, Some(0), "");
    last().expect_plan(Idle, None, "");
}

#[test]
fn every_gate_delays_the_next_restart_and_is_reported() {
    let gates: [(&str, Case); 8] = [
        ("NoScaleUnderWay", Case { scale_under_way: true, ..running(["old"; 3]) }),
        ("NodesAnswer", Case { report: None, ..running(["old"; 3]) }),
        ("AllMembersServe", running(["old"; 3]).with(|report| report.members[0].alive = false)),
        (
            "AllMembersServe",
            running(["old"; 3]).with(|report| report.members[0].set_state(State::Draining)),
        ),
        ("AllPartitionsLed", running(["old"; 3]).with(|report| report.meta_led = false)),
        ("AllPartitionsLed", running(["old"; 3]).with(|report| report.leaderless = 1)),
        ("FullStrength", running(["old"; 3]).with(|report| report.under_replicated = 1)),
        (
            "NothingMoves",
            running(["old"; 3])
                .with(|report| report.rebalance = Rebalance { moving: 1, ..Rebalance::default() }),
        ),
    ];
    for (gate, case) in gates {
        case.expect_plan(Rolling, None, "");
        case.expect_message(gate);
    }
    let unready = running(["new", "old", "old"]).unready(0, 5, None);
    unready.expect_plan(Rolling, None, "");
    unready.expect_message("AllPodsReady: demo-0 not ready");
}

#[test]
fn restart_is_cancelled_if_another_node_fails() {
    let case = running(["old"; 3]).restarting(2, HandingOver);
    case.with(|report| report.members[0].alive = false).expect_plan(
        Rolling,
        None,
        "release demo-2",
    );
}

#[test]
fn reverted_spec_cancels_the_restart() {
    running(["new"; 3]).restarting(2, HandingOver).expect_plan(Idle, None, "release demo-2");
}

#[test]
fn pod_that_does_not_become_ready_blocks_the_rollout_with_its_reason() {
    let stuck = |seconds, waiting_reason| {
        running(["old", "old", "new"]).restarting(2, Restarting).unready(2, seconds, waiting_reason)
    };
    stuck(5, Some("ImagePullBackOff")).expect_plan(Rolling, Some(2), "");
    stuck(60, Some("ImagePullBackOff")).expect_plan(Blocked, Some(2), "");
    stuck(60, Some("ImagePullBackOff"))
        .expect_message("demo-2 is not becoming ready: ImagePullBackOff");
    stuck(60, None).expect_plan(Rolling, Some(2), "");
    stuck(700, None).expect_plan(Blocked, Some(2), "");
}

#[test]
fn pod_that_waits_for_another_controller_has_ten_minutes() {
    for reason in ["Unschedulable", "CreateContainerConfigError"] {
        let waiting = |seconds| {
            let case = running(["old", "old", "new"]).restarting(2, Restarting);
            case.unready(2, seconds, Some(reason))
        };
        waiting(599).expect_plan(Rolling, Some(2), "");
        waiting(600).expect_plan(Blocked, Some(2), "");
    }
}

fn advancing() -> Transfer {
    Transfer { bytes_done: 1 << 30, ..Transfer::default() }
}

#[test]
fn restarted_node_that_catches_up_slowly_blocks_the_rollout_only_without_progress() {
    let restarted = || running(["old", "old", "new"]).restarting(2, Restarting);
    restarted().catching_up(7_200, Some(advancing())).expect_plan(Rolling, Some(2), "");
    restarted().catching_up(1_800, None).expect_plan(Rolling, Some(2), "");
    restarted().catching_up(3_600, None).expect_plan(Blocked, Some(2), "");
    let stalled = Transfer { is_stalled: true, ..advancing() };
    restarted().catching_up(700, Some(stalled)).expect_plan(Blocked, Some(2), "");

    let mut blocked = restarted();
    blocked.prior.phase = Blocked;
    let blocked = blocked.catching_up(800, None);
    blocked.expect_plan(Blocked, Some(2), "");
    blocked.catching_up(800, Some(advancing())).expect_plan(Rolling, Some(2), "");
}

#[test]
fn outdated_node_is_not_restarted_during_a_snapshot_that_is_making_progress() {
    let receiving = |transfer| running(["old"; 3]).catching_up(900, Some(transfer));
    receiving(advancing()).expect_plan(Rolling, None, "");
    // A slow or stalled transfer does not delay the restart, because the new spec may fix it.
    let slow = Transfer { is_slow: true, ..advancing() };
    for transfer in [slow, Transfer { is_stalled: true, ..advancing() }] {
        receiving(transfer).expect_plan(Rolling, Some(2), "delete demo-2");
    }
}

#[test]
fn reason_of_a_blocked_rollout_stays_between_attempts() {
    let mut case = running(["old", "old", "new"]).restarting(2, Restarting).unready(2, 60, None);
    case.prior.phase = Blocked;
    case.prior.message = Some("demo-2 is not becoming ready: CrashLoopBackOff".to_owned());
    case.expect_plan(Blocked, Some(2), "");
    assert_eq!(case.plan().status.message, case.prior.message);
}

#[test]
fn reverted_spec_immediately_restarts_only_the_broken_pod() {
    let broken = |waiting_reason, seconds| {
        let mut case = running(["new", "new", "broken"]).unready(2, seconds, waiting_reason);
        case.prior.phase = Blocked;
        case.prior.current = Some("demo-2".to_owned());
        case.prior.step = Some(Restarting);
        case
    };
    broken(Some("ImagePullBackOff"), 1).expect_plan(Rolling, Some(2), "delete demo-2");
    broken(Some("CrashLoopBackOff"), 1).expect_plan(Rolling, Some(2), "delete demo-2");
    broken(None, 61).expect_plan(Rolling, Some(2), "delete demo-2");
    // The pod may still be starting.
    broken(None, 10).expect_plan(Rolling, Some(2), "");
}

#[test]
fn unready_node_is_not_restarted_while_others_are_missing() {
    let case = running(["old"; 3]).unready(2, 100, None).with(|report| {
        report.members[2].alive = true;
        report.members[0].alive = false;
    });
    case.expect_plan(Rolling, None, "");
}

#[test]
fn starting_nodes_without_a_report_are_not_restarted() {
    let mut case = running(["old"; 3]);
    for ordinal in 0..3 {
        case = case.unready(ordinal, 400, None);
    }
    Case { report: None, ..case }.expect_plan(Rolling, None, "");
}

#[test]
fn pods_beyond_the_desired_number_are_ignored() {
    let mut case = running(["new"; 3]);
    case.pods.push(pod(3, "old"));
    case.expect_plan(Idle, None, "");
    running(["new"; 3]).restarting(3, Restarting).expect_plan(Idle, None, "");
}

#[test]
fn restart_targets_the_uid_of_the_pod() {
    let rollout = running(["old"; 3]).restarting(2, HandingOver).plan();
    let Some(PodAction::Restart(target)) = rollout.action else { panic!("it is restarted") };
    assert_eq!(target.uid, "uid-2");
}
