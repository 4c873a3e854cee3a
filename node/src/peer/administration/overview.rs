//! Reports on the cluster as this node sees it, based on the cluster state and the latest reports
//! from leaders and nodes.

use flin_data::slot::slots_of;
use flin_groups::membership::rebalance::{
    Progress, RebalanceMetrics, balancer_input, describe_stalls, tie_causes, usage,
};
use flin_groups::routing::cluster_view::{ClusterView, Leadership};
use flin_groups::routing::roles::{ClusterRole, RoleStatus};
use flin_meta::{
    ClusterState, MemberState, Plan, UnevenReason, advice, describe_scale_up, exposed_to_zone,
    plan_moves, uneven_zones,
};
use flin_proto::admin::member::State;
use flin_proto::admin::{
    Cluster, Handover, Member, Partition, RaftGroup, Rebalance, RebalanceSettings, TieCause,
};
use flin_storage::ids::{GroupId, HandoverId, NodeId, PartitionId, Timestamp};

use super::defects::describe;
use crate::peer::cluster::has_leader;

/// How long a backup may go without renewing its hold before a wait for it is reported. A drain
/// after a finished backup waits for less than this.
const BACKUP_OVERDUE_MS: u64 = 35_000;

/// The inputs for a report on the cluster at one point in time.
#[derive(Clone, Copy)]
pub(super) struct Overview<'a> {
    pub(super) cluster_view: &'a ClusterView,
    pub(super) state: &'a ClusterState,
    pub(super) now_ms: u64,
}

impl Overview<'_> {
    /// Returns a report on the cluster and all of its members.
    pub(super) fn cluster(&self, metrics: &RebalanceMetrics, now: Timestamp) -> Cluster {
        let state = self.state;
        let meta = self.cluster_view.leadership(GroupId::META);
        let plan = plan_moves(state, &balancer_input(self.cluster_view, state, self.now_ms));
        let alive =
            state.members.keys().filter(|node| self.cluster_view.is_alive(**node, self.now_ms));
        let loads: Vec<_> = alive.filter_map(|node| self.cluster_view.load(*node)).collect();
        let usage = usage(self.cluster_view, state, self.now_ms);
        let RoleStatus { role, followed_until_ms, .. } = self.cluster_view.role();

        Cluster {
            cluster_id: state.cluster_id.to_string(),
            formed: state.formed,
            partitions: u32::from(state.partitions),
            replication_factor: u32::from(state.replication_factor),
            revision: state.revision,
            under_replicated: self.count_partitions(|group| !self.is_fully_replicated(group)),
            leaderless: self.leaderless(),
            members: state.members.iter().map(|(node, known)| self.member(*node, known)).collect(),
            meta_leader: meta.leader.map_or(0, |node| node.0),
            rebalance: Some(self.rebalance(metrics, &plan, now)),
            meta_led: self.has_live_leader(&meta),
            feature_level: state.feature_level.0,
            oldest_version: state.feature_level.version().unwrap_or_default().to_owned(),
            raft_groups: state.data_groups().map(|group| self.raft_group(group)).collect(),
            fixed_raft_groups: state.raft_groups.map_or(0, u32::from),
            wanted_raft_groups: plan.groups_wanted,
            handovers: state
                .handovers
                .iter()
                .map(|(id, handover)| self.handover(*id, handover))
                .collect(),
            splits: state.regrouped.splits,
            merges: state.regrouped.merges,
            last_scale_up: describe_scale_up(state, &plan, &usage).unwrap_or_default(),
            tie_causes: self.tie_causes(&plan),
            uneven_reason: plan.uneven.as_ref().map_or("", |uneven| uneven.reason.name()).into(),
            uneven: plan.uneven.map(|uneven| uneven.message).unwrap_or_default(),
            advice: advice(state, &usage, false),
            advice_with_keys: advice(state, &usage, true),
            key_families: state.key_families.patterns(),
            tied_partitions: state.workload.tied().iter().map(|id| id.0.into()).collect(),
            uneven_zones: uneven_zones(state).unwrap_or_default(),
            exposed_to_zone: exposed_to_zone(state).unwrap_or_default(),
            spanning_per_second: loads.iter().map(|load| load.spanning_per_second).sum(),
            transactions_per_second: loads.iter().map(|load| load.transactions_per_second).sum(),
            role: if role == ClusterRole::Primary { "" } else { role.name() }.to_owned(),
            successor: role.successor().map(|id| id.to_string()).unwrap_or_default(),
            standby_lag_ms: followed_until_ms.map(|time_ms| now.0.saturating_sub(time_ms)),
        }
    }

    /// Returns a report on every partition, in order.
    pub(super) fn partitions(&self) -> Vec<Partition> {
        (0..self.state.partitions).map(|partition| self.partition(PartitionId(partition))).collect()
    }

    /// Returns the number of partitions that have no leader with a recent report.
    pub(super) fn leaderless(&self) -> u32 {
        self.count_partitions(|group| !self.has_live_leader(&self.cluster_view.leadership(group)))
    }

    /// Returns the requests that cause ties, if ties make the layout uneven.
    fn tie_causes(&self, plan: &Plan) -> Vec<TieCause> {
        let reason = plan.uneven.as_ref().map(|uneven| uneven.reason);
        if matches!(reason, None | Some(UnevenReason::TooFewRaftGroups)) {
            return Vec::new();
        }

        let requests = tie_causes(self.cluster_view, self.state, self.now_ms).into_iter();
        requests
            .map(|request| TieCause {
                commands: request.commands,
                user: request.user,
                database: request.database,
                key_prefixes: request.key_prefixes,
                is_ordered_work: request.is_ordered_work,
            })
            .collect()
    }

    fn member(&self, node: NodeId, member: &flin_meta::Member) -> Member {
        let holds = |group| self.state.replicas_of(group).iter().any(|p| p.node == node);
        let leads = |group| {
            let known = self.cluster_view.leadership(group);
            self.has_live_leader(&known) && known.leader == Some(node)
        };
        let held = self.state.groups().filter(|group| holds(*group));
        let disk = self.cluster_view.disk(node);
        let build = self.cluster_view.build(node);
        let alive = self.cluster_view.is_alive(node, self.now_ms);
        let load = self.cluster_view.load(node).filter(|_| alive).unwrap_or_default();
        let defects = alive.then(|| self.cluster_view.defects_of(node));

        Member {
            node_id: node.0,
            name: member.name.clone(),
            peer_address: member.peer_address.clone(),
            client_address: member.client_address.clone(),
            alive,
            replicas: self.count_partitions(holds),
            leaders: self.count_partitions(leads),
            state: i32::from(match member.state {
                MemberState::Serving => State::Serving,
                MemberState::Draining => State::Draining,
                MemberState::Lost => State::Lost,
                MemberState::Replaced => State::Replaced,
            }),
            zone: member.zone.clone(),
            holds: self.state.holds(node).max(self.waits_for_backup(node).into()),
            disk_total_bytes: disk.total,
            disk_free_bytes: disk.free,
            disk_is_short: disk.is_short,
            feature_level: build.as_ref().map_or(0, |build| build.feature_level.0),
            version: build.map(|build| build.version).unwrap_or_default(),
            data_bytes: held.map(|group| self.cluster_view.leadership(group).bytes).sum(),
            commands_per_second: load.commands_per_second,
            p99_us: load.p99_us,
            connections: load.connections,
            defects: defects.map_or_else(Vec::new, |found| describe(&member.name, &found)),
        }
    }

    fn partition(&self, partition: PartitionId) -> Partition {
        let group = self.state.group_of(partition);
        let known = self.cluster_view.partition_leadership(partition);
        let slots = slots_of(partition, self.state.partitions);
        let led = self.has_live_leader(&known);
        let job = self.state.jobs.get(&group);
        let node = |end: Option<flin_meta::Placement>| end.map_or(0, |placement| placement.node.0);

        Partition {
            partition: u32::from(partition.0),
            first_slot: u32::from(slots.start),
            last_slot: u32::from(slots.end - 1),
            leader: known.leader.filter(|_| led).map_or(0, |node| node.0),
            term: known.term.0,
            nodes: self.state.replicas_of(group).iter().map(|p| p.node.0).collect(),
            healthy: if led { known.healthy } else { 0 },
            bytes: known.bytes,
            adding: job.map_or(0, |job| node(job.add)),
            removing: job.map_or(0, |job| node(job.remove)),
            reads_per_second: if led { known.reads_per_second } else { 0 },
            writes_per_second: if led { known.writes_per_second } else { 0 },
            raft_group: group.0.into(),
        }
    }

    fn raft_group(&self, group: GroupId) -> RaftGroup {
        let known = self.cluster_view.leadership(group);
        let led = self.has_live_leader(&known);
        RaftGroup {
            id: group.0.into(),
            partitions: self
                .state
                .partitions_of(group)
                .iter()
                .map(|partition| partition.0.into())
                .collect(),
            nodes: self.state.replicas_of(group).iter().map(|placed| placed.node.0).collect(),
            leader: known.leader.filter(|_| led).map_or(0, |node| node.0),
            healthy: if led { known.healthy } else { 0 },
            bytes: known.bytes,
        }
    }

    fn handover(&self, id: HandoverId, handover: &flin_meta::Handover) -> Handover {
        Handover {
            id: id.0,
            source: handover.source.0.into(),
            target: handover.target.0.into(),
            partitions: handover.partitions.iter().map(|partition| partition.0.into()).collect(),
            is_merge: self.state.is_merge(handover),
        }
    }

    fn rebalance(&self, metrics: &RebalanceMetrics, plan: &Plan, now: Timestamp) -> Rebalance {
        let state = self.state;
        let settings = state.rebalance;
        let progress = metrics.progress(self.cluster_view, state, plan, self.now_ms);
        let planned = plan.blocked.iter().map(|reason| state.with_node_names(reason));
        let blocked: Vec<_> = planned.chain(self.overdue_backup(&progress, now)).collect();

        Rebalance {
            settings: Some(RebalanceSettings {
                paused: settings.paused,
                max_moves: settings.max_moves,
                bytes_per_second: settings.bytes_per_second,
                replace_after_seconds: settings.replace_after_seconds,
            }),
            moving: count(state.jobs.iter()),
            replicas_left: plan.replicas_left,
            bytes_left: progress.bytes_left,
            replicas_moved: state.moved.replicas,
            bytes_moved: state.moved.bytes,
            seconds_left: progress.seconds_left,
            blocked: blocked.join("; "),
            handovers_left: plan.handovers_left,
            balanced: plan.balanced,
            stalled: describe_stalls(&progress.stalls),
            transfers: progress.transfers,
        }
    }

    /// Returns whether a draining node has no replicas left, but keeps their logs for a backup.
    pub(super) fn waits_for_backup(&self, node: NodeId) -> bool {
        let member = self.state.members.get(&node);
        member.is_some_and(|member| member.state == MemberState::Draining)
            && self.state.holds(node) == 0
            && self.cluster_view.has_held_log(node, self.now_ms)
    }

    /// Explains that a drain or a stalled move may be waiting for a backup that has gone quiet.
    fn overdue_backup(&self, progress: &Progress, now: Timestamp) -> Option<String> {
        let hold = self.cluster_view.log_holds.awaited(self.state.revision, now)?;
        let is_overdue = now.0.saturating_sub(hold.renewed_ms) > BACKUP_OVERDUE_MS;
        let is_waiting = !progress.stalls.is_empty()
            || self.state.members.keys().any(|node| self.waits_for_backup(*node));

        (is_overdue && is_waiting).then(|| {
            "nodes keep their removed replicas for up to 5 minutes, until a backup has stored \
             their logs: check the archiver and its store"
                .to_owned()
        })
    }

    /// Returns the total number of partitions in the Raft groups that satisfy `counts`.
    fn count_partitions(&self, counts: impl Fn(GroupId) -> bool) -> u32 {
        let groups = self.state.data_groups().filter(|group| counts(*group));
        count(groups.flat_map(|group| self.state.partitions_of(group)))
    }

    fn has_live_leader(&self, known: &Leadership) -> bool {
        has_leader(known, self.now_ms)
    }

    /// Returns whether a Raft group has at least as many live, caught-up voters as the replication
    /// factor.
    fn is_fully_replicated(&self, group: GroupId) -> bool {
        let known = self.cluster_view.leadership(group);
        let wanted = u32::from(self.state.replication_factor);
        self.has_live_leader(&known) && known.replicas.min(known.healthy) >= wanted
    }
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flin_groups::routing::cluster_view::LIVENESS_TIMEOUT_MS;
    use flin_meta::{Genesis, GenesisMember, MoveJob, Placement};
    use flin_proto::peer::{LeaderReport, LedGroup, PartitionLoad};
    use flin_storage::ids::{ClusterId, FeatureLevel, ReplicaId};

    use super::*;
    use crate::metrics::Metrics;

    const NOW_MS: u64 = 100_000;

    /// Returns a cluster state with four nodes and 8 partitions, each with 3 replicas.
    fn state() -> ClusterState {
        let member = |id: u64| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:1"),
            client_address: format!("n{id}:2"),
            zone: format!("z{id}"),
        };
        let members = (1..=4).map(member).collect();
        let cluster_id = ClusterId(7);
        let partitions = 8;
        let replication_factor = 3;
        Genesis { cluster_id, partitions, replication_factor, members }
            .begin_at(FeatureLevel::FIRST)
            .unwrap()
    }

    fn led(group: GroupId) -> LedGroup {
        let load = |partition: PartitionId| PartitionLoad {
            partition: partition.0.into(),
            bytes: 100,
            ..Default::default()
        };
        let partitions = group.first_partition().into_iter().map(load).collect();
        let group = u32::from(group.0);
        LedGroup {
            group,
            term: 6,
            healthy: 3,
            replicas: 3,
            bytes: 100,
            partitions,
            ..Default::default()
        }
    }

    /// Returns node 1's view of a cluster in which every Raft group is healthy and led by its
    /// preferred leader. `change` can modify each group's report.
    fn cluster_view(state: &ClusterState, change: impl Fn(&mut LedGroup)) -> Arc<ClusterView> {
        let cluster_view = ClusterView::new(NodeId(1));
        cluster_view.set_cluster(Arc::new(state.clone()));
        for node in state.members.keys() {
            let led_groups = |group: &GroupId| state.preferred_leader(*group) == Some(*node);
            let mut groups: Vec<_> = state.groups().filter(led_groups).map(led).collect();
            groups.iter_mut().for_each(&change);
            let report = LeaderReport { node_id: node.0, groups, ..Default::default() };
            cluster_view.apply_report(&report, NOW_MS);
        }
        cluster_view
    }

    fn cluster(cluster_view: &ClusterView, state: &ClusterState, now_ms: u64) -> Cluster {
        Overview { cluster_view, state, now_ms }
            .cluster(&Metrics::new(0).rebalance, Timestamp(now_ms))
    }

    fn only_for_group(group: GroupId, change: impl Fn(&mut LedGroup)) -> impl Fn(&mut LedGroup) {
        move |led| {
            if led.group == u32::from(group.0) {
                change(led);
            }
        }
    }

    #[test]
    fn partition_is_under_replicated_when_too_few_replicas_vote_or_are_healthy() {
        let state = state();
        let short = |change: fn(&mut LedGroup)| {
            let cluster_view = cluster_view(&state, only_for_group(GroupId(3), change));
            let cluster = cluster(&cluster_view, &state, NOW_MS);
            (cluster.under_replicated, cluster.leaderless, cluster.meta_led)
        };
        assert_eq!(short(|_| {}), (0, 0, true));
        assert_eq!(short(|led| led.healthy = 2), (1, 0, true));
        assert_eq!(short(|led| led.replicas = 1), (1, 0, true));
    }

    #[test]
    fn leader_without_a_recent_report_does_not_count() {
        let state = state();
        let cluster_view = cluster_view(&state, |_| {});
        let at = |now_ms| cluster(&cluster_view, &state, now_ms);
        let last = at(NOW_MS + LIVENESS_TIMEOUT_MS);
        assert_eq!((last.leaderless, last.meta_led), (0, true));
        let late = at(NOW_MS + LIVENESS_TIMEOUT_MS + 1);
        assert_eq!((late.leaderless, late.under_replicated, late.meta_led), (8, 8, false));
        let alive: Vec<_> = late.members.iter().map(|member| member.alive).collect();
        assert_eq!(alive, [true, false, false, false], "only the node itself");
    }

    #[test]
    fn replica_that_moves_counts_on_both_nodes_until_the_move_is_done() {
        let mut state = state();
        let group = GroupId(3);
        let placements: Vec<_> = state.replicas_of(group).to_vec();
        let free =
            (1..=4).map(NodeId).find(|node| placements.iter().all(|p| p.node != *node)).unwrap();
        let before = cluster(&cluster_view(&state, |_| {}), &state, NOW_MS);

        let add = Some(Placement { replica: ReplicaId(999), node: free });
        state.jobs.insert(group, MoveJob { id: 1, add, remove: Some(placements[0]), undo: false });
        let cluster_view = cluster_view(&state, |_| {});
        let after = cluster(&cluster_view, &state, NOW_MS);

        let of = |cluster: &Cluster, node: NodeId| {
            let member = cluster.members.iter().find(|m| m.node_id == node.0).unwrap();
            (member.replicas, member.holds, member.data_bytes)
        };
        let (replicas, holds, data_bytes) = of(&before, free);
        assert_eq!(of(&after, free), (replicas, holds + 1, data_bytes));
        assert_eq!(of(&after, placements[0].node), of(&before, placements[0].node));
        assert_eq!(after.rebalance.unwrap().moving, 1);
        let partitions =
            Overview { cluster_view: &cluster_view, state: &state, now_ms: NOW_MS }.partitions();
        let moving = &partitions[2];
        assert_eq!((moving.adding, moving.removing), (free.0, placements[0].node.0));
        assert_eq!((moving.bytes, moving.healthy, moving.nodes.len()), (100, 3, 3));
        assert_eq!((partitions[0].adding, partitions[0].removing), (0, 0));
    }

    #[test]
    fn members_are_described_with_their_replicas() {
        let mut state = state();
        state.members.get_mut(&NodeId(2)).unwrap().state = MemberState::Draining;

        let cluster_view = cluster_view(&state, |_| {});
        let report = LeaderReport {
            node_id: 2,
            disk_total_bytes: 1_000,
            disk_free_bytes: 400,
            disk_is_short: true,
            ..Default::default()
        };
        cluster_view.apply_report(&report, NOW_MS);

        let cluster = cluster(&cluster_view, &state, NOW_MS);
        let member = &cluster.members[1];
        assert_eq!((member.state(), member.zone.as_str()), (State::Draining, "z2"));
        let disk = (member.disk_total_bytes, member.disk_free_bytes, member.disk_is_short);
        assert_eq!(disk, (1_000, 400, true));
        assert_eq!(member.data_bytes, u64::from(member.holds) * 100);
        let replicas: u32 = cluster.members.iter().map(|member| member.replicas).sum();
        let leaders: u32 = cluster.members.iter().map(|member| member.leaders).sum();
        assert_eq!((replicas, leaders), (24, 8));
    }
}
