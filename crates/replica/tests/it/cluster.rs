//! An in-memory cluster of replicas with a simulated network, disks and state machines. It runs the
//! ready loop of one replica at a time, and the tests control everything else.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use flin_replica::{
    Message, Options, ReadState, Ready, Replica, Role, RoleChange, SnapshotHead, StepError,
    configuration_change, repair_log, snapshot_message,
};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId, Term};
use flin_storage::log::{Entry, EntryKind, INITIAL_INDEX, INITIAL_TERM, Log, LogEdit};
use flin_storage::membership::Configuration;
use prost::Message as _;
use raft::eraftpb::{self, MessageType};

use crate::memory_log::MemoryLog;

pub const GROUP: GroupId = GroupId(1);

/// A state machine that records every command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub index: LogIndex,
    pub term: Term,
    pub configuration: Configuration,
    pub commands: Vec<(LogIndex, Bytes)>,
}

/// A message in flight. A snapshot message also carries the state.
#[derive(Clone)]
pub struct InFlight {
    pub message: Message,
    pub state: Option<State>,
}

/// An event that occurred during a round.
#[derive(Debug)]
pub enum Event {
    Role(RoleChange),
    /// An entry was applied. Includes the resulting configuration.
    Applied(Entry, Configuration),
    Read(ReadState),
    Installed(LogIndex),
}

/// The point in a round at which a replica crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashPoint {
    BeforeInstall,
    AfterInstall,
    /// The log has been written but not synced.
    AfterWrite,
    /// The log has been synced, but no acknowledgement has been sent.
    AfterSync,
}

pub struct Member {
    pub id: ReplicaId,
    pub log: Arc<MemoryLog>,
    pub replica: Option<Replica>,
    /// The in-memory state machine.
    pub state: State,
    /// The state that survives a crash.
    pub durable: State,
    staged: Option<State>,
    starts: u64,
}

pub struct Cluster {
    pub members: BTreeMap<ReplicaId, Member>,
    pub network: Vec<InFlight>,
    seed: u64,
}

impl Cluster {
    pub fn new(replicas: u64, seed: u64) -> Self {
        let ids = (1..=replicas).map(|id| (ReplicaId(id), NodeId(id)));
        let configuration = Configuration::from_voters(ids);
        let mut cluster = Cluster { members: BTreeMap::new(), network: Vec::new(), seed };
        for id in configuration.voters.clone() {
            cluster.add(id, INITIAL_INDEX, INITIAL_TERM, configuration.clone());
        }
        cluster
    }

    /// Adds a replica whose log and state begin at `index`, and starts it.
    pub fn add(&mut self, id: ReplicaId, index: LogIndex, term: Term, config: Configuration) {
        let log = Arc::new(MemoryLog::default());
        log.write(&[LogEdit::Create { group: GROUP, replica: id, index, term }]).unwrap();
        log.sync().unwrap();
        let state = State { index, term, configuration: config, commands: Vec::new() };
        let durable = state.clone();
        let member = Member { id, log, replica: None, state, durable, staged: None, starts: 0 };
        self.members.insert(id, member);
        self.start(id);
    }

    pub fn member(&mut self, id: ReplicaId) -> &mut Member {
        self.members.get_mut(&id).expect("a known replica")
    }

    pub fn replica(&mut self, id: ReplicaId) -> &mut Replica {
        self.member(id).replica.as_mut().expect("a running replica")
    }

    /// Starts a replica from its log and its durable state.
    pub fn start(&mut self, id: ReplicaId) {
        let seed = self.seed;
        let member = self.member(id);
        member.starts += 1;
        let options = options(id, seed.wrapping_mul(1000).wrapping_add(member.starts));
        let index = member.durable.index;
        let term = member.durable.term;

        if let Some(edit) = repair_log(&*member.log, GROUP, index, term).unwrap() {
            member.log.write(&[edit]).unwrap();
            member.log.sync().unwrap();
        }

        let configuration = member.durable.configuration.clone();
        let log = Arc::clone(&member.log) as Arc<dyn Log>;
        member.replica = Some(Replica::restore(options, log, configuration, index).unwrap());
    }

    /// Crashes a replica as if the power had failed. The first `kept` unsynced log records survive.
    pub fn crash(&mut self, id: ReplicaId, kept: usize) {
        let member = self.member(id);
        member.replica = None;
        member.staged = None;
        member.log.crash(kept);
        member.state = member.durable.clone();
    }

    /// Removes a replica permanently. Messages to it are lost.
    pub fn destroy(&mut self, id: ReplicaId) {
        let member = self.members.remove(&id).expect("a known replica");
        member.log.write(&[LogEdit::Remove { group: GROUP, replica: id }]).unwrap();
    }

    /// Makes a replica's state durable.
    pub fn flush(&mut self, id: ReplicaId) {
        let member = self.member(id);
        member.durable = member.state.clone();
    }

    /// Makes a replica's state durable and compacts its log, keeping the last `left` applied
    /// entries.
    pub fn compact(&mut self, id: ReplicaId, left: u64) {
        self.flush(id);
        let member = self.member(id);
        let index = LogIndex(member.durable.index.0.saturating_sub(left));
        if index >= member.log.first_index(GROUP) {
            member.log.write(&[LogEdit::Compact { group: GROUP, index }]).unwrap();
        }
    }

    /// Delivers a message if its receiver is up.
    pub fn deliver(&mut self, in_flight: InFlight) -> Result<(), StepError> {
        let from = in_flight.message.from;
        let to = in_flight.message.to;
        let snapshot = in_flight.message.is_snapshot();
        let receiver = self.members.get_mut(&to).filter(|member| member.replica.is_some());
        let Some(member) = receiver else {
            self.drop_message(in_flight);
            return Ok(());
        };

        let replica = member.replica.as_mut().expect("it runs");
        if snapshot {
            member.staged = in_flight.state;
        }
        let stepped = replica.step(in_flight.message);
        if snapshot {
            self.report_snapshot(from, to, stepped.is_ok());
        }
        stepped
    }

    /// Drops a message. If it is a snapshot, tells the sender that it did not arrive.
    pub fn drop_message(&mut self, in_flight: InFlight) {
        if in_flight.message.is_snapshot() {
            self.report_snapshot(in_flight.message.from, in_flight.message.to, false);
        }
    }

    fn report_snapshot(&mut self, from: ReplicaId, to: ReplicaId, delivered: bool) {
        let sender = self.members.get_mut(&from).and_then(|member| member.replica.as_mut());
        if let Some(sender) = sender {
            sender.report_snapshot(to, delivered);
        }
    }

    /// Runs a replica's ready loop until there is nothing left to do, or crashes the replica at
    /// `crash_point` in the first round. Returns the events that occurred.
    pub fn run_ready_loop(&mut self, id: ReplicaId, crash_point: Option<CrashPoint>) -> Vec<Event> {
        let mut events = Vec::new();
        if self.members.get(&id).is_none_or(|member| member.replica.is_none()) {
            return events;
        }

        while let Some(ready) = self.replica(id).ready().unwrap() {
            if !self.round(id, ready, crash_point, &mut events) {
                let kept = if crash_point == Some(CrashPoint::AfterWrite) {
                    self.member(id).log.unsynced() / 2
                } else {
                    0
                };
                self.crash(id, kept);
                return events;
            }
        }
        self.member(id).staged = None;
        events
    }

    fn round(
        &mut self,
        id: ReplicaId,
        ready: Ready,
        crash_point: Option<CrashPoint>,
        events: &mut Vec<Event>,
    ) -> bool {
        events.extend(ready.role_changed.map(Event::Role));
        self.send(id, ready.messages);
        if crash_point == Some(CrashPoint::BeforeInstall) {
            return false;
        }

        let member = self.member(id);
        if let Some(head) = &ready.snapshot {
            let staged = member.staged.take().expect("a snapshot is staged before it is stepped");
            assert_eq!((staged.index, staged.term), (head.index, head.term));
            assert_eq!(staged.configuration, head.configuration);
            assert!(ready.committed.is_empty());
            events.push(Event::Installed(head.index));
            member.durable = staged.clone();
            member.state = staged;
        }
        if crash_point == Some(CrashPoint::AfterInstall) {
            return false;
        }

        assert_eq!(ready.must_sync, !ready.edits.is_empty());
        if ready.must_sync {
            member.log.write(&ready.edits).unwrap();
        }
        if crash_point == Some(CrashPoint::AfterWrite) {
            return false;
        }

        if ready.must_sync {
            member.log.sync().unwrap();
        }
        if crash_point == Some(CrashPoint::AfterSync) {
            return false;
        }

        self.send(id, ready.messages_after_sync);
        let advanced = self.replica(id).advance(ready.number).unwrap();
        self.send(id, advanced.messages);
        self.apply(id, ready.committed, events);
        self.apply(id, advanced.committed, events);
        events.extend(ready.reads.into_iter().map(Event::Read));
        true
    }

    fn apply(&mut self, id: ReplicaId, committed: Vec<Entry>, events: &mut Vec<Event>) {
        let member = self.member(id);
        for entry in committed {
            let state = &mut member.state;
            assert_eq!(entry.index, state.index.next(), "replica {id} applies in order, once");
            state.index = entry.index;
            state.term = entry.term;
            match entry.kind {
                EntryKind::Command if entry.data.is_empty() => {}
                EntryKind::Command => state.commands.push((entry.index, entry.data.clone())),
                EntryKind::Configuration => {
                    let change = configuration_change(&entry.data).unwrap();
                    if let Ok(next) = state.configuration.after(&change) {
                        state.configuration = next;
                    }
                    let replica = member.replica.as_mut().expect("it runs");
                    replica.apply_configuration(entry.index, &state.configuration);
                    assert_eq!(*replica.configuration(), state.configuration);
                }
            }
            events.push(Event::Applied(entry, state.configuration.clone()));
        }

        let index = member.state.index;
        self.replica(id).applied(index);
    }

    fn send(&mut self, id: ReplicaId, messages: Vec<Message>) {
        for message in messages {
            self.check_persisted(id, &message);
            if !message.is_snapshot() {
                self.network.push(InFlight { message, state: None });
                continue;
            }

            // The state may be newer than it was when Raft created the message.
            let state = self.members[&id].state.clone();
            let index = state.index;
            let term = state.term;
            let head = SnapshotHead { index, term, configuration: state.configuration.clone() };
            let message = snapshot_message(&message, &head).unwrap();
            self.network.push(InFlight { message, state: Some(state) });
        }
    }

    /// Checks that a message reveals only state that its sender has persisted.
    fn check_persisted(&self, id: ReplicaId, message: &Message) {
        let member = &self.members[&id];
        let inner = eraftpb::Message::decode(message.bytes.slice(2..)).expect("our own message");
        if inner.msg_type == MessageType::MsgRequestVoteResponse as i32 && !inner.reject {
            assert!(member.log.durable_last(GROUP) > LogIndex(0), "{id} votes with an empty log");
        }

        let known = member.log.durable_commit(GROUP).max(member.durable.index);
        let told = LogIndex(inner.commit);
        if told > known {
            let mut changes = member.log.durable_changes(GROUP).into_iter();
            let early = changes.find(|index| *index > known && *index <= told);
            assert_eq!(early, None, "{id} announces a committed change that it could forget");
        }
    }

    /// Returns the leader with the highest term.
    pub fn leader(&self) -> Option<ReplicaId> {
        let running =
            self.members.values().filter_map(|member| Some((member.replica.as_ref()?, member.id)));
        running
            .map(|(replica, id)| (replica.status(), id))
            .filter(|(status, _)| status.role == Role::Leader)
            .max_by_key(|(status, _)| status.term)
            .map(|(_, id)| id)
    }
}

pub fn options(id: ReplicaId, seed: u64) -> Options {
    Options {
        message_bytes_max: 256,
        inflight_max: 4,
        uncommitted_bytes_max: 1024,
        committed_page_bytes_max: 64,
        ..Options::new(GROUP, id, seed)
    }
}

/// Ticks until leader stickiness allows the replica to vote again.
pub fn wait_out_leader_stickiness(replica: &mut Replica) {
    for _ in 0..options(ReplicaId(1), 0).election_ticks {
        replica.tick(0);
    }
}
