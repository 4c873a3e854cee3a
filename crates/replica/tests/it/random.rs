//! A seeded simulation of one Raft group under random faults.
//!
//! The simulation drops, duplicates and reorders messages, partitions the network, and transfers
//! leadership. It crashes replicas at any point in a round, which loses their unsynced writes. At
//! all times there must be at most one leader per term, the logs must match, no committed entry may
//! be lost, and reads must be linearizable. The group must recover once the faults stop.
//!
//! A failing run prints its seed. Use `FLIN_REPLICA_SEED=seed cargo test -p flin-replica
//! random` to run only that seed, and `FLIN_REPLICA_SEEDS=count` to run more seeds.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_replica::Role;
use flin_storage::ids::{LogIndex, ReplicaId, Term};

use crate::cluster::{Cluster, CrashPoint, Event, InFlight};
use crate::rng::{Rng, Seeds};
use crate::safety::{Committed, SafetyChecker, check_logs};

const SEEDS: u64 = 200;
const STEPS: usize = 800;

#[test]
fn three_replicas_lose_nothing_under_random_faults() {
    run_seeds(3);
}

#[test]
fn five_replicas_lose_nothing_under_random_faults() {
    run_seeds(5);
}

#[test]
fn same_seed_leads_to_the_same_run() {
    for seed in [1, 77] {
        assert_eq!(Simulation::run(3, seed), Simulation::run(3, seed));
    }
    assert_ne!(Simulation::run(3, 1), Simulation::run(3, 2));
}

fn run_seeds(replicas: u64) {
    let seeds = Seeds::from_environment(SEEDS);
    let mut totals = Totals::default();
    seeds.run(&format!("{replicas} replicas"), |seed| {
        totals.add(&Simulation::run(replicas, seed).totals);
    });

    // Check that the runs had enough activity, since an idle group would pass trivially.
    if !seeds.chosen {
        let count = seeds.count();
        println!("{replicas} replicas, {count} seeds: {totals:?}");
        let Totals { leaders, writes, reads, crashes, snapshots, transfers } = totals;
        assert!(leaders > 2 * count && writes > 20 * count && reads > 4 * count, "{totals:?}");
        assert!(crashes > 2 * count && snapshots > count / 4 && transfers > count, "{totals:?}");
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Totals {
    leaders: u64,
    writes: u64,
    reads: u64,
    crashes: u64,
    snapshots: u64,
    transfers: u64,
}

impl Totals {
    fn add(&mut self, other: &Totals) {
        self.leaders += other.leaders;
        self.writes += other.writes;
        self.reads += other.reads;
        self.crashes += other.crashes;
        self.snapshots += other.snapshots;
        self.transfers += other.transfers;
    }
}

/// The outcome of a run, used to compare runs with each other.
#[derive(Debug, PartialEq, Eq)]
struct Run {
    totals: Totals,
    committed: BTreeMap<LogIndex, Committed>,
    leaders: BTreeMap<Term, ReplicaId>,
}

struct Read {
    /// The highest index that any replica had applied when the read began. The read must observe
    /// this entry.
    floor: LogIndex,
    index: Option<LogIndex>,
}

struct Simulation {
    rng: Rng,
    cluster: Cluster,
    /// The side of the network partition that each replica is on.
    side: BTreeMap<ReplicaId, usize>,
    safety: SafetyChecker,
    reads: BTreeMap<(ReplicaId, u64), Read>,
    /// The last read context that each running replica used.
    contexts: BTreeMap<ReplicaId, u64>,
    counter: u64,
    totals: Totals,
}

impl Simulation {
    fn run(replicas: u64, seed: u64) -> Run {
        let mut simulation = Simulation {
            rng: Rng::new(seed),
            cluster: Cluster::new(replicas, seed),
            side: BTreeMap::new(),
            safety: SafetyChecker::default(),
            reads: BTreeMap::new(),
            contexts: BTreeMap::new(),
            counter: 0,
            totals: Totals::default(),
        };

        for step in 0..STEPS {
            simulation.step();
            if step % 40 == 0 {
                check_logs(&simulation.cluster);
            }
        }

        simulation.recover();
        check_logs(&simulation.cluster);
        for member in simulation.cluster.members.values() {
            simulation.safety.check_state(member.id, &member.state);
        }

        let SafetyChecker { committed, leaders, .. } = simulation.safety;
        Run { totals: simulation.totals, committed, leaders }
    }

    fn any_replica(&mut self) -> ReplicaId {
        ReplicaId(1 + self.rng.below(self.cluster.members.len()) as u64)
    }

    fn step(&mut self) {
        let id = self.any_replica();
        let running = self.cluster.members[&id].replica.is_some();
        match self.rng.below(100) {
            0..66 => self.deliver(),
            66..76 => self.tick(),
            76..86 => self.propose(id),
            86..91 if running => self.read(id),
            91..94 => self.crash_or_start(id),
            94..95 => self.partition_or_heal(),
            95..96 => self.transfer(),
            96..98 if running => {
                let left = self.rng.below(4) as u64;
                self.cluster.compact(id, left);
            }
            98..99 if running => {
                let peer = self.any_replica();
                self.cluster.replica(id).report_unreachable(peer);
            }
            _ => {}
        }
    }

    /// Ticks most replicas but skips some, to simulate clock drift.
    fn tick(&mut self) {
        let ids: Vec<_> = self.cluster.members.keys().copied().collect();
        for id in ids {
            let running = self.cluster.members[&id].replica.is_some();
            if running && self.rng.percent(75) {
                self.cluster.replica(id).tick(0);
                self.maybe_run(id);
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
            self.deliver_in_flight(in_flight, lost);
        }
    }

    fn deliver_in_flight(&mut self, in_flight: InFlight, lost: bool) {
        let to = in_flight.message.to;
        let snapshot = in_flight.message.is_snapshot();
        if lost {
            return self.cluster.drop_message(in_flight);
        }
        self.cluster.deliver(in_flight).ok();
        if snapshot {
            self.run_ready_loop(to);
        } else {
            self.maybe_run(to);
        }
    }

    fn connected(&self, in_flight: &InFlight) -> bool {
        let side = |id| self.side.get(&id).copied().unwrap_or(0);
        side(in_flight.message.from) == side(in_flight.message.to)
    }

    fn propose(&mut self, id: ReplicaId) {
        // Usually propose on the leader, where the proposal can succeed.
        let id = if self.rng.percent(80) { self.cluster.leader().unwrap_or(id) } else { id };
        if self.cluster.members[&id].replica.is_none() {
            return;
        }

        for _ in 0..=self.rng.below(3) {
            self.counter += 1;
            let length = 8 + self.rng.below(60);
            let data = Bytes::from(format!("{:0length$}", self.counter));
            let replica = self.cluster.replica(id);
            if let Ok(index) = replica.propose(data.clone()) {
                let term = replica.status().term;
                self.safety.record_proposal(id, index, term, data);
            }
        }
        self.maybe_run(id);
    }

    fn read(&mut self, id: ReplicaId) {
        // A restart resets the counter, so the replica sees the same contexts again.
        let context = self.contexts.entry(id).or_default();
        *context += 1;
        let context = *context;
        if self.cluster.replica(id).read_index(context).is_ok() {
            self.reads.insert((id, context), Read { floor: self.safety.floor, index: None });
        }
        self.maybe_run(id);
    }

    fn crash_or_start(&mut self, id: ReplicaId) {
        if self.cluster.members[&id].replica.is_none() {
            self.cluster.start(id);
            self.run_ready_loop(id);
        } else if self.rng.percent(40) {
            self.cluster.crash(id, 0);
            self.on_crash(id);
        }
    }

    fn on_crash(&mut self, id: ReplicaId) {
        self.totals.crashes += 1;
        self.reads.retain(|(reader, _), _| *reader != id);
        self.contexts.remove(&id);
    }

    fn partition_or_heal(&mut self) {
        if self.rng.percent(50) {
            self.side.clear();
            return;
        }
        let ids: Vec<_> = self.cluster.members.keys().copied().collect();
        for id in ids {
            let side = self.rng.below(2);
            self.side.insert(id, side);
        }
    }

    fn transfer(&mut self) {
        let to = self.any_replica();
        if let Some(leader) = self.cluster.leader()
            && self.cluster.replica(leader).transfer_leader(to)
        {
            self.totals.transfers += 1;
            self.maybe_run(leader);
        }
    }

    /// Usually runs the ready loop, but sometimes defers it so that one round handles several
    /// inputs.
    fn maybe_run(&mut self, id: ReplicaId) {
        if self.rng.percent(80) {
            self.run_ready_loop(id);
        }
    }

    fn run_ready_loop(&mut self, id: ReplicaId) {
        if self.cluster.members.get(&id).is_none_or(|member| member.replica.is_none()) {
            return;
        }

        let crash_point = match self.rng.below(800) {
            0 => Some(CrashPoint::BeforeInstall),
            1 => Some(CrashPoint::AfterInstall),
            2 => Some(CrashPoint::AfterWrite),
            3 => Some(CrashPoint::AfterSync),
            _ => None,
        };

        let events = self.cluster.run_ready_loop(id, crash_point);
        let crashed = self.cluster.members[&id].replica.is_none();
        for event in events {
            self.handle_event(id, event);
        }

        if crashed {
            self.on_crash(id);
        }
        self.answer_reads(id);
    }

    fn handle_event(&mut self, id: ReplicaId, event: Event) {
        match event {
            Event::Role(change) if change.role == Role::Leader => {
                self.safety.check_new_leader(id, change);
                self.totals.leaders += 1;
            }
            Event::Role(_) => {}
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
            Event::Read(read) => {
                // A duplicated message produces two responses. Only the first one counts.
                if let Some(pending) = self.reads.get_mut(&(id, read.context)) {
                    pending.index.get_or_insert(read.index);
                }
            }
        }
    }

    fn answer_reads(&mut self, id: ReplicaId) {
        let applied = self.cluster.members[&id].state.index;
        let mut answered = 0;
        self.reads.retain(|(reader, context), read| {
            let due = *reader == id && read.index.is_some_and(|index| index <= applied);
            if due {
                let floor = read.floor;
                assert!(applied >= floor, "read {context} on {id} saw {applied} after {floor}");
                answered += 1;
            }
            !due
        });
        self.totals.reads += answered;
    }

    /// Stops all faults, and checks that the group elects a leader, commits an entry and brings all
    /// replicas to the same state.
    fn recover(&mut self) {
        self.side.clear();
        let ids: Vec<_> = self.cluster.members.keys().copied().collect();
        for id in &ids {
            if self.cluster.members[id].replica.is_none() {
                self.cluster.start(*id);
            }
        }

        let last = Bytes::from_static(b"the last");
        for round in 0..400 {
            for id in &ids {
                self.cluster.replica(*id).tick(0);
                self.work_without_faults(*id);
            }

            for _ in 0..50 {
                let messages = std::mem::take(&mut self.cluster.network);
                for in_flight in messages {
                    let to = in_flight.message.to;
                    self.cluster.deliver(in_flight).ok();
                    self.work_without_faults(to);
                }
            }

            if let Some(index) = self.safety.index_of(&last) {
                if self.cluster.members.values().all(|member| member.state.index >= index) {
                    return;
                }
            } else if let Some(leader) = self.cluster.leader()
                && round % 40 == 0
            {
                // Propose repeatedly, because the first attempt may go to a deposed leader.
                self.cluster.replica(leader).propose(last.clone()).ok();
                self.work_without_faults(leader);
            }
        }

        let status = |id: &ReplicaId| self.cluster.members[id].replica.as_ref().map(|r| r.status());
        let all: BTreeMap<_, _> = ids.iter().map(|id| (id, status(id))).collect();
        panic!("the group did not recover: {all:#?}");
    }

    fn work_without_faults(&mut self, id: ReplicaId) {
        for event in self.cluster.run_ready_loop(id, None) {
            self.handle_event(id, event);
        }
        self.answer_reads(id);
    }
}
