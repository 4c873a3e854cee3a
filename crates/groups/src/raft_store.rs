//! All raft groups of a node: restored from its disk, and then run by two threads, or step by step in a
//! simulation.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};

use flin_meta::ClusterState;
use flin_storage::ids::{GroupId, ReplicaId, Term};
use flin_storage::log::Entry;
use flin_storage::membership::Configuration;

use crate::apply::applier::{APPLY_TASKS_MAX, Applier, StateMachine};
use crate::apply::progress::ApplyProgress;
use crate::apply::queue::{ApplyQueue, LocalApplyQueue};
use crate::dependencies::Dependencies;
use crate::error::Fatal;
use crate::mailbox::{Groups, Input, Mailbox};
use crate::membership::hosting;
use crate::raft::group::Group;
use crate::raft::worker::Worker;
use crate::read::local::{LocalReader, disk_read_permits};
use crate::routing::in_flight::InFlightBytes;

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

    /// What two threads have to run: the raft worker, which ends on [`Input::Stop`] or a failure, and the
    /// applier, which ends after it.
    pub fn threads(
        self,
    ) -> (
        impl FnOnce() -> Result<(), Fatal> + Send + 'static,
        impl FnOnce() -> Result<(), Fatal> + Send + 'static,
    ) {
        let (sender, tasks) = sync_channel(APPLY_TASKS_MAX);
        let (worker, inputs, applier) = self.build(|applier| (Box::new(sender), applier));
        (move || worker.run(&inputs), move || applier.run(&tasks))
    }

    /// Worker and applier on the caller's thread, run step by step.
    pub fn stepper(self) -> Stepper {
        let (worker, inputs, apply_queue) = self.build(|applier| {
            let apply_queue = LocalApplyQueue::new(applier);
            (Box::new(apply_queue.clone()), apply_queue)
        });
        Stepper { worker, inputs, waiting: VecDeque::new(), apply_queue }
    }

    /// Builds worker and applier. `connect` makes the queue between them, and returns what is left for the caller.
    fn build<A>(
        self,
        connect: impl FnOnce(Applier) -> (Box<dyn ApplyQueue>, A),
    ) -> (Worker, Receiver<Input>, A) {
        let RaftStore { deps, groups, inputs, restored, cluster } = self;
        let apply_progress = Arc::new(ApplyProgress::new(deps.apply_bytes_max));
        let leases = groups.leases.clone();
        let unsent_replies = InFlightBytes::new(deps.answer_bytes_max);
        leases.set_reader(LocalReader {
            engine: deps.engine.clone(),
            clock: deps.clock.clone(),
            unsent_replies: unsent_replies.clone(),
            blocking: deps.blocking,
            disk_reads: disk_read_permits(deps.answer_bytes_max),
        });
        for (group, state) in &restored.states {
            leases.of(*group).publish(state);
        }
        let states = restored.states.into_iter();
        let applier = Applier {
            engine: deps.engine.clone(),
            clock: deps.clock.clone(),
            cluster_view: deps.cluster_view.clone(),
            apply_progress: apply_progress.clone(),
            worker: groups,
            metrics: deps.metrics.clone(),
            groups: states.map(|(group, state)| (group, StateMachine::new(state))).collect(),
            cluster,
            next_estimate: 0,
            evict_above_bytes: deps.evict_above_bytes,
            unsent_replies,
        };
        let (apply_queue, rest) = connect(applier);
        let worker = Worker::new(deps, apply_progress, apply_queue, leases, restored.groups);
        // Peers learn how long a lease may be before they get an answer that grants one.
        worker.report();
        (worker, inputs, rest)
    }
}

/// Runs the raft groups of a node step by step, for simulations: nothing happens between two calls.
pub struct Stepper {
    worker: Worker,
    inputs: Receiver<Input>,
    /// Inputs that [`Stepper::has_inputs`] has received and the worker has not taken yet.
    waiting: VecDeque<Input>,
    apply_queue: LocalApplyQueue,
}

impl Stepper {
    /// One turn of the worker's event loop.
    ///
    /// # Errors
    /// [`Fatal`]: the node has to stop.
    pub fn turn(&mut self) -> Result<(), Fatal> {
        let waiting = std::mem::take(&mut self.waiting);
        self.worker.turn(waiting.into_iter().chain(self.inputs.try_iter()))
    }

    /// Whether inputs wait for the worker.
    pub fn has_inputs(&mut self) -> bool {
        self.waiting.extend(self.inputs.try_iter());
        !self.waiting.is_empty()
    }

    /// When the next turn is due if no input comes before, in milliseconds of the monotonic clock; 0 means at
    /// once.
    pub fn due_ms(&self) -> u64 {
        self.worker.due_ms()
    }

    /// Lets the applier run at most `tasks` tasks of its queue.
    ///
    /// # Errors
    /// [`Fatal`]: the node has to stop.
    pub fn apply(&mut self, tasks: usize) -> Result<(), Fatal> {
        self.apply_queue.run(tasks)
    }

    /// The number of tasks that wait for the applier.
    pub fn to_apply(&self) -> usize {
        self.apply_queue.len()
    }

    /// The entries that this node knows as committed since the last call.
    pub fn take_committed(&mut self) -> Vec<(GroupId, Entry)> {
        self.apply_queue.take_committed()
    }

    /// All replicas of the node: group, id, term, and whether it leads.
    pub fn replicas(&self) -> impl Iterator<Item = (GroupId, ReplicaId, Term, bool)> {
        let summary = |(group, hosted): (&GroupId, &Group)| {
            (*group, hosted.id, hosted.replica.term(), hosted.is_leader())
        };
        self.worker.replicas().map(summary)
    }

    /// The raft status of this node's replica of a group, for messages.
    pub fn describe(&self, group: GroupId) -> String {
        self.worker
            .groups
            .get(&group)
            .map_or_else(String::new, |hosted| format!("{:?}", hosted.replica.status()))
    }

    /// The configuration that this node's replica of a group has applied.
    pub fn configuration(&self, group: GroupId) -> Option<&Configuration> {
        self.worker.groups.get(&group).map(|hosted| &hosted.configuration)
    }
}
