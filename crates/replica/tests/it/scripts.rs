//! Golden script tests for a cluster of replicas. Run them with `UPDATE_GOLDENFILES=1` to record
//! the current output.

use std::error::Error;
use std::fmt::Write as _;

use bytes::Bytes;
use flin_meta::{MoveJob, Placement};
use flin_replica::{MoveStep, next_move_step};
use flin_storage::ids::{LogIndex, NodeId, ReplicaId, Term};
use flin_storage::log::{EntryKind, INITIAL_INDEX, Log};
use flin_storage::membership::{Configuration, ConfigurationChange};

use crate::cluster::{Cluster, Event, GROUP, InFlight};
use crate::notation::{change, describe, members};

macro_rules! scripts {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() -> std::io::Result<()> {
                let path = concat!("tests/scripts/", stringify!($name));
                goldenscript::run(&mut ScriptRunner::default(), path)
            }
        )*
    };
}

scripts! {
    election
    replication
    leader_loss
    pre_vote
    read_index
    transfer
    snapshot
    restart
    disorder
    limits
    sole_replica
    exchange
    taken_back
    sole_replica_moves
    forgotten_commit
    lease
}

/// A script command. The `from`, `to` and `kind` arguments filter the in-flight messages that a
/// command affects. By default, all messages match.
#[derive(goldenscript::Command)]
enum Command {
    /// Starts a cluster with the given number of replicas.
    Cluster {
        #[arg(key)]
        replicas: u64,
        #[arg(key)]
        seed: Option<u64>,
    },
    /// Ticks all replicas the given number of times, and delivers all messages after each tick.
    Run(u64),
    /// Proposes entries of the given size until a proposal is rejected. Does not deliver any
    /// messages.
    Flood {
        id: u64,
        #[arg(key)]
        bytes: usize,
    },
    /// Makes a replica campaign.
    Campaign(u64),
    /// Ticks one replica, or all replicas if `id` is omitted.
    Tick {
        #[arg(key)]
        id: Option<u64>,
        #[arg(key)]
        times: Option<u64>,
    },
    /// Proposes entries on a replica.
    Propose { id: u64, data: Vec<String> },
    /// Delivers the messages that are currently in flight, in order. Any new messages that result
    /// stay in flight.
    Deliver {
        #[arg(key)]
        from: Option<u64>,
        #[arg(key)]
        to: Option<u64>,
        #[arg(key)]
        kind: Option<String>,
    },
    /// Delivers messages until none are in flight. Prints the replicas' events, but not the
    /// messages.
    Settle,
    /// Drops in-flight messages.
    Drop {
        #[arg(key)]
        from: Option<u64>,
        #[arg(key)]
        to: Option<u64>,
        #[arg(key)]
        kind: Option<String>,
    },
    /// Duplicates every message in flight.
    Double,
    /// Reverses the order of the messages in flight.
    Reverse,
    /// Isolates the given replicas by dropping all messages to and from them.
    Isolate(Vec<u64>),
    /// Partitions the network between the given replicas and all other replicas.
    Part(Vec<u64>),
    /// Reconnects all replicas.
    Heal,
    /// Creates a replica that has no snapshot yet, on the node with the same id.
    Join(u64),
    /// Removes a replica permanently.
    Destroy(u64),
    /// Proposes a configuration change: `add 4`, `remove 4`, `exchange 4 for 1` or `leave`.
    Change { id: u64, what: Vec<String> },
    /// Prints the leader's next step for a move job, and proposes the step if it is a configuration
    /// change.
    Next {
        id: u64,
        #[arg(key)]
        add: Option<u64>,
        #[arg(key)]
        remove: Option<u64>,
        #[arg(key)]
        undo: Option<bool>,
    },
    /// Crashes a replica.
    Crash(u64),
    /// Restarts a crashed replica.
    Start(u64),
    /// Requests a read index on a replica, with the given context.
    Read(u64, u64),
    /// Prints whether a read index response would currently grant a lease.
    Lease(u64),
    /// Transfers leadership from one replica to another.
    Transfer(u64, u64),
    /// Makes a replica's state durable, and compacts its log up to the applied index.
    Compact(u64),
    /// Prints the status of every replica.
    Status,
    /// Prints what each replica has applied.
    State,
    /// Prints the configuration that each replica has applied.
    Members,
}

#[derive(Default)]
struct ScriptRunner {
    cluster: Option<Cluster>,
    isolated: Vec<ReplicaId>,
    parted: Vec<ReplicaId>,
}

impl goldenscript::Runner for ScriptRunner {
    type Command = Command;

    fn run(
        &mut self,
        command: &Command,
        _: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut out = String::new();
        match command {
            Command::Cluster { replicas, seed } => {
                self.cluster = Some(Cluster::new(*replicas, seed.unwrap_or(0)));
            }
            Command::Run(times) => {
                for _ in 0..*times {
                    self.tick(None, &mut out);
                    self.settle(&mut out);
                }
            }
            Command::Flood { id, bytes } => {
                let replica = self.cluster().replica(ReplicaId(*id));
                let data = Bytes::from(vec![b'x'; *bytes]);
                let accepted = std::iter::repeat_with(|| replica.propose(data.clone()))
                    .take_while(Result::is_ok);
                writeln!(out, "{id} took {} of {bytes} bytes", accepted.count())?;
                self.run_ready_loop(*id, &mut out);
            }
            Command::Campaign(id) => {
                self.cluster().replica(ReplicaId(*id)).campaign();
                self.run_ready_loop(*id, &mut out);
            }
            Command::Tick { id, times } => {
                for _ in 0..times.unwrap_or(1) {
                    self.tick(*id, &mut out);
                }
            }
            Command::Propose { id, data } => {
                for data in data {
                    let data = Bytes::from(data.clone());
                    match self.cluster().replica(ReplicaId(*id)).propose(data) {
                        Ok(index) => writeln!(out, "{id} proposed {index}")?,
                        Err(error) => writeln!(out, "{id} refused: {error}")?,
                    }
                }
                self.run_ready_loop(*id, &mut out);
            }
            Command::Deliver { from, to, kind } => {
                for in_flight in self.take(*from, *to, kind.as_deref()) {
                    writeln!(out, "{}", describe(&in_flight))?;
                    self.deliver(in_flight, &mut out);
                }
            }
            Command::Settle => self.settle(&mut out),
            Command::Drop { from, to, kind } => {
                for in_flight in self.take(*from, *to, kind.as_deref()) {
                    writeln!(out, "lost {}", describe(&in_flight))?;
                    let from = in_flight.message.from;
                    self.cluster().drop_message(in_flight);
                    self.run_ready_loop(from.0, &mut out);
                }
            }
            Command::Double => {
                let network = &mut self.cluster().network;
                *network = network.iter().flat_map(|p| [p.clone(), p.clone()]).collect();
            }
            Command::Reverse => self.cluster().network.reverse(),
            Command::Isolate(ids) => self.isolated = ids.iter().copied().map(ReplicaId).collect(),
            Command::Part(ids) => self.parted = ids.iter().copied().map(ReplicaId).collect(),
            Command::Heal => {
                self.isolated.clear();
                self.parted.clear();
            }
            Command::Join(id) => {
                let index = LogIndex(0);
                let term = Term(0);
                self.cluster().add(ReplicaId(*id), index, term, Configuration::default());
            }
            Command::Destroy(id) => self.cluster().destroy(ReplicaId(*id)),
            Command::Change { id, what } => {
                let change = change(what).ok_or("no such change")?;
                self.change(*id, &change, &mut out)?;
            }
            Command::Next { id, add, remove, undo } => {
                let place = |id: u64| Placement { replica: ReplicaId(id), node: NodeId(id) };
                let add = add.map(place);
                let remove = remove.map(place);
                let job = MoveJob { id: 1, add, remove, undo: undo.unwrap_or(false) };
                let replica = self.cluster().replica(ReplicaId(*id));
                let status = replica.status();
                let known = replica.configuration().clone();
                match next_move_step(&status, &known, ReplicaId(*id), Some(&job)) {
                    MoveStep::Propose(change) => self.change(*id, &change, &mut out)?,
                    step => writeln!(out, "{id} should {step:?}")?,
                }
            }
            Command::Crash(id) => self.cluster().crash(ReplicaId(*id), 0),
            Command::Start(id) => {
                self.cluster().start(ReplicaId(*id));
                self.run_ready_loop(*id, &mut out);
            }
            Command::Read(id, context) => {
                match self.cluster().replica(ReplicaId(*id)).read_index(*context) {
                    Ok(()) => writeln!(out, "{id} asked for {context}")?,
                    Err(error) => writeln!(out, "{id} refused: {error}")?,
                }
                self.run_ready_loop(*id, &mut out);
            }
            Command::Lease(id) => {
                let may = self.cluster().replica(ReplicaId(*id)).may_lease();
                writeln!(out, "{id} {}", if may { "may lease" } else { "may not lease" })?;
            }
            Command::Transfer(from, to) => {
                let began =
                    self.cluster().replica(ReplicaId(*from)).transfer_leader(ReplicaId(*to));
                writeln!(out, "{from} {}", if began { "began" } else { "did not begin" })?;
                self.run_ready_loop(*from, &mut out);
            }
            Command::Compact(id) => {
                self.cluster().compact(ReplicaId(*id), 0);
                let first = self.cluster().member(ReplicaId(*id)).log.first_index(GROUP);
                writeln!(out, "{id} log begins at {first}")?;
            }
            Command::Status => self.status(&mut out)?,
            Command::State => self.state(&mut out)?,
            Command::Members => self.members(&mut out)?,
        }
        Ok(out)
    }
}

impl ScriptRunner {
    fn cluster(&mut self) -> &mut Cluster {
        self.cluster.as_mut().expect("the script begins with `cluster`")
    }

    fn ids(&mut self) -> Vec<ReplicaId> {
        self.cluster().members.keys().copied().collect()
    }

    fn tick(&mut self, only: Option<u64>, out: &mut String) {
        for id in self.ids() {
            if only.is_some_and(|only| only != id.0) {
                continue;
            }
            if let Some(replica) = &mut self.cluster().member(id).replica {
                replica.tick(0);
                self.run_ready_loop(id.0, out);
            }
        }
    }

    fn settle(&mut self, out: &mut String) {
        for _ in 0..100 {
            let messages = self.take(None, None, None);
            if messages.is_empty() {
                return;
            }
            messages.into_iter().for_each(|in_flight| self.deliver(in_flight, out));
        }
        panic!("the cluster does not settle");
    }

    fn deliver(&mut self, in_flight: InFlight, out: &mut String) {
        let from = in_flight.message.from;
        let to = in_flight.message.to;
        let is_isolated = |id| self.isolated.contains(&id);
        let side = |id| self.parted.contains(&id);
        if is_isolated(from) || is_isolated(to) || side(from) != side(to) {
            self.cluster().drop_message(in_flight);
        } else if let Err(error) = self.cluster().deliver(in_flight) {
            writeln!(out, "{to} dropped it: {error}").unwrap();
        }
        self.run_ready_loop(to.0, out);
        self.run_ready_loop(from.0, out);
    }

    /// Removes the matching messages from the network and returns them.
    fn take(&mut self, from: Option<u64>, to: Option<u64>, kind: Option<&str>) -> Vec<InFlight> {
        let network = std::mem::take(&mut self.cluster().network);
        let (taken, left) = network.into_iter().partition(|in_flight| {
            from.is_none_or(|from| in_flight.message.from.0 == from)
                && to.is_none_or(|to| in_flight.message.to.0 == to)
                && kind.is_none_or(|kind| in_flight.message.kind() == kind)
        });
        self.cluster().network = left;
        taken
    }

    fn run_ready_loop(&mut self, id: u64, out: &mut String) {
        for event in self.cluster().run_ready_loop(ReplicaId(id), None) {
            match event {
                Event::Role(change) => {
                    let leader = change.leader.map_or("nobody".to_owned(), |id| id.to_string());
                    let role = change.role;
                    let term = change.term;
                    writeln!(out, "{id} is {role} in term {term}, leader {leader}")
                }
                Event::Applied(entry, configuration) if entry.kind == EntryKind::Configuration => {
                    let index = entry.index;
                    let term = entry.term;
                    writeln!(
                        out,
                        "{id} applied {index} of term {term}: {}",
                        members(&configuration)
                    )
                }
                Event::Applied(entry, _) => {
                    let data = String::from_utf8_lossy(&entry.data);
                    let data = if data.len() > 20 { "..." } else { &data };
                    writeln!(out, "{id} applied {} of term {} {data:?}", entry.index, entry.term)
                }
                Event::Read(read) => {
                    writeln!(out, "{id} may read {} at {}", read.context, read.index)
                }
                Event::Installed(index) => writeln!(out, "{id} installed a snapshot at {index}"),
            }
            .unwrap();
        }
    }

    fn change(
        &mut self,
        id: u64,
        change: &ConfigurationChange,
        out: &mut String,
    ) -> Result<(), Box<dyn Error>> {
        match self.cluster().replica(ReplicaId(id)).propose_configuration(change) {
            Ok(index) => writeln!(out, "{id} proposed {index}: {change:?}")?,
            Err(error) => writeln!(out, "{id} refused: {error}")?,
        }
        self.run_ready_loop(id, out);
        Ok(())
    }

    fn status(&mut self, out: &mut String) -> Result<(), Box<dyn Error>> {
        for member in self.cluster().members.values() {
            let id = member.id;
            let Some(replica) = &member.replica else {
                writeln!(out, "{id} down")?;
                continue;
            };

            let s = replica.status();
            let leader = s.leader.map_or("nobody".to_owned(), |id| id.to_string());
            write!(out, "{id} {} term={} leader={leader}", s.role, s.term)?;
            write!(out, " last={} commit={} applied={}", s.last, s.commit, s.applied_to)?;

            for peer in &s.peers {
                write!(out, " {}:{}", peer.replica, peer.matched)?;
                write!(out, "{}", if peer.active { "" } else { ",silent" })?;
                write!(out, "{}", if peer.caught_up { "" } else { ",behind" })?;
                write!(out, "{}", if peer.in_snapshot { ",snapshot" } else { "" })?;
            }
            writeln!(out)?;
        }
        Ok(())
    }

    fn state(&mut self, out: &mut String) -> Result<(), Box<dyn Error>> {
        for member in self.cluster().members.values() {
            let commands: Vec<_> = member
                .state
                .commands
                .iter()
                .map(|(_, data)| String::from_utf8_lossy(data))
                .collect();
            writeln!(out, "{} {}", member.id, commands.join(" "))?;
        }
        Ok(())
    }
}

impl ScriptRunner {
    fn members(&mut self, out: &mut String) -> Result<(), Box<dyn Error>> {
        for member in self.cluster().members.values() {
            let Some(replica) = &member.replica else {
                writeln!(out, "{} down", member.id)?;
                continue;
            };
            let settled = if replica.status().configuration_settled { ", settled" } else { "" };
            writeln!(out, "{} {}{settled}", member.id, members(replica.configuration()))?;
        }
        Ok(())
    }
}

#[test]
fn cluster_starts_after_the_initial_index() {
    let cluster = Cluster::new(3, 0);
    for member in cluster.members.values() {
        assert_eq!(member.replica.as_ref().unwrap().status().commit, INITIAL_INDEX);
    }
}
