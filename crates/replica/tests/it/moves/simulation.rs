//! Simulates five nodes and generates the random events of a run.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_replica::{MoveStep, ProposeError, Role, Status, StepError, next_move_step};
use flin_storage::ids::{LogIndex, NodeId, ReplicaId, Term};
use flin_storage::log::Log;
use flin_storage::membership::{Configuration, ConfigurationChange};

use super::plan::{MetaState, NODES};
use crate::cluster::{Cluster, CrashPoint, Event, GROUP, InFlight};
use crate::rng::Rng;
use crate::safety::{Committed, SafetyChecker, check_logs};

const STEPS: usize = 1600;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub done: u64,
    pub undone: u64,
    pub transferred: u64,
    pub steps: u64,
    pub snapshots: u64,
    pub crashes: u64,
    pub deaths: u64,
    pub writes: u64,
}

impl Totals {
    pub fn add(&mut self, other: &Totals) {
        self.done += other.done;
        self.undone += other.undone;
        self.transferred += other.transferred;
        self.steps += other.steps;
        self.snapshots += other.snapshots;
        self.crashes += other.crashes;
        self.deaths += other.deaths;
        self.writes += other.writes;
    }
}

/// The outcome of a run, used to compare runs with each other.
#[derive(Debug, PartialEq, Eq)]
pub struct Run {
    pub totals: Totals,
    committed: BTreeMap<LogIndex, Committed>,
    leaders: BTreeMap<Term, ReplicaId>,
    meta: MetaState,
}

pub struct Simulation {
    pub rng: Rng,
    pub cluster: Cluster,
    pub safety: SafetyChecker,
    /// Every state that the meta group has had, oldest first.
    meta_states: Vec<MetaState>,
    /// The position in `meta_states` of the newest state that each node has seen.
    known_meta: BTreeMap<NodeId, usize>,
    /// The node of each replica, including removed replicas.
    pub replica_nodes: BTreeMap<ReplicaId, NodeId>,
    /// The side of the network partition that each node is on.
    pub side: BTreeMap<NodeId, usize>,
    /// The node that has lost its disk, if any.
    pub dead_node: Option<NodeId>,
    counter: u64,
    pub totals: Totals,
}

impl Simulation {
    pub fn run(seed: u64) -> Run {
        let replicas = if seed.is_multiple_of(4) { 1 } else { 3 };
        let cluster = Cluster::new(replicas, seed);
        let replica_nodes = |id: u64| (ReplicaId(id), NodeId(id));
        let configuration = Configuration::from_voters((1..=replicas).map(replica_nodes));
        let mut simulation = Simulation {
            rng: Rng::new(seed),
            cluster,
            safety: SafetyChecker::default(),
            meta_states: vec![MetaState::new(&configuration)],
            known_meta: (1..=NODES).map(|node| (NodeId(node), 0)).collect(),
            replica_nodes: (1..=replicas).map(replica_nodes).collect(),
            side: BTreeMap::new(),
            dead_node: None,
            counter: 0,
            totals: Totals::default(),
        };

        for step in 0..STEPS {
            simulation.step();
            if step % 50 == 0 {
                check_logs(&simulation.cluster);
            }
        }

        simulation.recover();
        check_logs(&simulation.cluster);

        let meta = simulation.meta().clone();
        let SafetyChecker { committed, leaders, .. } = simulation.safety;
        Run { totals: simulation.totals, committed, leaders, meta }
    }

    /// Returns the latest state of the meta group.
    pub fn meta(&self) -> &MetaState {
        self.meta_states.last().unwrap()
    }

    pub fn decide(&mut self, next: Option<MetaState>) {
        self.meta_states.extend(next);
    }

    /// Returns whether every live node has seen the latest meta state.
    pub fn all_up_to_date(&self) -> bool {
        let mut living = self.known_meta.iter().filter(|(node, _)| Some(**node) != self.dead_node);
        living.all(|(_, known_meta)| *known_meta == self.meta_states.len() - 1)
    }

    pub fn begin_move(&mut self) {
        let meta = self.meta_states.last().unwrap();
        let next = meta.begin(&mut self.rng, self.dead_node);
        self.decide(next);
    }

    pub fn ids(&self) -> Vec<ReplicaId> {
        self.cluster.members.keys().copied().collect()
    }

    pub fn is_up(&self, id: ReplicaId) -> bool {
        self.cluster.members.get(&id).is_some_and(|member| member.replica.is_some())
    }

    fn step(&mut self) {
        let Some(id) = self.rng.one_of(&self.ids()) else { return };
        let node = NodeId(1 + self.rng.below(NODES as usize) as u64);
        match self.rng.below(1000) {
            0..620 => self.deliver(),
            620..740 => self.tick(),
            740..810 => self.propose(),
            810..860 => self.learn(node, false),
            860..888 => self.crash_or_start(id),
            888..895 => self.partition_or_heal(),
            895..907 => self.transfer(id),
            907..935 if self.is_up(id) => {
                let left = self.rng.below(4) as u64;
                self.cluster.compact(id, left);
            }
            935..955 if self.is_up(id) => self.cluster.flush(id),
            955..985 => self.begin_move(),
            985..988 => {
                let next = self.meta().undo();
                self.decide(next);
            }
            988..989 => self.lose_disk(node),
            989..992 if self.is_up(id) => {
                let change = ConfigurationChange::RemoveLearner { replica: ReplicaId(999) };
                assert!(self.cluster.replica(id).propose_configuration(&change).is_err());
            }
            _ => {}
        }
    }

    /// Ticks most replicas but skips some, to simulate clock drift. A leader that ticks also takes
    /// the next step of its job.
    fn tick(&mut self) {
        for id in self.ids() {
            if self.is_up(id) && self.rng.percent(75) {
                self.cluster.replica(id).tick(0);
                self.maybe_run(id);
                self.drive(id);
            }
        }
    }

    /// Delivers, drops or duplicates a few messages, usually the oldest ones. Handling several
    /// messages per step lets the group make progress.
    fn deliver(&mut self) {
        for _ in 0..=self.rng.below(8) {
            if self.cluster.network.is_empty() {
                return;
            }

            let at = match self.rng.percent(70) {
                true => 0,
                false => self.rng.below(self.cluster.network.len()),
            };
            let in_flight = self.cluster.network.remove(at);
            if self.rng.percent(4) {
                self.cluster.network.push(in_flight.clone());
            }

            let lost = self.rng.percent(4) || !self.connected(&in_flight);
            let to = in_flight.message.to;
            let snapshot = in_flight.message.is_snapshot();
            if lost {
                self.cluster.drop_message(in_flight);
                continue;
            }

            self.deliver_one(in_flight);
            if snapshot {
                self.run_ready_loop(to);
            } else {
                self.maybe_run(to);
            }
        }
    }

    pub fn deliver_one(&mut self, in_flight: InFlight) {
        let lost_log = matches!(self.cluster.deliver(in_flight), Err(StepError::LostLog { .. }));
        assert!(!lost_log, "a log lost entries");
    }

    fn connected(&self, in_flight: &InFlight) -> bool {
        let side = |id| self.side.get(self.replica_nodes.get(&id)?);
        side(in_flight.message.from) == side(in_flight.message.to)
    }

    fn propose(&mut self) {
        let Some(id) = self.cluster.leader() else { return };
        for _ in 0..=self.rng.below(3) {
            self.counter += 1;
            let data = Bytes::from(self.counter.to_string());
            let replica = self.cluster.replica(id);
            if let Ok(index) = replica.propose(data.clone()) {
                let term = replica.status().term;
                self.safety.record_proposal(id, index, term, data);
            }
        }
        self.maybe_run(id);
    }

    fn crash_or_start(&mut self, id: ReplicaId) {
        if self.dead_node == Some(self.replica_nodes[&id]) {
            return;
        }
        if self.is_up(id) {
            if self.rng.percent(25) {
                self.cluster.crash(id, 0);
                self.crashed(id);
            }
        } else {
            self.cluster.start(id);
            self.run_ready_loop(id);
        }
    }

    fn crashed(&mut self, id: ReplicaId) {
        self.totals.crashes += 1;
        let durable = self.cluster.members[&id].log.hard_state(GROUP);
        self.safety.crashed(id, durable.term);
    }

    fn partition_or_heal(&mut self) {
        self.side.clear();
        if self.rng.percent(40) {
            for node in 1..=NODES {
                self.side.insert(NodeId(node), self.rng.below(2));
            }
        }
    }

    fn transfer(&mut self, to: ReplicaId) {
        if let Some(leader) = self.cluster.leader()
            && self.cluster.replica(leader).transfer_leader(to)
        {
            self.maybe_run(leader);
        }
    }

    /// Permanently destroys the disk of `node`, provided that the group keeps a quorum without it,
    /// both now and after the current job.
    fn lose_disk(&mut self, node: NodeId) {
        let keeps_quorum = |replicas: &BTreeSet<ReplicaId>| {
            let left =
                replicas.iter().filter(|id| self.replica_nodes.get(id) != Some(&node)).count();
            replicas.is_empty() || left * 2 > replicas.len()
        };

        let goal = self.meta().goal().iter().map(|placement| placement.replica).collect();
        let known = self.cluster.members.values();
        let has_quorum = known
            .flat_map(|member| [&member.state.configuration, &member.durable.configuration])
            .all(|known| keeps_quorum(&known.voters) && keeps_quorum(&known.voters_outgoing));
        if self.dead_node.is_some() || !has_quorum || !keeps_quorum(&goal) {
            return;
        }

        self.dead_node = Some(node);
        self.totals.deaths += 1;
        for id in self.ids() {
            if self.replica_nodes[&id] == node && self.is_up(id) {
                self.cluster.crash(id, 0);
                self.crashed(id);
            }
        }
    }

    /// Advances `node` to a newer meta state, or to the latest one if `all` is set. The node then
    /// destroys the replicas that are missing from that state, and creates the ones that are new.
    pub fn learn(&mut self, node: NodeId, all: bool) {
        if self.dead_node == Some(node) {
            return;
        }

        let latest = self.meta_states.len() - 1;
        let known_meta = self.known_meta[&node];
        let next = if all { latest } else { known_meta + self.rng.below(latest - known_meta + 1) };
        self.known_meta.insert(node, next);

        let meta = self.meta_states[next].clone();
        let here: Vec<_> = meta.named().filter(|placement| placement.node == node).collect();
        for id in self.ids() {
            let named = here.iter().any(|placement| placement.replica == id);
            if self.replica_nodes[&id] == node && !named {
                self.cluster.destroy(id);
            }
        }

        for placement in here {
            let known = self.replica_nodes.insert(placement.replica, node);
            if known.is_none() {
                let index = LogIndex(0);
                let term = Term(0);
                self.cluster.add(placement.replica, index, term, Configuration::default());
            }
        }
    }

    /// Takes the next step of the move job, as a real node does for each group that it leads.
    pub fn drive(&mut self, id: ReplicaId) {
        if !self.is_up(id) {
            return;
        }

        let meta = self.meta_states[self.known_meta[&self.replica_nodes[&id]]].clone();
        let replica = self.cluster.replica(id);
        let status = replica.status();
        let configuration = replica.configuration().clone();

        match next_move_step(&status, &configuration, id, meta.job.as_ref()) {
            MoveStep::Wait => {}
            MoveStep::Propose(change) => match replica.propose_configuration(&change) {
                Ok(_) => {
                    self.totals.steps += 1;
                    self.maybe_run(id);
                }
                Err(error) => assert_eq!(error, ProposeError::Busy, "{change:?}"),
            },
            MoveStep::TransferLeader => self.transfer_leader(id, &status, &configuration, &meta),
            MoveStep::Finished { undone } => {
                let latest = self.safety.leaders.last_key_value().map(|(term, _)| *term);
                if latest == Some(status.term) && self.meta().job == meta.job {
                    let next = self.meta().finish(undone);
                    self.decide(Some(next));
                    *(if undone { &mut self.totals.undone } else { &mut self.totals.done }) += 1;
                }
            }
        }
    }

    fn transfer_leader(
        &mut self,
        id: ReplicaId,
        status: &Status,
        of: &Configuration,
        meta: &MetaState,
    ) {
        let removed = meta.job.and_then(|job| job.remove).map(|placement| placement.replica);
        let candidates: Vec<ReplicaId> = status
            .peers
            .iter()
            .filter(|peer| of.voters.contains(&peer.replica) && Some(peer.replica) != removed)
            .filter(|peer| peer.active && peer.caught_up)
            .map(|peer| peer.replica)
            .collect();
        if let Some(to) = self.rng.one_of(&candidates)
            && self.cluster.replica(id).transfer_leader(to)
        {
            self.totals.transferred += 1;
            self.maybe_run(id);
        }
    }

    /// Usually runs the ready loop, but sometimes defers it so that one round handles several
    /// inputs.
    fn maybe_run(&mut self, id: ReplicaId) {
        if self.rng.percent(80) {
            self.run_ready_loop(id);
        }
    }

    pub fn run_ready_loop(&mut self, id: ReplicaId) {
        let crash_point = match self.rng.below(600) {
            0 => Some(CrashPoint::BeforeInstall),
            1 => Some(CrashPoint::AfterInstall),
            2 => Some(CrashPoint::AfterWrite),
            3 => Some(CrashPoint::AfterSync),
            _ => None,
        };
        self.run_until(id, crash_point);
    }

    pub fn run_until(&mut self, id: ReplicaId, crash_point: Option<CrashPoint>) {
        if !self.is_up(id) {
            return;
        }

        let events = self.cluster.run_ready_loop(id, crash_point);
        if !self.is_up(id) {
            self.crashed(id);
        }
        for event in events {
            self.check(id, event);
        }

        if let Some(replica) = self.cluster.members.get(&id).and_then(|m| m.replica.as_ref())
            && replica.status().role != Role::Follower
        {
            let Configuration { voters, voters_outgoing, .. } = replica.configuration();
            let votes = voters.contains(&id) || voters_outgoing.contains(&id);
            assert!(votes, "{id} campaigns although it is not a voter");
        }
    }

    fn check(&mut self, id: ReplicaId, event: Event) {
        match event {
            Event::Role(change) if change.role == Role::Leader => {
                self.safety.check_new_leader(id, change);
                self.learn(self.replica_nodes[&id], true);
            }
            Event::Role(_) | Event::Read(_) => {}
            Event::Applied(entry, configuration) => {
                let write = self.safety.applied(id, entry, configuration);
                self.totals.writes += u64::from(write);
            }
            Event::Installed(index) => {
                assert!(
                    index <= self.safety.floor,
                    "{id} installed a state that no replica applied"
                );
                self.totals.snapshots += 1;
            }
        }
    }
}
