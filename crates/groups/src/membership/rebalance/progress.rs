//! Tracks the progress of running moves and snapshots, and detects which of them are stalled.
//!
//! A group's leader reports each transfer and how long it has gone without progress. However, no
//! leader can report that a group has no leader, that leaders change faster than a snapshot can be
//! sent, or that a split keeps being called off. Every node therefore watches for these cases
//! itself, so any node can answer an administrator's query.

use std::collections::BTreeMap;

use flin_meta::Plan;
use flin_proto::admin::Transfer;
use flin_proto::peer::TransferReport;
use flin_storage::ids::{GroupId, HandoverId, NodeId, Term};

use super::moment::{Moment, added_node};
use super::stall::Stall;

/// How long work may go without progress before it counts as stalled.
const STALL_MS: u64 = 30_000;
/// The time within which a new handover is expected to follow one that was called off. If none
/// follows, the balancer has stopped trying.
const RETRY_MS_MAX: u64 = 3 * super::HANDOVER_BACKOFF_MS;
/// How long earlier attempts are remembered after a transfer disappears from the reports. A new
/// leader may not know immediately that a follower needs a snapshot.
const FORGET_MS: u64 = 10_000;
/// The number of consecutive restarts by new leaders that counts as a stall, unless the transfer
/// gets further than before. A single restart is normal.
const RESTARTS_MIN: u32 = 2;

/// The progress of all moves and snapshots at one point in time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    /// The replicas that leaders are bringing up to date, ordered by group.
    pub transfers: Vec<Transfer>,
    /// The work that has made no progress for 30 seconds.
    pub stalls: Vec<Stall>,
    /// The bytes of live data that remain to be moved, excluding what running moves have already
    /// copied.
    pub bytes_left: u64,
    /// The estimated time remaining. `None` if nothing is being moved, a move is stalled, or the
    /// rate is not known yet.
    pub seconds_left: Option<u64>,
}

/// The monotonic time at which each piece of work last made progress.
#[derive(Debug, Default)]
pub(super) struct StallDetector {
    sampled_ms: u64,
    /// For each job, the time when it started or when its leader last reported a transfer that
    /// explains the wait.
    jobs: BTreeMap<u64, u64>,
    /// For each open handover, the equivalent of the time in `jobs`.
    handovers: BTreeMap<HandoverId, u64>,
    transfers: BTreeMap<(GroupId, NodeId), WatchedTransfer>,
    /// The numbers of completed and called-off handovers as of the last sample.
    ended: Option<(u64, u64)>,
    call_offs: Option<CallOffs>,
}

/// A transfer, tracked across leader changes.
#[derive(Clone, Copy, Debug, Default)]
struct WatchedTransfer {
    term: Term,
    /// When the transfer last appeared in a report.
    reported_ms: u64,
    /// The furthest point that any attempt has reached. `advanced_ms` is when that point was
    /// reached.
    bytes_done_max: u64,
    advanced_ms: u64,
    /// The number of leader changes since `advanced_ms`. `restarted_ms` is the time of the latest
    /// change.
    restarts: u32,
    restarted_ms: u64,
    /// When the receiving node was last seen to be down.
    down_ms: Option<u64>,
}

/// A series of handovers that were called off with no successful handover in between.
#[derive(Clone, Copy, Debug)]
struct CallOffs {
    first_ms: u64,
    last_ms: u64,
}

impl StallDetector {
    /// Records which work has made progress. Called about once a second.
    pub(super) fn sample(&mut self, now: Moment<'_>) {
        // A long gap means that this node was suspended and missed any progress in the meantime.
        if now.now_ms.saturating_sub(self.sampled_ms) >= STALL_MS {
            *self = StallDetector::default();
        }
        self.sampled_ms = now.now_ms;

        let since = |is_explained: bool, known: Option<&u64>| {
            known.copied().filter(|_| !is_explained).unwrap_or(now.now_ms)
        };

        let jobs = now.state.jobs.iter().map(|(group, job)| {
            (job.id, since(now.may_be_copying(*group), self.jobs.get(&job.id)))
        });
        self.jobs = jobs.collect();

        let handovers = now.state.handovers.iter().map(|(id, open)| {
            let is_copying = now.may_be_copying(open.source) || now.may_be_copying(open.target);
            (*id, since(is_copying, self.handovers.get(id)))
        });
        self.handovers = handovers.collect();

        self.sample_transfers(now);
        self.sample_call_offs(now);
    }

    fn sample_transfers(&mut self, now: Moment<'_>) {
        self.transfers.retain(|_, watched| watched.reported_ms + FORGET_MS >= now.now_ms);
        for group in now.state.groups() {
            let Some(reported) = now.cluster_view.transfers(group) else { continue };
            for report in &reported.reports {
                let key = (group, NodeId(report.node));
                let term = reported.term;
                let new = WatchedTransfer { term, advanced_ms: now.now_ms, ..Default::default() };
                let watched = self.transfers.entry(key).or_insert(new);
                watched.update(term, report.bytes_done, now.now_ms);
                if !now.is_alive(key.1) {
                    watched.down_ms = Some(now.now_ms);
                }
            }
        }
    }

    fn sample_call_offs(&mut self, now: Moment<'_>) {
        let regrouped = now.state.regrouped;
        let taken = regrouped.splits + regrouped.merges;
        let called_off = regrouped.called_off;
        let Some(before) = self.ended.replace((taken, called_off)) else { return };

        let is_given_up = |call_offs: CallOffs| {
            now.state.handovers.is_empty() && call_offs.last_ms + RETRY_MS_MAX < now.now_ms
        };
        if taken > before.0 || self.call_offs.is_some_and(is_given_up) {
            self.call_offs = None;
        } else if called_off > before.1 {
            let first_ms = self.call_offs.map_or(now.now_ms, |call_offs| call_offs.first_ms);
            self.call_offs = Some(CallOffs { first_ms, last_ms: now.now_ms });
        }
    }

    /// Returns the progress of `plan`, without the estimate of the time remaining.
    pub(super) fn progress(&self, now: Moment<'_>, plan: &Plan) -> Progress {
        let bytes_left = plan.bytes_left.saturating_sub(now.copied(&plan.undo).bytes);
        let mut progress = Progress { bytes_left, ..Progress::default() };

        for group in now.state.groups().filter(|group| now.leader(*group).is_some()) {
            let Some(reported) = now.cluster_view.transfers(group) else { continue };
            for report in &reported.reports {
                let Some(transfer) = self.transfer(now, group, reported.leader, report) else {
                    continue;
                };
                progress.stalls.extend(transfer.is_stalled.then(|| Stall::copying(now, &transfer)));
                progress.transfers.push(transfer);
            }
        }

        let is_old = |since_ms: &u64| self.sampled_ms - since_ms >= STALL_MS;
        for (group, job) in &now.state.jobs {
            if self.jobs.get(&job.id).is_some_and(is_old) {
                progress.stalls.push(Stall::moving(now, *group));
            }
        }
        for (id, open) in &now.state.handovers {
            if self.handovers.get(id).is_some_and(is_old) {
                progress.stalls.push(Stall::handing_over(now, open));
            }
        }
        if self.call_offs.is_some_and(|series| series.last_ms - series.first_ms >= STALL_MS) {
            progress.stalls.push(Stall::called_off());
        }
        progress
    }

    /// Describes a reported transfer. Returns `None` for a follower that is merely down, because
    /// that counts as a missing node and no transfer has started.
    fn transfer(
        &self,
        now: Moment<'_>,
        group: GroupId,
        leader: NodeId,
        report: &TransferReport,
    ) -> Option<Transfer> {
        let node = NodeId(report.node);
        let job = now.state.jobs.get(&group).filter(|job| added_node(job) == Some(node));
        if job.is_none() && !now.is_alive(node) {
            return None;
        }

        let watched = self.transfers.get(&(group, node)).copied().unwrap_or_default();
        let mut stalled_ms = u64::from(report.stalled_seconds) * 1_000;
        let mut problem = report.problem.clone();
        if let Some(restarting_ms) = watched.restarting_ms(self.sampled_ms) {
            stalled_ms = stalled_ms.max(restarting_ms);
            if problem.is_empty() {
                problem =
                    "the group's leader keeps changing, and each new leader starts over".into();
            }
        }

        // Unless a move is adding the node, count only the time since the node came back up as
        // stalled.
        if let Some(down_ms) = watched.down_ms.filter(|_| job.is_none()) {
            stalled_ms = stalled_ms.min(now.now_ms.saturating_sub(down_ms));
        }

        let bytes_total = now.cluster_view.leadership(group).bytes;
        Some(Transfer {
            raft_group: group.0.into(),
            from: leader.0,
            to: node.0,
            is_move: job.is_some(),
            replaces: job.and_then(|job| job.remove).map_or(0, |removed| removed.node.0),
            bytes_done: report.bytes_done.min(bytes_total),
            bytes_total,
            bytes_per_second: report.bytes_per_second,
            stalled_seconds: u32::try_from(stalled_ms / 1_000).unwrap_or(u32::MAX),
            is_stalled: stalled_ms >= STALL_MS,
            is_slow: report.is_slow && stalled_ms < STALL_MS,
            problem,
        })
    }
}

impl WatchedTransfer {
    fn update(&mut self, term: Term, bytes_done: u64, now_ms: u64) {
        self.reported_ms = now_ms;
        if term != self.term {
            self.term = term;
            self.restarts += 1;
            self.restarted_ms = now_ms;
        }
        if bytes_done > self.bytes_done_max {
            self.bytes_done_max = bytes_done;
            self.advanced_ms = now_ms;
            self.restarts = 0;
        }
    }

    /// Returns how long leader changes have kept the transfer from getting further. Returns `None`
    /// if they have not, or if the current leader has been stable for long enough.
    fn restarting_ms(&self, now_ms: u64) -> Option<u64> {
        let is_restarting = self.restarts >= RESTARTS_MIN && now_ms - self.restarted_ms < STALL_MS;
        is_restarting.then(|| now_ms - self.advanced_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flin_meta::{ClusterState, Handover, MoveJob, Placement};
    use flin_proto::peer::{JobReport, LeaderReport, LedGroup};
    use flin_storage::ids::ReplicaId;
    use prometheus_client::registry::Registry;

    use super::*;
    use crate::membership::rebalance::decide::tests::cluster;
    use crate::membership::rebalance::{RebalanceMetrics, describe_stalls};
    use crate::routing::cluster_view::ClusterView;

    const GROUP: GroupId = GroupId(3);
    const MIB: u64 = 1 << 20;

    /// A five-node cluster as seen by node 1. Node 2 leads all groups, and each group holds 1,000
    /// MiB.
    struct Fixture {
        state: ClusterState,
        cluster_view: Arc<ClusterView>,
        metrics: RebalanceMetrics,
        now_ms: u64,
        down: Vec<u64>,
        disk_free_bytes: u64,
        /// The report about [`GROUP`], or `None` if the group has no leader.
        led: Option<LedGroup>,
    }

    fn led(group: GroupId) -> LedGroup {
        LedGroup { group: group.0.into(), term: 1, bytes: 1_000 * MIB, ..Default::default() }
    }

    impl Fixture {
        fn idle() -> Fixture {
            let mut state = cluster(5);
            let cluster_view = ClusterView::new(NodeId(1));
            let placed = |id| Placement { replica: ReplicaId(id), node: NodeId(id) };
            *state.replicas_mut(GROUP).unwrap() = [1, 2, 3].map(placed).into();
            cluster_view.set_cluster(Arc::new(state.clone()));
            Fixture {
                state,
                cluster_view,
                metrics: RebalanceMetrics::register(&mut Registry::default()),
                now_ms: 0,
                down: Vec::new(),
                disk_free_bytes: 9_000 * MIB,
                led: Some(led(GROUP)),
            }
        }

        /// Creates a scene in which a replica moves from node 3 to node 4.
        fn moving() -> Fixture {
            let mut scene = Fixture::idle();
            let add = Some(Placement { replica: ReplicaId(99), node: NodeId(4) });
            let remove = scene.state.replicas_of(GROUP).last().copied();
            scene.state.jobs.insert(GROUP, MoveJob { id: 5, add, remove, undo: false });
            scene
        }

        fn transfer(&mut self, node: u64, done_mib: u64, stalled_seconds: u32, problem: &str) {
            let bytes_done = done_mib * MIB;
            let problem = problem.to_owned();
            self.led.as_mut().unwrap().transfers = vec![TransferReport {
                node,
                bytes_done,
                stalled_seconds,
                problem,
                ..Default::default()
            }];
        }

        fn after(&mut self, seconds: u64) -> Progress {
            for _ in 0..seconds {
                self.now_ms += 1_000;
                (1..=5).filter(|node| !self.down.contains(node)).for_each(|node| self.report(node));
                self.metrics.sample(&self.cluster_view, &self.state, self.now_ms);
            }
            let plan = Plan { replicas_left: 1, bytes_left: 1_000 * MIB, ..Plan::default() };
            self.metrics.progress(&self.cluster_view, &self.state, &plan, self.now_ms)
        }

        fn stalled_after(&mut self, seconds: u64) -> String {
            describe_stalls(&self.after(seconds).stalls)
        }

        fn report(&self, node_id: u64) {
            let others = self.state.groups().filter(|group| *group != GROUP).map(led);
            let report = LeaderReport {
                node_id,
                groups: others.chain(self.led.clone()).filter(|_| node_id == 2).collect(),
                disk_total_bytes: 10_000 * MIB,
                disk_free_bytes: self.disk_free_bytes,
                ..Default::default()
            };
            self.cluster_view.apply_report(&report, self.now_ms);
        }
    }

    #[test]
    fn remaining_bytes_and_time_decrease_during_the_first_transfer() {
        let mut scene = Fixture::moving();
        scene.transfer(4, 0, 0, "");
        assert_eq!(scene.after(1).seconds_left, None);
        for second in 1..100 {
            scene.transfer(4, 10 * second, 0, "");
            let progress = scene.after(1);
            assert_eq!(progress.bytes_left, (1_000 - 10 * second) * MIB);
            assert_eq!((progress.seconds_left, progress.stalls), (Some(100 - second), vec![]));
        }
        let Transfer { from, to, replaces, is_move, .. } = scene.after(0).transfers[0];
        assert_eq!((from, to, replaces, is_move), (2, 4, 3, true));

        let job = Some(JobReport { job: 5, finished: true, undone: false });
        scene.led = Some(LedGroup { job, ..led(GROUP) });
        assert_eq!(scene.after(1).bytes_left, 0, "the meta group has yet to record the end");
    }

    #[test]
    fn transfer_is_stalled_after_30_seconds_with_its_error_and_a_remedy() {
        let mut scene = Fixture::moving();
        scene.transfer(4, 0, 29, "it broke");
        assert_eq!(scene.stalled_after(1), "");
        scene.transfer(4, 0, 30, "it broke");
        assert_eq!(
            scene.stalled_after(1),
            "the transfer of Raft group 3 from n2 to n4 is making no progress: it broke (read the \
             logs of both nodes)"
        );
        scene.disk_free_bytes = 1_500 * MIB;
        assert!(scene.stalled_after(1).contains("(give n4 a larger volume, "));
        scene.down = vec![4];
        assert!(scene.stalled_after(4).ends_with("it broke (bring n4 back)"));
        assert_eq!(scene.after(0).seconds_left, None);
    }

    #[test]
    fn stall_timer_of_a_follower_snapshot_runs_only_while_the_follower_is_up() {
        let mut scene = Fixture { down: vec![3], ..Fixture::idle() };
        scene.transfer(3, 0, 500, "it does not respond");
        assert_eq!((scene.after(60).transfers, scene.after(0).stalls), (vec![], vec![]));
        scene.down.clear();
        assert_eq!(scene.stalled_after(29), "");
        assert!(scene.stalled_after(1).contains("from n2 to n3"));
        assert_eq!(scene.after(0).bytes_left, 1_000 * MIB, "this does not count as a move");
    }

    #[test]
    fn move_without_a_leader_is_stalled() {
        let mut scene = Fixture::moving();
        scene.transfer(4, 10, 0, "");
        scene.after(1);
        scene.led = None;
        scene.down = vec![3];
        assert_eq!(scene.stalled_after(30), "");
        assert_eq!(
            scene.stalled_after(4),
            "the move of Raft group 3 is making no progress: Raft group 3 has no leader (bring n3 \
             back)"
        );
        assert_eq!(scene.after(0).transfers, []);
    }

    #[test]
    fn move_without_a_transfer_is_stalled() {
        assert!(
            Fixture::moving().stalled_after(31).contains("its membership change is not completing")
        );
    }

    #[test]
    fn transfer_restarted_by_each_new_leader_is_stalled_until_a_leader_lasts() {
        let mut scene = Fixture::moving();
        scene.transfer(4, 500, 0, "");
        scene.after(1);
        let mut elect = |seconds| {
            scene.led.as_mut().unwrap().term += 1;
            scene.transfer(4, 100, 0, "");
            scene.stalled_after(seconds)
        };
        assert_eq!(elect(100), "", "one change of leader");
        assert!(elect(10).contains("leader keeps changing"));
        assert_eq!(elect(31), "");
    }

    #[test]
    fn handover_that_stays_open_is_stalled() {
        let mut scene = Fixture::idle();
        let partitions = scene.state.partitions_of(GROUP).iter().copied().collect();
        let open = Handover { source: GROUP, target: GroupId(4), partitions };
        scene.state.handovers.insert(HandoverId(1), open);
        assert_eq!(scene.stalled_after(30), "");
        assert!(
            scene.stalled_after(1).starts_with("the merge of Raft group 3 is making no progress")
        );
    }

    #[test]
    fn repeatedly_cancelled_handovers_are_stalled_until_one_completes_or_they_stop() {
        let called_off = |times| {
            let mut scene = Fixture::idle();
            for _ in 0..times {
                scene.after(6);
                scene.state.regrouped.called_off += 1;
            }
            scene
        };
        assert_eq!(called_off(5).stalled_after(1), "");
        assert!(called_off(6).stalled_after(1).contains("cancelled"));
        assert_eq!(called_off(6).stalled_after(20), "");
        let mut split = called_off(7);
        split.state.regrouped.splits += 1;
        assert_eq!(split.stalled_after(1), "");
    }
}
