//! The worker's periodic work, which runs on every Raft tick (10 times a second) or every few
//! ticks.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flin_data::handover::Outcome;
use flin_proto::peer::{
    DominantName, HandoverOutcome, LeaderReport, LedGroup, PartitionLoad, WorkReport,
};
use flin_storage::ids::{FeatureLevel, GroupId, PartitionId};
use tracing::warn;

use crate::error::Result;
use crate::executor::task::Task;
use crate::raft::group::{CatchUp, RaftGroup};
use crate::raft::pace::CommitTimes;
use crate::raft::traffic::{Traffic, widest_requests};
use crate::raft::worker::Worker;
use crate::read::lease;
use crate::routing::cluster_view::UPGRADING;
use crate::routing::requests::RequestError;
use crate::routing::roles::ClusterRole;

/// The number of ticks between reports to the peers, and between checks of the placement and the
/// preferred leaders.
const REPORT_TICKS: u64 = 10;
/// The number of ticks between sweeps for expired keys and due timers, and between the sweeps that
/// also measure sizes.
const SWEEP_TICKS: u64 = 5;
const UPKEEP_TICKS: u64 = 2 * SWEEP_TICKS;
/// The maximum number of ticks before the space of deleted partitions is reclaimed.
const RECLAIM_TICKS: u64 = 300;
/// How long a replica may take to apply a committed entry before it counts as behind. This is
/// longer than the time for which followers let entries accumulate.
const APPLY_LAG_THRESHOLD: Duration = Duration::from_millis(100);
/// How long a request may run before its executor counts as stuck. By then, the client has given
/// up.
const EXECUTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an executor may wait for its engine if no other node can take over. The waiting
/// requests are then refused, before their senders would report an unknown outcome.
const SOLE_REPLICA_TIMEOUT: Duration = Duration::from_secs(8);

impl Worker {
    /// Advances all groups by one Raft tick, and runs the periodic work that is due.
    pub(crate) fn tick(&mut self) -> Result<()> {
        self.tick += 1;
        self.tick_replicas();

        // All groups can share one context, because each replica tracks its own requests.
        let context = self.next_context();
        let ticks = APPLY_LAG_THRESHOLD.div_duration_f64(self.deps.timing.tick).ceil() as u64;
        let notes_commits = self.tick.is_multiple_of(ticks.max(1));
        for hosted in self.groups.values_mut() {
            hosted.applied_at_ticks = [hosted.applied_at_ticks[1], hosted.applied];
            if notes_commits {
                hosted.commit_index_samples =
                    [hosted.commit_index_samples[1], hosted.replica.commit_index()];
            }
            hosted.expire_reads(self.tick);
            hosted.request_catch_up(context, self.tick);
            hosted.campaign_if_new();

            // Retry a committed handover step that the executor may have had to defer.
            if hosted.applied < hosted.committed_step {
                let group = hosted.replica.group();
                self.shared.executors.try_push(group, Task::Resume { group });
            }
        }

        let commits = std::mem::take(&mut self.commit_times);
        self.catch_up_pace.tick(commits, &mut self.groups, self.deps.clock.monotonic_us());
        self.renew_leases();
        self.refresh_followers();

        for group in self.groups.keys() {
            self.publish_leader(*group);
        }
        let busy = self.groups.iter().filter(|(_, hosted)| hosted.has_work());
        self.dirty.extend(busy.map(|(group, _)| *group));
        self.publish_readiness();

        self.drive_handovers();
        self.drive_moves();
        self.drive_quorum_proofs();
        self.drive_transfers();
        self.pace_snapshots(commits);

        self.check_executors();
        self.check_defects();
        if self.stepping_down {
            self.transfer_all_leaders();
        }
        if self.is_below_served_level() {
            self.transfer_leaders_to_last_release();
        }

        if self.tick.is_multiple_of(REPORT_TICKS) || !self.unborn.is_empty() {
            self.sync_placement()?;
        }
        if self.tick.is_multiple_of(REPORT_TICKS) {
            let now_ms = self.deps.clock.monotonic_ms();
            self.traffic().for_each(|traffic| traffic.measure(now_ms));
        }

        // A handover starts only once the leaders of both groups have reported their groups as
        // healthy.
        self.report_due |= self.has_handovers();
        self.report_due |= self.is_forming();
        self.report_due |= self.deps.cluster_view.log_holds.take_report_due();
        let is_short = self.deps.cluster_view.disk(self.deps.cluster_view.node()).is_short;
        self.report_due |= is_short != std::mem::replace(&mut self.reported_short, is_short);
        let was_behind = self.is_behind;
        self.is_behind =
            self.is_below_served_level() || self.groups.values().any(RaftGroup::is_behind);
        self.report_due |= self.is_behind && !was_behind;

        if self.report_due || self.tick.is_multiple_of(REPORT_TICKS) {
            self.report_due = false;
            if !self.stepping_down {
                self.transfer_to_preferred();
            }
            self.report();
        }

        if self.tick.is_multiple_of(SWEEP_TICKS) {
            self.request_sweeps();
        }
        if self.tick.is_multiple_of(UPKEEP_TICKS) {
            self.request_reclaim();
        }
        Ok(())
    }

    /// Asks the installer to free the space of deleted partitions. That can cost a compaction, so
    /// the replicas that leave during a rebalance share a single reclaim.
    fn request_reclaim(&self) {
        let is_moving = self.cluster.as_ref().is_some_and(|cluster| !cluster.jobs.is_empty());
        let is_due = !is_moving || self.reported_short || self.tick.is_multiple_of(RECLAIM_TICKS);
        if is_due && !self.shared.ownership.lock().deleted.is_empty() {
            self.shared.installer.request_reclaim();
        }
    }

    fn pace_snapshots(&mut self, commits: CommitTimes) {
        let is_sending = self.groups.values().any(RaftGroup::sends_snapshot);
        let sent_bytes = self.deps.metrics.snapshot_bytes_sent.get();
        let limit = self.snapshot_pace.tick(self.deps.timing.tick, commits, is_sending, sent_bytes);
        self.shared.snapshot_bytes_per_second.store(limit, Ordering::Relaxed);
    }

    fn request_sweeps(&self) {
        let mut led: BTreeMap<usize, Vec<GroupId>> = BTreeMap::new();
        for (group, hosted) in &self.groups {
            if *group != GroupId::META && hosted.is_leader() {
                led.entry(self.shared.executors.index_of(*group)).or_default().push(*group);
            }
        }
        let with_upkeep = self.tick.is_multiple_of(UPKEEP_TICKS);
        for groups in led.into_values() {
            self.shared.executors.try_push(groups[0], Task::Sweep { groups, with_upkeep });
        }
    }

    /// Detects executors that are stuck, for example on a failing disk. A stuck executor does not
    /// stop heartbeats, so after two election timeouts the node transfers its leaderships away, and
    /// the requests waiting here are rerouted to the next leader.
    fn check_executors(&mut self) {
        let mut is_stuck = false;
        let is_irreplaceable = self.is_irreplaceable();
        let extra_ticks = if self.is_slow() { self.extra_ticks() } else { 0 };
        let queues = self.shared.executors.queues();
        for (queue, watch) in queues.iter().zip(&mut self.executor_watches) {
            let is_needed =
                queue.has_requests() || (self.progress.backlog.is_full() && queue.len() > 0);
            let is_stalled = std::mem::replace(&mut watch.turns, queue.turns()) == watch.turns;
            watch.stalled_ticks = match is_stalled {
                true if is_needed || watch.stalled_ticks > 0 => {
                    watch.stalled_ticks.saturating_add(1)
                }
                _ => 0,
            };

            // Allow more time for a long-running request and for large entries, which would be just
            // as slow on the next leader, and if there is no other leader.
            let ticks = |time: Duration| time.div_duration_f64(self.deps.timing.tick).ceil() as u32;
            let ticks_max = if queue.is_executing() {
                ticks(EXECUTION_TIMEOUT)
            } else if is_irreplaceable {
                ticks(SOLE_REPLICA_TIMEOUT)
            } else {
                2 * self.deps.timing.election_ticks + extra_ticks
            };

            let was_stuck =
                std::mem::replace(&mut watch.is_stuck, watch.stalled_ticks >= ticks_max);
            if watch.is_stuck && !was_stuck {
                warn!(
                    "the engine is not accepting writes: transferring all leaderships to other \
                       nodes"
                );
            }
            if watch.is_stuck {
                queue.refuse_requests(&RequestError::NotLeader { leader: None });
                is_stuck = true;
            }
        }

        if is_stuck {
            self.transfer_all_leaders();
        }
    }

    /// Returns whether this node is the only voter of all its groups.
    fn is_irreplaceable(&self) -> bool {
        self.groups.values().all(|hosted| hosted.configuration.voters.len() == 1)
    }

    /// Returns the length of this node's leases. It never exceeds the length that any node's
    /// election timeout allows.
    pub(crate) fn lease_us(&self) -> u64 {
        let own = if self.deps.lease_reads { lease::length_us(self.deps.timing) } else { 0 };
        self.deps.cluster_view.shortest_lease_us().map_or(own, |shortest| shortest.min(own))
    }

    /// Requests a read index in each group whose lease is in use and about to expire.
    fn renew_leases(&mut self) {
        if !self.deps.lease_reads {
            return;
        }

        let context = self.next_context();
        let now_us = self.deps.clock.boot_us();
        let margin_us = self.lease_us() / 2;
        for hosted in self.groups.values_mut() {
            if hosted.is_leader() && hosted.lease.needs_renewal(now_us, margin_us) {
                hosted.request_read_index(context, self.tick, now_us);
            }
        }
    }

    /// Publishes which node leads a group, as far as the local replica knows.
    pub(crate) fn publish_leader(&self, group: GroupId) {
        let Some(hosted) = self.groups.get(&group) else { return };
        let leader = hosted.replica.leader().and_then(|replica| self.node_of(group, replica));
        self.deps.cluster_view.update_leader(group, hosted.replica.term(), leader);
    }

    /// Publishes whether this node is ready and, if not, why. Kubernetes queries this status.
    pub(crate) fn publish_readiness(&self) {
        // Ignore replicas that are waiting for their first snapshot. They have no vote, and no
        // client depends on them.
        let is_behind = |hosted: &&RaftGroup| {
            !hosted.is_removed() && !hosted.is_uninitialized() && hosted.catch_up != CatchUp::Done
        };
        let hosted = || self.replicas().map(|(_, hosted)| hosted);
        let behind = hosted().filter(is_behind).map(|group| group.weight().max(1)).sum::<usize>()
            + self.unborn.values().sum::<usize>();
        let replicas = hosted().map(RaftGroup::weight).sum();

        let reason = match &self.cluster {
            None => Some("the cluster's state is not known here yet".to_owned()),
            Some(state) if !state.formed => Some("the cluster is still forming".to_owned()),
            Some(state) if !state.allows(FeatureLevel::OLDEST_SERVED) => Some(UPGRADING.to_owned()),
            Some(_) if behind > 0 => {
                Some(format!("{behind} of {} replicas have yet to catch up", behind.max(replicas)))
            }
            Some(_) if self.stepping_down => Some("leaderships are being handed over".to_owned()),
            Some(_) => None,
        };

        self.deps.cluster_view.set_ready(reason);
        self.deps.cluster_view.set_replicas(replicas);
    }

    /// Reports the groups that this node leads, and their status, to the peers and to this node's
    /// own view.
    pub(crate) fn report(&self) {
        self.report_elected(&[]);
    }

    /// Sends the report right after this node has been elected in some groups. Their followers have
    /// not responded yet, so these groups keep their last known health until the next tick.
    pub(crate) fn report_elected(&self, elected: &[GroupId]) {
        let cluster_view = &self.deps.cluster_view;
        let led = self.groups.iter().filter(|(_, hosted)| hosted.is_leader());
        let led: Vec<_> = led
            .map(|(group, hosted)| {
                let mut led = self.led_group(*group, hosted);
                if elected.contains(group) {
                    let known = cluster_view.leadership(*group).healthy;
                    led.healthy = led.healthy.max(known.min(led.replicas));
                }
                led
            })
            .collect();

        let metrics = &self.deps.metrics;
        let hosted = || self.replicas().map(|(_, hosted)| hosted);
        let leaders: usize =
            hosted().filter(|group| group.is_leader()).map(RaftGroup::weight).sum();
        metrics.leaders.set(leaders as i64);
        metrics.replicas.set(hosted().map(RaftGroup::weight).sum::<usize>() as i64);
        metrics.log_bytes.set(i64::try_from(self.deps.log.size_bytes()).unwrap_or(i64::MAX));

        let owned = hosted().flat_map(|group| &group.ownership.partitions);
        let roles = owned.map(|id| (*id, self.shared.partitions.of(*id).cluster_role()));
        cluster_view.roles.set_local(roles.collect());

        let disk = cluster_view.disk(cluster_view.node());
        let report = LeaderReport {
            node_id: cluster_view.node().0,
            work: Some(self.work_report(&led)),
            groups: led,
            clock_ms: self.deps.clock.host_now().0,
            leaving: self.stepping_down,
            disk_total_bytes: disk.total,
            disk_free_bytes: disk.free,
            disk_is_short: disk.is_short,
            disk_reserve_bytes: disk.reserve,
            stored_revision: cluster_view.stored_revision(cluster_view.node()),
            version: self.deps.build.version.clone(),
            feature_level: self.deps.build.feature_level.0,
            lease_us: lease::length_us(self.deps.timing),
            load: cluster_view.load(cluster_view.node()),
            confirmations: self.confirmations.clone(),
            is_behind: self.is_behind,
            is_slow: self.is_slow(),
            defects: Some(cluster_view.defects.own()),
            log_holds: cluster_view.log_holds.to_report(self.deps.clock.now()),
            has_held_log: self.has_held_log(),
            followed_until_ms: cluster_view.roles.own_followed_until(),
        };
        cluster_view.report(report, self.deps.clock.monotonic_ms());
    }

    fn led_group(&self, group: GroupId, hosted: &RaftGroup) -> LedGroup {
        let view = &self.deps.cluster_view;
        let now_ms = self.deps.clock.monotonic_ms();
        let voters = &hosted.configuration.voters;
        let status = hosted.replica.status();
        let healthy =
            hosted.healthy_voters(&status).filter(|(node, _)| view.is_alive(*node, now_ms));
        let healthy = healthy.count() + usize::from(voters.contains(&hosted.id));

        let partitions: Vec<_> =
            hosted.ownership.partitions.iter().map(|id| self.load(*id)).collect();
        let outcome = |Outcome { id, is_taken }| {
            Some(HandoverOutcome { handover: id.0, is_taken }).filter(|_| id.0 > 0)
        };
        let bytes = partitions.iter().map(|load| load.bytes).sum();
        let reads = partitions.iter().map(|load| load.reads_per_second);
        let writes = partitions.iter().map(|load| load.writes_per_second);

        LedGroup {
            group: u32::from(group.0),
            term: status.term.0,
            healthy: u32::try_from(healthy).unwrap_or(u32::MAX),
            replicas: u32::try_from(voters.len()).unwrap_or(u32::MAX),
            bytes,
            transfers: hosted.transfer_reports(&status, bytes, now_ms),
            job: hosted.job,
            members: hosted.members(&status),
            applied: hosted.applied.0,
            reads_per_second: reads.fold(0, u32::saturating_add),
            writes_per_second: writes.fold(0, u32::saturating_add),
            partitions,
            resolved: outcome(hosted.ownership.resolved),
            decided: outcome(hosted.ownership.decided),
            cannot_evict: view.cannot_evict(group),
            role: Some(self.led_role(group, hosted).to_report()),
        }
    }

    /// Returns the role of a group that this node leads. It is unknown until the leader has applied
    /// an entry of its own term, because an earlier entry may still change it.
    fn led_role(&self, group: GroupId, hosted: &RaftGroup) -> ClusterRole {
        if self.deps.log.term(group, hosted.applied).ok() != Some(hosted.replica.term()) {
            return ClusterRole::Unknown;
        }
        let owned = hosted.ownership.partitions.iter();
        ClusterRole::of_all(owned.map(|id| self.shared.partitions.of(*id).cluster_role()))
    }

    /// Returns the traffic counters of every partition in the cluster, in partition order.
    fn traffic(&self) -> impl Iterator<Item = &Traffic> {
        let partitions = self.cluster.as_ref().map_or(0, |state| state.partitions);
        (0..partitions).map(|partition| &self.shared.partitions.of(PartitionId(partition)).traffic)
    }

    /// Returns the `rate` of every partition, without trailing zeros.
    fn rates(&self, rate: impl Fn(&Traffic) -> u32) -> Vec<u32> {
        let mut rates: Vec<_> = self.traffic().map(rate).collect();
        let used = rates.iter().rposition(|rate| *rate > 0);
        rates.truncate(used.map_or(0, |last| last + 1));
        rates
    }

    fn work_report(&self, led: &[LedGroup]) -> WorkReport {
        let joint_per_second = self.rates(|traffic| traffic.joint.rate());
        let ordered_per_second = self.rates(|traffic| traffic.ordered.rate());

        let now_ms = self.deps.clock.monotonic_ms();
        let required =
            (0..).zip(self.traffic()).filter(|(_, traffic)| traffic.requires_tie(now_ms));
        let required_partitions = required.map(|(partition, _)| partition).collect();

        let loads = || led.iter().flat_map(|group| &group.partitions);
        let busiest =
            loads().max_by_key(|load| load.reads_per_second.saturating_add(load.writes_per_second));
        let largest = loads().max_by_key(|load| load.bytes);
        let named = |load: &PartitionLoad| {
            let name = self.traffic().nth(load.partition as usize)?.dominant_name()?;
            Some(DominantName { partition: load.partition, name })
        };
        let dominant_names = busiest.into_iter().chain(largest).filter_map(named).collect();

        let ties = self.cluster.iter().flat_map(|state| &state.workload.ties);
        let mut samples: Vec<_> = ties
            .flat_map(|tie| &tie.partitions)
            .filter_map(|id| self.shared.partitions.of(*id).traffic.joint.sample(now_ms))
            .collect();
        if self.cluster.as_ref().is_some_and(|state| state.workload.hold.is_some()) {
            samples.extend(self.traffic().filter_map(|traffic| traffic.ordered.sample(now_ms)));
        }
        let tie_causes = widest_requests(samples.iter().map(AsRef::as_ref));

        WorkReport {
            joint_per_second,
            ordered_per_second,
            required_partitions,
            dominant_names,
            tie_causes,
        }
    }

    fn load(&self, partition: PartitionId) -> PartitionLoad {
        let (reads_per_second, writes_per_second) =
            self.shared.partitions.of(partition).traffic.rates();
        let bytes = self.deps.cluster_view.estimated_bytes(partition);
        PartitionLoad { partition: partition.0.into(), bytes, reads_per_second, writes_per_second }
    }
}
