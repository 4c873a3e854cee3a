//! A simulated cluster in which moves and handovers finish one at a time in random order. Each one
//! either completes or is rolled back.

use std::collections::{BTreeMap, BTreeSet};

use super::goals::Candidates;
use super::*;
use crate::apply::apply_change;
use crate::genesis::tests::genesis;
use crate::{Change, Member, MemberState, Placement, Position, RebalanceSettings, Rejected};
use flin_shares::Shares;
use flin_storage::ids::{FeatureLevel, NodeId, PartitionId};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{RngCore as _, SeedableRng as _};

/// A deterministic, seeded random number generator.
struct Random(SplitMix64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        (self.0.next_u64() % end as u64) as usize
    }
}

/// The simulated cluster.
pub(super) struct Simulation {
    pub(super) state: ClusterState,
    random: Random,
    /// The number of partition replicas that completed moves have added.
    pub(super) added: usize,
    /// The nodes that do not respond.
    pub(super) down: BTreeSet<NodeId>,
    /// The percentage of handovers that are aborted.
    pub(super) called_off_percent: usize,
}

impl Simulation {
    /// Creates a cluster at feature level 1, in which each partition has a group of its own.
    pub(super) fn new(partitions: u16, replication_factor: u8, zones: &[&str], seed: u64) -> Self {
        let mut state = genesis(partitions, replication_factor, zones)
            .begin_at(FeatureLevel::FIRST)
            .expect("valid");
        state.formed = true;
        Simulation {
            state,
            random: Random(SplitMix64::seed_from_u64(seed)),
            added: 0,
            down: BTreeSet::new(),
            called_off_percent: 0,
        }
    }

    /// Creates a cluster that was founded at the newest feature level.
    pub(super) fn fresh(
        partitions: u16,
        replication_factor: u8,
        zones: &[&str],
        seed: u64,
    ) -> Self {
        let state = genesis(partitions, replication_factor, zones).begin().expect("valid");
        let state = ClusterState { formed: true, ..state };
        Simulation { state, ..Simulation::new(partitions, replication_factor, zones, seed) }
    }

    /// Raises the feature level to the newest one.
    pub(super) fn upgrade(&mut self) {
        let prepared = self.state.members.keys().copied().collect();
        self.change(Change::SetFeatureLevel { level: FeatureLevel::NEWEST, prepared })
            .expect("prepared");
    }

    /// Adds or drains nodes until exactly `nodes` are serving. The newest nodes are drained first.
    pub(super) fn scale(&mut self, nodes: usize) {
        (self.state.members.len()..nodes).for_each(|_| self.join(""));
        let surplus: Vec<_> = self.state.members.keys().skip(nodes).map(|node| node.0).collect();
        self.drain(surplus).expect("enough remain");
    }

    pub(super) fn set_group_count(&mut self, count: Option<u16>) -> Result<(), Rejected> {
        self.change(Change::SetRaftGroups { count })
    }

    /// Returns the number of partitions in each group.
    pub(super) fn sizes(&self) -> Vec<usize> {
        self.state.data_groups().map(|group| self.state.partitions_of(group).len()).collect()
    }

    fn assert_one_owner_each(&self) {
        let state = &self.state;
        assert_eq!(self.sizes().iter().sum::<usize>(), usize::from(state.partitions));
        for partition in (0..state.partitions).map(PartitionId) {
            assert!(state.partitions_of(state.group_of(partition)).contains(&partition));
        }
        assert!(state.handovers.len() <= HANDOVERS_MAX);
    }

    pub(super) fn change(&mut self, change: Change) -> Result<(), Rejected> {
        let mut cluster = Some(self.state.clone());
        let result = apply_change(&mut cluster, &change);
        self.state = cluster.expect("begun");
        self.assert_one_owner_each();
        result
    }

    pub(super) fn join(&mut self, zone: &str) {
        let id = self.state.next_node_id.0;
        let join = Change::Join {
            nonce: format!("00000000-0000-0000-0000-{id:012}"),
            name: format!("n{id}"),
            peer_address: format!("n{id}:6383"),
            client_address: format!("n{id}:6384"),
            zone: zone.to_owned(),
            feature_level: Some(FeatureLevel::NEWEST),
        };
        self.change(join).expect("joins");
    }

    pub(super) fn drain(&mut self, nodes: impl IntoIterator<Item = u64>) -> Result<(), Rejected> {
        self.change(Change::SetDraining { nodes: nodes.into_iter().map(NodeId).collect() })
    }

    pub(super) fn pause(&mut self, paused: bool) -> Result<(), Rejected> {
        let settings = RebalanceSettings { paused, ..self.state.rebalance };
        self.change(Change::SetRebalance { settings })
    }

    pub(super) fn remove_empty(&mut self) {
        let leaving = |(_, m): &(_, &Member)| m.state != MemberState::Serving;
        let nodes: Vec<_> = self.state.members.iter().filter(leaving).map(|(n, _)| *n).collect();
        for node in
            nodes.into_iter().filter(|node| self.state.holds(*node) == 0).collect::<Vec<_>>()
        {
            self.change(Change::RemoveMember { node }).expect("it holds nothing");
        }
    }

    pub(super) fn plan(&self) -> Plan {
        plan_moves(
            &self.state,
            &BalancerInput { down: self.down.clone(), ..BalancerInput::default() },
        )
    }

    /// Applies the current plan, and checks that the state machine accepts it.
    pub(super) fn follow(&mut self) -> Plan {
        let plan = self.plan();
        let based_on = self.state.revision;
        self.change(Change::StartMoves { based_on, moves: plan.moves.clone() })
            .expect("a good plan");

        for wanted in &plan.handovers {
            let nodes = self.state.nodes_of(wanted.source);
            assert!(
                nodes.iter().all(|node| !self.down.contains(node) && !self.state.is_gone(*node))
            );
        }
        if !plan.handovers.is_empty() {
            let based_on = self.state.revision;
            let handovers = plan.handovers.clone();
            self.change(Change::StartHandovers { based_on, handovers }).expect("good handovers");
        }

        for (group, job) in plan.undo.clone() {
            self.change(Change::UndoMove { group, job }).expect("no error");
        }
        let based_on = self.state.revision;
        let leaders = plan.leaders.clone();
        self.change(Change::PreferLeaders { based_on, leaders }).expect("good leaders");

        let mut incoming = BTreeMap::new();
        let state = &self.state;
        let running = state.jobs.iter().filter(|(group, _)| state.has_quorum(**group));
        for added in running.filter_map(|(_, job)| job.add) {
            *incoming.entry(added.node).or_insert(0) += 1;
        }
        let mut begun = plan.moves.iter().filter_map(|begun| begun.add);
        assert!(begun.all(|node| incoming[&node] <= ADDITIONS_PER_NODE_MAX), "{incoming:?}");
        plan
    }

    /// Finishes one random job in a group that has a majority. A job that should be rolled back
    /// sometimes completes anyway.
    pub(super) fn end_one_job(&mut self) -> bool {
        let state = &self.state;
        let candidates: Vec<_> =
            state.jobs.iter().filter(|(group, _)| state.has_quorum(**group)).collect();
        if candidates.is_empty() {
            return false;
        }

        let (group, job) = candidates[self.random.below(candidates.len())];
        let group = *group;
        let job = *job;
        let target_lives = job.add.is_none_or(|added| {
            matches!(
                self.state.members[&added.node].state,
                MemberState::Serving | MemberState::Draining
            )
        });
        if !target_lives && !job.undo {
            return true;
        }

        let undone = job.undo && (!target_lives || self.random.below(5) > 0);
        self.added += usize::from(job.add.is_some() && !undone) * self.state.weight(group);
        let finish = Change::FinishMove {
            group,
            job: job.id,
            undone,
            bytes: 10,
            as_of: Position::default(),
        };
        self.change(finish).expect("no error");
        true
    }

    /// Finishes one random handover between groups that have a majority. The handover is aborted if
    /// any of their nodes is unreachable.
    pub(super) fn end_one_handover(&mut self) -> bool {
        let state = &self.state;
        let candidates: Vec<_> =
            state.handovers.iter().filter(|(_, open)| state.has_quorum(open.source)).collect();
        if candidates.is_empty() {
            return false;
        }

        let (id, open) = candidates[self.random.below(candidates.len())];
        let up = state
            .nodes_of(open.source)
            .iter()
            .all(|node| !self.down.contains(node) && !state.is_gone(*node));
        let taken = up && self.random.below(100) >= self.called_off_percent;
        self.change(Change::FinishHandover { id: *id, taken }).expect("no error");
        true
    }

    /// Finishes one job or one handover.
    pub(super) fn end_one(&mut self) -> bool {
        let handover_first = !self.state.handovers.is_empty() && self.random.below(3) > 0;
        (handover_first && self.end_one_handover()) || self.end_one_job() || self.end_one_handover()
    }

    /// Applies plans and finishes jobs until there is nothing left to do. Returns the number of
    /// replicas that were added in the process.
    pub(super) fn settle(&mut self) -> usize {
        let before = self.added;
        for _ in 0..20_000 {
            let plan = self.follow();
            let idle = plan.moves.is_empty()
                && plan.handovers.is_empty()
                && plan.undo.is_empty()
                && plan.leaders.is_empty();
            let ends = 1 + self.random.below(3) + self.state.jobs.len() / 5 * 4;
            let ended = (0..ends).filter(|_| self.end_one()).count();
            if ended == 0 && idle {
                return self.added - before;
            }
        }
        panic!("never settles: {:?}", self.plan());
    }

    pub(super) fn serving(&self) -> Vec<NodeId> {
        self.state.members.keys().copied().filter(|node| self.state.serves(*node)).collect()
    }

    /// Returns the replicas of each partition.
    pub(super) fn placement(&self) -> impl Iterator<Item = &[Placement]> {
        let state = &self.state;
        (0..state.partitions)
            .map(|partition| state.replicas_of(state.group_of(PartitionId(partition))))
    }

    /// Counts, for each serving node, the partitions for which `counts` returns true.
    pub(super) fn count(&self, counts: impl Fn(&[Placement], NodeId) -> bool) -> Vec<usize> {
        let on = |node| self.placement().filter(|p| counts(p, node)).count();
        self.serving().into_iter().map(on).collect()
    }

    pub(super) fn held(&self) -> Vec<usize> {
        self.count(|placed, node| placed.iter().any(|p| p.node == node))
    }

    /// Returns the minimum number of replicas that must be added to bring every serving node to its
    /// share.
    pub(super) fn additions_needed(&self) -> usize {
        let mut held = self.held();
        held.sort_unstable_by(|a, b| b.cmp(a));
        let all = usize::from(self.state.partitions) * usize::from(self.state.replication_factor);
        let share = all / held.len();
        let more = all % held.len();
        let target = |place| share + usize::from(place < more);
        held.iter().enumerate().map(|(place, held)| target(place).saturating_sub(*held)).sum()
    }

    /// Returns the number of replicas that the plan wants to add.
    pub(super) fn additions_planned(&self) -> usize {
        let bytes =
            self.state.groups().map(|group| (group, self.state.weight(group) as u64)).collect();
        plan_moves(&self.state, &BalancerInput { bytes, ..BalancerInput::default() }).bytes_left
            as usize
    }

    /// Returns the number of replica pairs that are in the same group and the same zone.
    pub(super) fn crowded(&self) -> usize {
        let zone = |node: NodeId| match self.state.members[&node].zone.as_str() {
            "" => format!("node {node}"),
            zone => zone.to_owned(),
        };
        let groups = self.state.groups().map(|group| {
            let zones: Vec<_> =
                self.state.replicas_of(group).iter().map(|p| zone(p.node)).collect();
            (0..zones.len())
                .map(|at| zones[..at].iter().filter(|z| **z == zones[at]).count())
                .sum::<usize>()
        });
        groups.sum()
    }

    /// Returns the shares of the serving nodes, and whether their zones allow equal shares.
    pub(super) fn shares(&self) -> (Shares, bool) {
        let candidates = Candidates::serving(&self.state);
        let partitions = usize::from(self.state.partitions);
        let shares = candidates.shares(partitions);
        let equal = Shares::equal(candidates.nodes.len(), partitions, candidates.replicas);
        let are_equal = shares == equal && shares.min_same_zone_pairs(&candidates.zones) == 0;
        (shares, are_equal)
    }

    pub(super) fn assert_settled(&self) {
        let within_one = |counts: Vec<usize>, what: &str| {
            let least = counts.iter().min().copied();
            let most = counts.iter().max().copied();
            assert!(most <= least.map(|l| l + 1), "{what}: {counts:?}");
        };

        let (shares, are_equal) = self.shares();
        for (node, held) in self.held().into_iter().enumerate() {
            assert!((0..=1).contains(&shares.excess(node, held)), "{:?} {shares:?}", self.held());
        }
        if are_equal {
            within_one(self.count(|placed, node| placed[0].node == node), "leaders");
        }
        self.assert_no_work_left();
    }

    /// Checks the groups of a cluster above feature level 2 that has nothing left to do.
    pub(super) fn assert_regrouped(&self) {
        self.assert_no_work_left();
        let sizes = self.sizes();
        let held = self.held();

        if let Some(count) = self.state.raft_groups {
            let each = usize::from(self.state.partitions / count);
            assert_eq!(sizes.len(), usize::from(count));
            assert!(sizes.iter().all(|size| (each..=each + 1).contains(size)), "{sizes:?}");
            return;
        }

        let mut alike = BTreeMap::<_, Vec<_>>::new();
        for group in self.state.data_groups() {
            alike.entry(self.state.nodes_of(group)).or_default().push(self.state.weight(group));
        }
        for sizes in alike.values().filter(|sizes| sizes.len() > 1) {
            let shares =
                sizes.iter().sum::<usize>() * held.len() / usize::from(self.state.partitions);
            assert!(alike.len() > 1 && sizes.len() <= shares + 1, "too many groups: {alike:?}");
        }

        let (shares, _) = self.shares();
        for (node, load) in held.iter().enumerate() {
            assert!(shares.tolerated_loads(node).contains(load), "{held:?} {shares:?}");
        }
    }

    /// Checks that all replicas are on serving nodes, and that the plan has no work left.
    pub(super) fn assert_no_work_left(&self) {
        for group in self.state.groups() {
            let nodes = self.state.nodes_of(group);
            assert_eq!(nodes.len(), usize::from(self.state.replication_factor), "group {group}");
            assert!(nodes.iter().all(|node| self.state.serves(*node)), "group {group}: {nodes:?}");
        }

        let plan = self.plan();
        let groups_wanted = self.sizes().len() as u32;
        let may_be_uneven =
            self.state.raft_groups.is_some() || !self.state.workload.home.is_empty();
        let uneven = plan.uneven.clone().filter(|_| may_be_uneven);
        assert_eq!(plan, Plan { balanced: true, groups_wanted, uneven, ..Plan::default() });
    }
}
