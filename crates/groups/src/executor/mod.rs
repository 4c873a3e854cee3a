//! The executor: a task that runs the requests of some Raft groups, and owns their state machines.
//!
//! # The problem
//!
//! Raft agrees on the order of log entries. The usual design proposes a request, and runs it after
//! its commit. That is slow for scripts: a script decides what to write by what it reads, so each
//! script would wait for the commit of the one before it.
//!
//! A leader therefore *executes first and replies after the commit*. It runs each request at once,
//! logs the writes that the request has made, and holds the reply back. Followers apply these
//! writes, and never run a script.
//!
//! ```text
//!            requests                  entries 8, 9                 messages
//!  router ------------> executor --------------------> Raft worker <--------> followers
//!     ^                  |    ^                             |
//!     |   reply of 7     |    +------ 7 is committed -------+
//!     +------------------+
//!
//!  rows of entries 8, 9   uncommitted: only the executor reads them
//!  rows up to entry 7     in the engine: reads, snapshots and backups see these
//! ```
//!
//! In each turn the executor takes the [tasks](task) of the Raft worker, [applies](apply) the
//! committed entries, and answers [reads]. It then [executes](execute) the waiting requests into
//! one new entry for each group that this node leads. A group that is far behind [gets several
//! turns](turn_budget) for its entries. It shares an [event loop](event_loop) with the clients'
//! sockets.
//!
//! # An example
//!
//! The key `n` is 5, and entry 7 is the last one.
//!
//! 1. A client sends `INCR n`. The executor reads 5 from the engine, puts the write into entry 8,
//!    and holds the reply `6`.
//! 2. A script increments `n` too. It reads 6 from the [uncommitted] rows. Its write goes into
//!    entry 9, and its reply waits.
//! 3. A `GET n` reads the engine and returns 5. That is linearizable, because neither write has
//!    been acknowledged.
//! 4. Entry 8 is committed. The executor moves its rows into the engine, and sends the reply `6`.
//!    Entry 9 follows.
//!
//! # Jobs
//!
//! The requests of one client's pipeline arrive together, as a [`Job`](crate::Job). The executor
//! runs them in their order, each as a transaction that it can undo, and [checks](admission) each
//! operation first. It stops before a request that cannot run in this entry, and replies with the
//! number that are done. The sender submits the rest again, so no request overtakes another. Only a
//! job whose first request meets a lock is parked here. The steps of commits and restores come as
//! plain writes of one partition.
//!
//! # Permits
//!
//! The rows of entry 9 are correct only if entry 8 precedes it in the log. So the Raft worker gives
//! the executor a [`Permit`](task::Permit) to make the entries after a certain index. The worker
//! revokes the permit when the leadership ends, or when it needs the next index for another entry.
//! The executor then drops its uncommitted rows. A request whose entry was not yet proposed has had
//! no effect, and its sender tries again. The reply of a proposed entry waits until the log has
//! decided its index.
//!
//! # Invariants
//!
//! - **Nothing uncommitted leaves the executor.** Replies, events and published messages wait for
//!   the commit of every entry that their request has read from, also if the request wrote nothing.
//! - **The effects of an entry and its index are in one engine batch.** The engine has no
//!   write-ahead log, because the Raft log is one. If a crash could separate the two, an `INCR`
//!   would count twice or never.
//! - **A client gets its reply after that batch is written**, so it can read its write at once.
//!
//! The executor does not run requests that use keys of several groups or outlast their time slice.
//! It undoes them, and their sender runs them as [optimistic transactions](crate::transaction).
//! ADR-0051 and ADR-0059 have the alternatives.

mod admission;
pub(crate) mod apply;
mod candidates;
pub(crate) mod change_feed;
mod decoding;
mod effects;
pub(crate) mod event_loop;
pub(crate) mod event_sink;
mod eviction;
mod execute;
mod follower;
pub(crate) mod job;
mod leader;
mod ownership;
pub(crate) mod progress;
pub(crate) mod queue;
mod reads;
pub mod replay;
mod sample;
mod sweep;
pub(crate) mod task;
mod turn_budget;
mod uncommitted;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use flin_data::keys::{GroupState, PartitionState};
use flin_meta::ClusterState;
use flin_storage::blocking::Blocking;
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, PartitionId};
use flin_storage::log::Entry;

use self::apply::Commits;
use self::leader::Leader;
use self::progress::ExecutorProgress;
use self::queue::{ExecutorQueue, Work};
use self::reads::WaitingReads;
use self::task::Task;
use crate::clock::Clock;
use crate::error::Result;
use crate::eviction_policy::EvictionPolicy;
use crate::mailbox::{Groups, Input};
use crate::metrics::RaftMetrics;
use crate::raft::pending::UNKNOWN_AFTER_SNAPSHOT;
use crate::read::lease::Lease;
use crate::routing::cluster_view::ClusterView;
use crate::routing::in_flight::InFlightBytes;

/// The state machines of some groups of a node.
pub(crate) struct Executor {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) queue: Arc<ExecutorQueue>,
    /// Runs what would hold up its event loop.
    pub(crate) blocking: Blocking,
    /// What the worker learns of this executor.
    pub(crate) progress: Arc<ExecutorProgress>,
    pub(crate) worker: Groups,
    pub(crate) metrics: RaftMetrics,
    /// The state of the meta group, if this executor has that group.
    pub(crate) cluster: Option<ClusterState>,
    pub(crate) groups: BTreeMap<GroupId, StateMachine>,
    /// The groups with requests that wait.
    pub(crate) busy: BTreeSet<GroupId>,
    /// Where among the partitions the next estimates of sizes begin.
    pub(crate) next_estimate: usize,
    /// No digest mismatch is logged before this time of the monotonic clock.
    pub(crate) next_mismatch_log_ms: u64,
    /// The limit and the policy of a cache.
    pub(crate) eviction: Option<EvictionPolicy>,
    /// The bytes of values that were read and not sent to clients yet.
    pub(crate) unsent_replies: InFlightBytes,
    /// The bytes of large writes that are executed and not committed yet.
    pub(crate) uncommitted_writes: InFlightBytes,
}

/// The state machine of one group, and what waits for it.
pub(crate) struct StateMachine {
    /// The group's record as of the last committed entry that the engine has.
    state: GroupState,
    /// The records of the partitions that it serves, as of that entry.
    partitions: BTreeMap<PartitionId, PartitionState>,
    lease: Arc<Lease>,
    /// A step of a hand-over that has to wait, and the entries after it. Members wait only while a
    /// snapshot is installed; a replica that waits for good was removed from its group, and gets no
    /// more entries.
    deferred: Vec<Entry>,
    waiting_reads: Vec<WaitingReads>,
    leader: Leader,
}

impl Executor {
    /// Runs tasks, and executes one entry in each group that can. Returns whether there may be more
    /// to do.
    pub(crate) fn turn(&mut self, work: Work) -> Result<bool> {
        let Work { tasks, requests, has_more_tasks } = work;
        self.run_tasks(tasks)?;
        self.admit(requests);
        let has_more_requests = self.execute()?;
        self.queue.end_turn();
        Ok(has_more_tasks || has_more_requests)
    }

    /// Runs some tasks: first everything that was committed, then the reads.
    fn run_tasks(&mut self, tasks: Vec<Task>) -> Result<()> {
        let mut commits: BTreeMap<GroupId, Commits> = BTreeMap::new();
        let mut reads = Vec::new();
        let mut bytes = 0;
        let last_sweep = tasks.iter().rposition(|task| matches!(task, Task::Sweep { .. }));
        let upkeep = tasks.iter().any(|task| matches!(task, Task::Sweep { with_upkeep: true, .. }));
        for (at, task) in tasks.into_iter().enumerate() {
            match task {
                Task::Commit { group, entries, waiters } => {
                    bytes += self.progress.backlog.bytes_of(&entries);
                    let commits = commits.entry(group).or_default();
                    commits.entries.extend(entries);
                    commits.waiters.extend(waiters);
                }
                Task::Read { group, index, batches, is_leader } => {
                    reads.push((group, WaitingReads { index, batches, is_leader, arrived: None }));
                }
                Task::Permit { group, permit } => {
                    if let Some(machine) = self.groups.get_mut(&group) {
                        machine.leader.permit = Some(permit);
                    }
                }
                Task::Revoke { group, proposed, error } => {
                    if let Some(machine) = self.groups.get_mut(&group) {
                        machine.leader.revoke(proposed, &error);
                    }
                }
                Task::Replace(replacement) => {
                    self.apply_and_read(mem::take(&mut commits))?;
                    self.release_group(replacement.group, UNKNOWN_AFTER_SNAPSHOT);
                    self.worker.installer.push(replacement);
                }
                Task::AddGroup { group, state, lease } => {
                    self.add_group(group, *state, lease)?;
                    if group == GroupId::META {
                        self.cluster = ClusterState::load(&*self.engine)?;
                        self.publish_cluster();
                    }
                }
                Task::Resume { group } => _ = commits.entry(group).or_default(),
                Task::RemoveGroup { group, done } => {
                    self.apply_and_read(mem::take(&mut commits))?;
                    self.remove_group(group)?;
                    let _ = done.send(());
                    self.worker.tell(Input::Progress);
                }
                Task::Sweep { groups, .. } if Some(at) == last_sweep => {
                    self.sweep(&groups, upkeep)?
                }
                // Sweeps pile up while the executor is busy, and the last one does the work of all.
                Task::Sweep { .. } => {}
            }
        }
        self.apply_and_read(commits)?;
        if bytes > 0 && self.progress.backlog.remove(bytes) {
            self.worker.tell(Input::Progress);
        }
        reads.into_iter().try_for_each(|(group, reads)| self.read(group, reads))
    }

    /// Applies committed entries, and answers the reads that waited for them.
    fn apply_and_read(&mut self, commits: BTreeMap<GroupId, Commits>) -> Result<()> {
        let groups: Vec<GroupId> = commits.keys().copied().collect();
        self.apply(commits)?;
        groups.into_iter().try_for_each(|group| self.answer_waiting_reads(group))
    }

    fn publish_cluster(&self) {
        let Some(cluster) = &self.cluster else { return };
        let known = self.cluster_view.topology().cluster.as_ref().map(|known| known.revision);
        if known.is_none_or(|revision| revision < cluster.revision) {
            self.cluster_view.set_cluster(Arc::new(cluster.clone()));
        }
    }
}

/// However an executor ends, the worker and its requests stop waiting for it.
impl Drop for Executor {
    fn drop(&mut self) {
        self.queue.abandon();
    }
}
