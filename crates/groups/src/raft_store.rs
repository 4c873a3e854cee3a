//! Restores a node's Raft groups from disk and runs them, either on threads or step by step in a
//! simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use flin_data::handover::Ownership;
use flin_meta::ClusterState;
use flin_storage::ids::{GroupId, ReplicaId, Term};
use flin_storage::log::{Entry, GroupRecord};
use flin_storage::membership::Configuration;

use crate::clock::with_timeout;
use crate::dependencies::Dependencies;
use crate::error::Result;
use crate::executor::Executor;
use crate::executor::event_loop::ExecutorLoop;
use crate::executor::progress::ExecutorProgress;
use crate::installer::Installer;
use crate::mailbox::{Groups, Input, Mailbox};
use crate::membership::hosting;
use crate::raft::group::RaftGroup;
use crate::raft::worker::Worker;
use crate::read::disk::Disk;
use crate::read::local::LocalReader;
use crate::routing::in_flight::InFlightBytes;

/// The maximum number of inputs that the worker handles in one turn, so that a flood of inputs does
/// not delay writes to the log.
const INPUTS_PER_TURN: usize = 4_096;

/// The components that run a node's Raft groups. The executors and the installer stop after `raft`
/// has stopped.
pub struct Workers {
    /// The Raft worker's loop, which needs a dedicated thread.
    pub raft: RaftLoop,
    /// The executors, which run as tasks on the clients' event loops.
    pub executors: Vec<ExecutorLoop>,
    /// The body of the thread that installs snapshots.
    pub installer: Box<dyn FnOnce() -> Result<()> + Send>,
}

/// A node's Raft groups, restored but not running yet.
pub struct RaftStore {
    deps: Dependencies,
    groups: Groups,
    inputs: Receiver<Input>,
    replicas: BTreeMap<GroupId, RaftGroup>,
    executors: Vec<Executor>,
    progress: Arc<ExecutorProgress>,
}

impl RaftStore {
    /// Restores the groups stored in the log and engine of `deps`. The store receives its inputs
    /// from `mailbox`.
    ///
    /// # Errors
    /// Returns [`Fatal`](crate::Fatal) if the log and the engine are inconsistent or cannot be
    /// read.
    pub fn open(deps: Dependencies, mailbox: Mailbox) -> Result<RaftStore> {
        let Mailbox { groups, inputs } = mailbox;
        let mut states = hosting::open_states(&deps.engine, &*deps.log)?;
        groups.ownership.lock().add_all(&states);
        groups.ownership.lock().find_deleted(&*deps.engine)?;

        let cluster = ClusterState::load(&*deps.engine)?;
        let progress = Arc::new(ExecutorProgress::new(deps.apply_bytes_max));
        let mut executors = executors(&deps, &groups, &progress);
        executors[groups.executors.index_of(GroupId::META)].cluster = cluster;

        let mut replicas = BTreeMap::new();
        for (group, record) in deps.log.groups() {
            let (GroupRecord::Hosted(replica), Some(state)) = (record, states.remove(&group))
            else {
                continue;
            };
            let hosted = hosting::start_replica(&deps, group, replica, &state)?;
            let executor = &mut executors[groups.executors.index_of(group)];
            executor.add_group(group, state, hosted.lease.clone())?;
            replicas.insert(group, hosted);
        }

        Ok(RaftStore { deps, groups, inputs, replicas, executors, progress })
    }

    /// Returns the meta group's state, if this node has a replica of that group.
    pub fn cluster(&self) -> Option<&ClusterState> {
        self.executors[self.groups.executors.index_of(GroupId::META)].cluster.as_ref()
    }

    /// Converts the store into the workers that the caller must run.
    pub fn workers(self) -> Workers {
        let (raft, executors, installer) = self.build();
        let executors = executors.into_iter().map(ExecutorLoop::new).collect();
        Workers { raft, executors, installer: Box::new(move || installer.run()) }
    }

    /// Converts the store into a stepper, which runs all workers step by step on the caller's
    /// thread.
    pub fn stepper(self) -> Stepper {
        let (raft, executors, installer) = self.build();
        let executors = executors.into_iter().map(|executor| (executor, false)).collect();
        let mut stepper = Stepper { raft, executors, installer };
        stepper.take_committed();
        stepper
    }

    fn build(self) -> (RaftLoop, Vec<Executor>, Installer) {
        let RaftStore { deps, groups, inputs, replicas, executors, progress } = self;
        let handle = groups.clone();
        let installer = Installer {
            engine: deps.engine.clone(),
            ownership: groups.ownership.clone(),
            queue: groups.installer.clone(),
            wake_worker: Box::new(move || _ = handle.send(Input::Progress)),
        };
        let worker = Worker::new(deps, progress, groups, replicas);
        // Report first, so that peers learn the maximum lease length before they receive a response
        // that grants them a lease.
        worker.report();
        (RaftLoop { worker, inputs, next: None }, executors, installer)
    }
}

/// Creates a node's executors, initially without groups. Reads on other threads share the
/// executors' limit on unsent replies.
fn executors(
    deps: &Dependencies,
    groups: &Groups,
    progress: &Arc<ExecutorProgress>,
) -> Vec<Executor> {
    let unsent_replies = InFlightBytes::new(deps.answer_bytes_max);
    groups.partitions.set_reader(LocalReader {
        cluster_view: deps.cluster_view.clone(),
        engine: deps.engine.clone(),
        clock: deps.clock.clone(),
        unsent_replies: unsent_replies.clone(),
        disk: Arc::new(Disk::new(deps)),
        evicts: deps.eviction.is_some(),
        follower_reads: deps.metrics.follower_reads.clone(),
        confirmation_rounds: deps.metrics.confirmation_rounds.clone(),
        lease_reads: deps.lease_reads,
    });

    let queues = groups.executors.queues();
    let executor = |queue: &Arc<_>| Executor {
        engine: deps.engine.clone(),
        clock: deps.clock.clone(),
        cluster_view: deps.cluster_view.clone(),
        queue: Arc::clone(queue),
        blocking: deps.blocking,
        progress: progress.clone(),
        worker: groups.clone(),
        metrics: deps.metrics.clone(),
        groups: BTreeMap::new(),
        busy: BTreeSet::new(),
        cluster: None,
        next_estimate: 0,
        next_mismatch_log_ms: 0,
        eviction: deps.eviction,
        unsent_replies: unsent_replies.clone(),
        uncommitted_writes: InFlightBytes::new(deps.write_bytes_max / queues.len() as u64),
    };
    queues.iter().map(executor).collect()
}

/// The Raft worker's event loop. Its thread alternates between [`RaftLoop::turn`] and
/// [`RaftLoop::idle`], and can serve sockets while idle.
pub struct RaftLoop {
    worker: Worker,
    inputs: Receiver<Input>,
    /// An input that was received only to check whether the mailbox is empty. The next turn handles
    /// it.
    next: Option<Input>,
}

impl RaftLoop {
    /// Runs one turn, which may wait for the disk. Returns false after [`Input::Stop`].
    ///
    /// # Errors
    /// Returns [`Fatal`](crate::Fatal) if the node must stop.
    pub fn turn(&mut self) -> Result<bool> {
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
            let input = self.worker.shared.has_inputs.notified();
            with_timeout(&*clock, Duration::from_millis(idle_ms), input).await;
        }
    }

    fn has_inputs(&mut self) -> bool {
        self.next = self.next.take().or_else(|| self.inputs.try_recv().ok());
        self.next.is_some()
    }
}

/// Runs a node's Raft groups step by step, for simulations. Nothing happens between calls.
pub struct Stepper {
    raft: RaftLoop,
    /// The executors, each with a flag that says whether its last turn left work to do.
    executors: Vec<(Executor, bool)>,
    installer: Installer,
}

impl Stepper {
    /// Runs one turn of the worker's event loop.
    ///
    /// # Errors
    /// Returns [`Fatal`](crate::Fatal) if the node must stop.
    pub fn turn(&mut self) -> Result<()> {
        self.raft.turn().map(drop)
    }

    /// Returns whether any inputs are waiting for the worker.
    pub fn has_inputs(&mut self) -> bool {
        self.raft.has_inputs()
    }

    /// Returns when the next turn is due if no input arrives first, in milliseconds on the
    /// monotonic clock. 0 means immediately.
    pub fn due_ms(&self) -> u64 {
        self.raft.worker.due_ms()
    }

    /// Runs one turn of an executor, taking at most `tasks` tasks from its queue.
    ///
    /// # Errors
    /// Returns [`Fatal`](crate::Fatal) if the node must stop.
    pub fn execute(&mut self, number: usize, tasks: usize) -> Result<()> {
        let (executor, has_more) = &mut self.executors[number];
        *has_more = executor.turn(executor.queue.take(tasks))?;
        Ok(())
    }

    /// Runs the installer's next job, if there is one.
    ///
    /// # Errors
    /// Returns [`Fatal`](crate::Fatal) if the node must stop.
    pub fn install(&mut self) -> Result<()> {
        self.installer.turn()
    }

    /// Returns whether the installer has a job.
    pub fn is_installer_busy(&self) -> bool {
        self.installer.queue.has_work()
    }

    /// Returns the indexes of the executors that have work to do.
    pub fn busy_executors(&self) -> Vec<usize> {
        let executors = self.executors.iter().enumerate();
        let busy =
            executors.filter(|(_, (executor, has_more))| *has_more || executor.queue.len() > 0);
        busy.map(|(number, _)| number).collect()
    }

    /// Returns the entries that this node has learned are committed since the last call.
    pub fn take_committed(&mut self) -> Vec<(GroupId, Entry)> {
        self.executors.iter().flat_map(|(executor, _)| executor.queue.take_committed()).collect()
    }

    /// Returns the group, id and term of every replica on the node, and whether the replica is the
    /// leader.
    pub fn replicas(&self) -> impl Iterator<Item = (GroupId, ReplicaId, Term, bool)> {
        let summary = |(group, hosted): (&GroupId, &RaftGroup)| {
            (*group, hosted.id, hosted.replica.term(), hosted.is_leader())
        };
        self.raft.worker.replicas().map(summary)
    }

    /// Returns the partitions that each of the node's replicas has in the engine.
    pub fn ownership(&self) -> BTreeMap<GroupId, Ownership> {
        self.raft.worker.shared.ownership.lock().groups.clone()
    }

    /// Formats the Raft status of this node's replica of a group, for diagnostic messages.
    pub fn describe(&self, group: GroupId) -> String {
        let hosted = self.raft.worker.groups.get(&group);
        hosted.map_or_else(String::new, |hosted| format!("{:?}", hosted.replica.status()))
    }

    /// Returns the configuration that this node's replica of a group has applied.
    pub fn configuration(&self, group: GroupId) -> Option<&Configuration> {
        self.raft.worker.groups.get(&group).map(|hosted| &hosted.configuration)
    }
}
