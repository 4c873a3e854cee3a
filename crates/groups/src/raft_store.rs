//! All raft groups of a node: restored from its disk, and then run by threads, or step by step in a simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use flin_meta::ClusterState;
use flin_storage::ids::{GroupId, ReplicaId, Term};
use flin_storage::log::Entry;
use flin_storage::membership::Configuration;
use tokio::sync::Notify;

use crate::clock::within;
use crate::dependencies::Dependencies;
use crate::error::Fatal;
use crate::executor::progress::ExecutorProgress;
use crate::executor::{Executor, StateMachine};
use crate::mailbox::{Groups, Input, Mailbox};
use crate::membership::hosting;
use crate::raft::group::Group;
use crate::raft::worker::Worker;
use crate::read::local::{LocalReader, disk_read_permits};
use crate::routing::in_flight::InFlightBytes;

/// The most inputs that one turn of the worker takes, so that a flood of them does not delay what must be persisted.
const INPUTS_PER_TURN: usize = 4_096;

/// The raft groups of a node, restored and not running yet.
pub struct RaftStore {
    deps: Dependencies,
    groups: Groups,
    inputs: Receiver<Input>,
    restored: hosting::RestoredGroups,
    cluster: Option<ClusterState>,
}

impl RaftStore {
    /// Restores the groups that the log and the engine of `deps` have. Inputs come from `mailbox`.
    ///
    /// # Errors
    /// [`Fatal`]: log and engine do not fit together, or cannot be read.
    pub fn open(deps: Dependencies, mailbox: Mailbox) -> Result<RaftStore, Fatal> {
        let Mailbox { groups, inputs } = mailbox;
        let (engine, log) = (&*deps.engine, &deps.log);
        let restored = hosting::restore(
            engine,
            log,
            deps.timing,
            deps.seed,
            &groups.leases,
            &deps.catch_up_window,
        )?;
        let cluster = ClusterState::load(engine)?;
        Ok(RaftStore { deps, groups, inputs, restored, cluster })
    }

    /// The meta group's state, if this node has a replica of that group.
    pub fn cluster(&self) -> Option<&ClusterState> {
        self.cluster.as_ref()
    }

    /// What threads have to run: the raft worker, and the executors, which end after it.
    pub fn threads(self) -> (RaftLoop, Vec<impl FnOnce() -> Result<(), Fatal> + Send + 'static>) {
        let (raft, executors) = self.build();
        (raft, executors.into_iter().map(|executor| move || executor.run()).collect())
    }

    /// Worker and executors on the caller's thread, run step by step.
    pub fn stepper(self) -> Stepper {
        let (raft, executors) = self.build();
        let executors = executors.into_iter().map(|executor| (executor, false)).collect();
        let mut stepper = Stepper { raft, executors };
        stepper.take_committed();
        stepper
    }

    fn build(self) -> (RaftLoop, Vec<Executor>) {
        let RaftStore { deps, groups, inputs, restored, cluster } = self;
        let progress = Arc::new(ExecutorProgress::new(deps.apply_bytes_max));
        let leases = groups.leases.clone();
        let unsent_replies = InFlightBytes::new(deps.answer_bytes_max);
        leases.set_reader(LocalReader {
            engine: deps.engine.clone(),
            clock: deps.clock.clone(),
            unsent_replies: unsent_replies.clone(),
            blocking: deps.blocking,
            disk_reads: disk_read_permits(deps.answer_bytes_max),
        });
        let queues = groups.executors.queues();
        let executor = |queue: &Arc<_>| Executor {
            engine: deps.engine.clone(),
            clock: deps.clock.clone(),
            cluster_view: deps.cluster_view.clone(),
            queue: Arc::clone(queue),
            progress: progress.clone(),
            worker: groups.clone(),
            metrics: deps.metrics.clone(),
            groups: BTreeMap::new(),
            busy: BTreeSet::new(),
            cluster: None,
            next_estimate: 0,
            evict_above_bytes: deps.evict_above_bytes,
            unsent_replies: unsent_replies.clone(),
            uncommitted_writes: InFlightBytes::new(deps.write_bytes_max / queues.len() as u64),
        };
        let mut executors: Vec<Executor> = queues.iter().map(executor).collect();
        executors[groups.executors.number_of(GroupId::META)].cluster = cluster;
        for (group, state) in restored.states {
            leases.of(group).publish(&state);
            executors[groups.executors.number_of(group)]
                .groups
                .insert(group, StateMachine::new(state));
        }
        let worker = Worker::new(deps, progress, groups.executors, leases, restored.groups);
        // Peers learn how long a lease may be before they get an answer that grants one.
        worker.report();
        (RaftLoop { worker, inputs, next: None, has_inputs: groups.has_inputs }, executors)
    }
}

/// The event loop of the raft worker. Its thread calls [`RaftLoop::turn`] and [`RaftLoop::idle`] in turns, and can serve sockets
/// during the latter.
pub struct RaftLoop {
    worker: Worker,
    inputs: Receiver<Input>,
    /// An input that was received only to know that there is one.
    next: Option<Input>,
    has_inputs: Arc<Notify>,
}

impl RaftLoop {
    /// One turn, which may wait for the disk. Returns false after [`Input::Stop`].
    ///
    /// # Errors
    /// [`Fatal`]: the node has to stop.
    pub fn turn(&mut self) -> Result<bool, Fatal> {
        let inputs = self.next.take().into_iter().chain(self.inputs.try_iter());
        self.worker.turn(inputs.take(INPUTS_PER_TURN))?;
        Ok(!self.worker.is_stopped)
    }

    /// Waits until there may be something to do.
    pub async fn idle(&mut self) {
        let clock = self.worker.deps.clock.clone();
        loop {
            let idle_ms = self.worker.due_ms().saturating_sub(clock.monotonic_ms());
            if idle_ms == 0 || self.has_inputs() {
                return;
            }
            within(&*clock, Duration::from_millis(idle_ms), self.has_inputs.notified()).await;
        }
    }

    fn has_inputs(&mut self) -> bool {
        self.next = self.next.take().or_else(|| self.inputs.try_recv().ok());
        self.next.is_some()
    }
}

/// Runs the raft groups of a node step by step, for simulations: nothing happens between two calls.
pub struct Stepper {
    raft: RaftLoop,
    /// Each with whether its last turn has left something to do.
    executors: Vec<(Executor, bool)>,
}

impl Stepper {
    /// One turn of the worker's event loop.
    ///
    /// # Errors
    /// [`Fatal`]: the node has to stop.
    pub fn turn(&mut self) -> Result<(), Fatal> {
        self.raft.turn().map(drop)
    }

    /// Whether inputs wait for the worker.
    pub fn has_inputs(&mut self) -> bool {
        self.raft.has_inputs()
    }

    /// When the next turn is due if no input comes before, in milliseconds of the monotonic clock; 0 means at
    /// once.
    pub fn due_ms(&self) -> u64 {
        self.raft.worker.due_ms()
    }

    /// One turn of an executor, with at most `tasks` tasks of its queue.
    ///
    /// # Errors
    /// [`Fatal`]: the node has to stop.
    pub fn execute(&mut self, number: usize, tasks: usize) -> Result<(), Fatal> {
        let (executor, has_more) = &mut self.executors[number];
        *has_more = executor.turn(tasks)?;
        Ok(())
    }

    /// The numbers of the executors that have something to do.
    pub fn busy_executors(&self) -> Vec<usize> {
        let executors = self.executors.iter().enumerate();
        let busy =
            executors.filter(|(_, (executor, has_more))| *has_more || executor.queue.len() > 0);
        busy.map(|(number, _)| number).collect()
    }

    /// The entries that this node knows as committed since the last call.
    pub fn take_committed(&mut self) -> Vec<(GroupId, Entry)> {
        self.executors.iter().flat_map(|(executor, _)| executor.queue.take_committed()).collect()
    }

    /// All replicas of the node: group, id, term, and whether it leads.
    pub fn replicas(&self) -> impl Iterator<Item = (GroupId, ReplicaId, Term, bool)> {
        let summary = |(group, hosted): (&GroupId, &Group)| {
            (*group, hosted.id, hosted.replica.term(), hosted.is_leader())
        };
        self.raft.worker.replicas().map(summary)
    }

    /// The raft status of this node's replica of a group, for messages.
    pub fn describe(&self, group: GroupId) -> String {
        self.raft
            .worker
            .groups
            .get(&group)
            .map_or_else(String::new, |hosted| format!("{:?}", hosted.replica.status()))
    }

    /// The configuration that this node's replica of a group has applied.
    pub fn configuration(&self, group: GroupId) -> Option<&Configuration> {
        self.raft.worker.groups.get(&group).map(|hosted| &hosted.configuration)
    }
}
