//! Fuzzes the meta state machine with arbitrary sequences of events. A node must have at most one
//! replica of each Raft group, no id may be reused, no member may be lost, each partition must have
//! exactly one owner, and the rules must accept every planned move and handover.

#![no_main]

use std::collections::{BTreeMap, BTreeSet};

use flin_data::command::{Committed, Content};
use flin_data::keys::GroupState;
use flin_fuzz::input::Input;
use flin_meta::{
    BalancerInput, Change, ClusterState, Genesis, GenesisMember, Move, MoveJob, Placement, Plan,
    PlannedHandover, Position, RebalanceSettings, RebalanceUpdate, apply_cluster, plan_moves,
};
use flin_storage::engine::WriteBatch;
use flin_storage::ids::{
    ClusterId, FeatureLevel, GroupId, LogIndex, NodeId, PartitionId, ReplicaId, Term,
};
use flin_storage::membership::Configuration;
use libfuzzer_sys::fuzz_target;

const ZONES: [&str; 4] = ["", "a", "b", "c"];
/// The feature levels that a cluster is formed at or upgraded to. Level 2 is omitted because it
/// makes no difference to these events.
const LEVELS: [FeatureLevel; 3] = [FeatureLevel::FIRST, FeatureLevel::THIRD, FeatureLevel::NEWEST];
/// The maximum number of events per input. Longer inputs are slow and find nothing new.
const EVENTS_MAX: usize = 40;

fuzz_target!(|data: &[u8]| {
    let mut input = Input::new(data);
    let members = 1 + input.below(6);
    let factors: &[u8] = if members < 3 { &[1] } else { &[1, 3] };
    let genesis = genesis(&mut input, members, factors);
    let mut test = ClusterTest::begin(genesis, *input.choose(&LEVELS));

    let mut events = 0;
    while !input.is_empty() && events < EVENTS_MAX {
        events += 1;
        test.apply_event(&mut input);
        test.check();
    }

    let again = ClusterState::from_json(&test.state.to_json()).expect("it was just written");
    assert_eq!(again, test.state);
});

fn genesis(input: &mut Input<'_>, members: usize, factors: &[u8]) -> Genesis {
    let member = |id: u64| GenesisMember {
        name: format!("n{id}"),
        node_id: NodeId(id),
        peer_address: format!("n{id}:6383"),
        client_address: format!("n{id}:6384"),
        zone: (*input.choose(&ZONES)).to_owned(),
    };
    let members = (1..=members as u64).map(member).collect();
    let replication_factor = *input.choose(factors);
    let partitions = 1 + input.below(8) as u16;
    Genesis { cluster_id: ClusterId(7), partitions, replication_factor, members }
}

struct ClusterTest {
    group: GroupState,
    state: ClusterState,
    /// Every replica seen so far, with its Raft group and node.
    replicas_seen: BTreeMap<ReplicaId, (GroupId, NodeId)>,
}

impl ClusterTest {
    fn begin(genesis: Genesis, level: FeatureLevel) -> Self {
        let state = genesis.begin_at(level).expect("a genesis within the rules");
        let group = GroupState::initial(Configuration::default());
        let mut test = ClusterTest { group, state, replicas_seen: BTreeMap::new() };
        test.upgrade(level);
        test.change(Change::ConfirmFormed { cluster_id: ClusterId(7) });
        test
    }

    /// Applies a change and returns whether it was accepted.
    fn change(&mut self, change: Change) -> bool {
        let mut cluster = Some(self.state.clone());
        let index = LogIndex(self.group.applied.0 + 1);
        let entry = Committed { index, term: Term(6), content: Content::Command(change) };
        let batch = &mut WriteBatch::default();
        let answers = apply_cluster(&mut self.group, &mut cluster, &[entry], batch);
        let state = cluster.expect("a cluster does not vanish");

        let accepted = answers.iter().all(Result::is_ok);
        assert!(accepted || state == self.state, "{answers:?} changed the state");
        assert_eq!(state.revision, self.state.revision + u64::from(state != self.state));
        assert!(state.next_node_id >= self.state.next_node_id);
        assert!(state.next_replica_id >= self.state.next_replica_id);
        assert!(state.next_group_id >= self.state.next_group_id);
        assert!(state.groups().all(|group| !self.state.is_dissolved(group)));

        self.state = state;
        accepted
    }

    fn apply_event(&mut self, input: &mut Input<'_>) {
        match input.below(24) {
            0 => self.join(input),
            1 | 2 => {
                let nodes = self.nodes(input);
                self.change(Change::SetDraining { nodes });
            }
            3 => {
                let node = self.node(input);
                self.change(Change::SetLost { node, lost: input.flag() });
            }
            4 => {
                let node = self.node(input);
                self.change(Change::RemoveMember { node });
            }
            5 => {
                let replication_factor = *input.choose(&[1, 3, 5, 0, 2]);
                self.change(Change::SetReplicationFactor { replication_factor });
            }
            6 => {
                let max_moves = input.below(6) as u32;
                let settings = RebalanceSettings {
                    paused: input.flag(),
                    max_moves,
                    ..RebalanceSettings::default()
                };
                self.change(Change::SetRebalance { settings });
            }
            7 => self.accept_loss(input),
            8 => self.move_randomly(input),
            9..12 => self.execute_plan(),
            12..16 => self.finish_job(input),
            16 => self.upgrade(*input.choose(&LEVELS)),
            17 => {
                let count = input.flag().then(|| input.below(10) as u16);
                self.change(Change::SetRaftGroups { count });
            }
            18 => self.hand_over_randomly(input),
            19..22 => self.finish_handover(input),
            22 => self.update_draining(input),
            _ => self.update_rebalance(input),
        }
    }

    fn upgrade(&mut self, level: FeatureLevel) {
        let before = self.state.feature_level;
        let prepared = self.state.members.keys().copied().collect();
        assert!(self.change(Change::SetFeatureLevel { level, prepared }));
        assert_eq!(
            self.state.feature_level,
            level.max(before),
            "the feature level never decreases"
        );
    }

    /// Starts and cancels some drains. The change requires feature level 4 and must leave all other
    /// members untouched.
    fn update_draining(&mut self, input: &mut Input<'_>) {
        let drain = self.nodes(input);
        let undo = self.nodes(input);
        let mut others = self.state.members.clone();
        others.retain(|node, _| !drain.contains(node) && !undo.contains(node));

        let accepted = self.change(Change::UpdateDraining { drain, undo });
        assert!(!accepted || self.state.feature_level >= FeatureLevel::FOURTH);
        for (node, member) in &others {
            assert_eq!(self.state.members.get(node), Some(member));
        }
    }

    /// Changes some of the rebalancing settings. The change requires feature level 4 and must leave
    /// the other settings untouched.
    fn update_rebalance(&mut self, input: &mut Input<'_>) {
        let paused = input.flag().then(|| input.flag());
        let max_moves = input.flag().then(|| input.below(6) as u32);
        let update = RebalanceUpdate { paused, max_moves, ..RebalanceUpdate::default() };

        let mut expected = self.state.rebalance;
        let is_valid = self.state.feature_level >= FeatureLevel::FOURTH && max_moves != Some(0);
        if is_valid {
            expected.paused = paused.unwrap_or(expected.paused);
            expected.max_moves = max_moves.unwrap_or(expected.max_moves);
        }

        assert_eq!(self.change(Change::UpdateRebalance { update }), is_valid);
        assert_eq!(self.state.rebalance, expected);
    }

    /// Picks a Raft group, usually one that exists.
    fn any_group(&self, input: &mut Input<'_>) -> GroupId {
        let position = input.below(self.state.groups().count() + 1);
        self.state.groups().nth(position).unwrap_or(self.state.next_group_id)
    }

    /// Starts a random handover, which the rules may reject.
    fn hand_over_randomly(&mut self, input: &mut Input<'_>) {
        let source = self.any_group(input);
        let target = input.flag().then(|| self.any_group(input));
        let owned = self.state.partitions_of(source).iter().copied();
        let partitions = owned.filter(|_| input.flag()).collect();
        let handovers = vec![PlannedHandover { source, target, partitions }];
        let based_on = self.state.revision;
        self.change(Change::StartHandovers { based_on, handovers });
    }

    fn finish_handover(&mut self, input: &mut Input<'_>) {
        let open: Vec<_> = self.state.handovers.keys().copied().collect();
        if !open.is_empty() {
            let id = *input.choose(&open);
            assert!(self.change(Change::FinishHandover { id, taken: input.below(4) > 0 }));
        }
    }

    fn join(&mut self, input: &mut Input<'_>) {
        let id = self.state.next_node_id.0;
        // Joining with an existing name replaces that member.
        let name = if input.below(4) == 0 { self.node(input).0 } else { id };
        self.change(Change::Join {
            nonce: format!("00000000-0000-0000-0000-{id:012}"),
            name: format!("n{name}"),
            peer_address: format!("n{id}:6383"),
            client_address: format!("n{id}:6384"),
            zone: (*input.choose(&ZONES)).to_owned(),
            feature_level: Some(FeatureLevel::NEWEST),
        });
    }

    /// Picks a node, usually one that exists.
    fn node(&self, input: &mut Input<'_>) -> NodeId {
        NodeId(1 + input.below(self.state.next_node_id.0 as usize) as u64)
    }

    /// Picks up to three nodes, usually ones that exist.
    fn nodes(&self, input: &mut Input<'_>) -> BTreeSet<NodeId> {
        (0..input.below(4)).map(|_| self.node(input)).collect()
    }

    fn accept_loss(&mut self, input: &mut Input<'_>) {
        let gone: BTreeSet<_> = (0..1 + input.below(3)).map(|_| self.node(input)).collect();
        let new_home = self.node(input);
        let has_no_survivor = |group: &GroupId| {
            self.state.replicas_of(*group).iter().all(|placed| gone.contains(&placed.node))
        };
        let empty =
            self.state.groups().filter(has_no_survivor).map(|group| (group, new_home)).collect();
        self.change(Change::AcceptLoss { gone, empty });
    }

    /// Starts a random move, which the rules may reject.
    fn move_randomly(&mut self, input: &mut Input<'_>) {
        let group = self.any_group(input);
        let add = input.flag().then(|| self.node(input));
        let placed = self.state.replicas_of(group);
        let chosen = placed.get(input.below(5)).map(|placed| placed.replica);
        let moves = vec![Move { group, add, remove: chosen.filter(|_| input.flag()) }];
        let based_on = self.state.revision;
        self.change(Change::StartMoves { based_on, moves });
    }

    /// Executes the planner's plan and checks that every part of it is accepted.
    fn execute_plan(&mut self) {
        let Plan { moves, handovers, undo, leaders, .. } =
            plan_moves(&self.state, &BalancerInput::default());
        let based_on = self.state.revision;
        assert!(self.change(Change::StartMoves { based_on, moves: moves.clone() }), "{moves:?}");

        if !handovers.is_empty() {
            let based_on = self.state.revision;
            assert!(self.change(Change::StartHandovers { based_on, handovers }));
        }

        for (group, job) in undo {
            assert!(self.change(Change::UndoMove { group, job }));
        }

        let based_on = self.state.revision;
        assert!(self.change(Change::PreferLeaders { based_on, leaders }));
    }

    fn finish_job(&mut self, input: &mut Input<'_>) {
        let jobs: Vec<(GroupId, MoveJob)> = self.state.jobs.iter().map(|(g, j)| (*g, *j)).collect();
        if jobs.is_empty() {
            return;
        }
        let (group, job) = *input.choose(&jobs);
        let undone = job.undo && input.flag();
        let stale = input.below(8) == 0;
        let id = if stale { job.id + 1 } else { job.id };
        let as_of = Position { term: Term(1), index: LogIndex(input.below(100) as u64) };
        assert!(self.change(Change::FinishMove { group, job: id, undone, bytes: 10, as_of }));
        assert_eq!(self.state.jobs.contains_key(&group), stale);
    }

    fn check(&mut self) {
        let state = &self.state;
        let owned: usize = state.groups().map(|group| state.partitions_of(group).len()).sum();
        assert_eq!(owned, usize::from(state.partitions));
        for partition in (0..state.partitions).map(PartitionId) {
            assert!(state.partitions_of(state.group_of(partition)).contains(&partition));
        }

        for open in state.handovers.values() {
            assert!(open.partitions.is_subset(state.partitions_of(open.source)), "{open:?}");
            assert_eq!(state.nodes_of(open.source), state.nodes_of(open.target));
            assert!([open.source, open.target].iter().all(|group| !state.jobs.contains_key(group)));
        }

        for group in state.groups() {
            let job = state.jobs.get(&group);
            let replicas = state.replicas_of(group);
            let named: Vec<Placement> =
                replicas.iter().copied().chain(job.and_then(|job| job.add)).collect();
            let nodes: BTreeSet<NodeId> = named.iter().map(|placed| placed.node).collect();
            assert_eq!(nodes.len(), named.len(), "group {group}: {named:?}");
            assert!(!replicas.is_empty(), "group {group} has no replica");
            assert!(nodes.iter().all(|node| state.members.contains_key(node)), "{named:?}");

            for placed in named {
                assert!(placed.replica < state.next_replica_id);
                let home = (group, placed.node);
                assert_eq!(
                    *self.replicas_seen.entry(placed.replica).or_insert(home),
                    home,
                    "{placed:?}"
                );
                assert_eq!(state.node_of(group, placed.replica), Some(placed.node));
                let birth = state
                    .initial_replica_state(group, placed.replica)
                    .map(|birth| birth.configuration);
                assert!(birth.is_none_or(|first| first.voters.contains(&placed.replica)));
            }
        }

        assert!(state.jobs.keys().all(|group| !state.replicas_of(*group).is_empty()));
    }
}
