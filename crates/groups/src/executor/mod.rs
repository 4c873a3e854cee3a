//! The executor is a task that runs the requests of some Raft groups and owns their state machines.
//!
//! # The problem
//!
//! Raft establishes the order of log entries. The usual design proposes a request and runs it once
//! it is committed. That is slow for scripts: what a script writes depends on what it reads, so
//! each script would have to wait for the previous one to commit.
//!
//! A leader therefore *executes first and replies after the commit*. It runs each request
//! immediately, logs the writes that the request made, and holds back the reply. Followers apply
//! those writes and never run scripts.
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
//! In each turn, the executor takes the Raft worker's [tasks](task), [applies](apply) the committed
//! entries, and serves [reads]. It then [executes](execute) the waiting requests, creating one new
//! entry for each group that this node leads. If a group is far behind, its entries are [spread
//! over several turns](turn_budget). The executor shares an [event loop](event_loop) with the
//! clients' sockets.
//!
//! # An example
//!
//! The key `n` has the value 5, and entry 7 is the last entry in the log.
//!
//! 1. A client sends `INCR n`. The executor reads 5 from the engine, adds the write to entry 8, and
//!    holds back the reply `6`.
//! 2. A script also increments `n`. It reads 6 from the [uncommitted] rows. Its write goes into
//!    entry 9, and its reply is held back too.
//! 3. A `GET n` reads from the engine and returns 5. This is linearizable, because neither write
//!    has been acknowledged.
//! 4. Entry 8 is committed. The executor moves the entry's rows into the engine and sends the reply
//!    `6`. Entry 9 is handled in the same way.
//!
//! # Request batches
//!
//! The requests in one client's pipeline arrive together as a [request batch](crate::RequestBatch).
//! The executor runs them in order, each as a transaction that it can roll back, and
//! [checks](admission) every operation before it runs. It stops at the first request that cannot
//! run in the current entry, and replies with the number of completed requests. The sender then
//! resubmits the rest, so no request overtakes another. A batch is parked in the executor only if
//! its first request is blocked by a lock. The steps of commits and restores arrive as plain writes
//! to one partition.
//!
//! # Permits
//!
//! The rows of entry 9 are correct only if entry 8 precedes it in the log. The Raft worker
//! therefore gives the executor a [`Permit`](task::Permit) to create the entries that follow a
//! given index. The worker revokes the permit when the node loses leadership, or when it needs the
//! next index for another entry. The executor then drops its uncommitted rows. If a request's entry
//! had not been proposed yet, the request had no effect and its sender retries it. If the entry had
//! been proposed, the reply waits until an entry is committed at that index.
//!
//! # Invariants
//!
//! - **Nothing uncommitted leaves the executor.** Replies, events and published messages wait until
//!   every entry that their request read from is committed, even if the request wrote nothing.
//! - **An entry's effects and its index are written in one engine batch.** The engine has no
//!   write-ahead log, because the Raft log serves as one. If a crash could separate the two, an
//!   `INCR` would be applied twice or not at all.
//! - **A client receives its reply only after that batch is written**, so it can read its own write
//!   immediately.
//!
//! The executor does not run requests that use keys from several groups or exceed their time slice.
//! It rolls them back, and their sender runs them as [optimistic transactions](crate::transaction).
//! docs/internals/execution.md discusses the alternatives.

mod admission;
pub(crate) mod apply;
pub(crate) mod batch;
mod candidates;
pub(crate) mod change_feed;
mod decoding;
mod effects;
pub(crate) mod event_loop;
pub(crate) mod event_sink;
mod eviction;
mod execute;
mod execution;
mod follower;
mod leader;
mod ownership;
pub(crate) mod progress;
pub(crate) mod queue;
mod reads;
mod receipts;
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
use crate::raft::pending::{UNKNOWN_AFTER_REMOVAL, UNKNOWN_AFTER_SNAPSHOT};
use crate::read::lease::Lease;
use crate::routing::cluster_view::ClusterView;
use crate::routing::in_flight::InFlightBytes;

/// An executor, which owns the state machines of some of a node's groups.
pub(crate) struct Executor {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) queue: Arc<ExecutorQueue>,
    /// The runner for work that would block the executor's event loop.
    pub(crate) blocking: Blocking,
    /// The progress that this executor reports to the worker.
    pub(crate) progress: Arc<ExecutorProgress>,
    pub(crate) worker: Groups,
    pub(crate) metrics: RaftMetrics,
    /// The meta group's state, if that group belongs to this executor.
    pub(crate) cluster: Option<ClusterState>,
    pub(crate) groups: BTreeMap<GroupId, StateMachine>,
    /// The groups that have waiting requests.
    pub(crate) busy: BTreeSet<GroupId>,
    /// The position in the list of partitions at which the next round of size estimates starts.
    pub(crate) next_estimate: usize,
    /// The earliest monotonic time at which another digest mismatch may be logged.
    pub(crate) next_mismatch_log_ms: u64,
    /// The size limit and eviction policy, if the cluster is used as a cache.
    pub(crate) eviction: Option<EvictionPolicy>,
    /// The bytes of values that have been read but not sent to clients yet.
    pub(crate) unsent_replies: InFlightBytes,
    /// The bytes of large writes that have been executed but not committed yet.
    pub(crate) uncommitted_writes: InFlightBytes,
}

/// One group's state machine, and the work that is waiting for it.
pub(crate) struct StateMachine {
    /// The group's record as of the last committed entry in the engine.
    state: GroupState,
    /// The records of the partitions that the group serves, as of the same entry.
    partitions: BTreeMap<PartitionId, PartitionState>,
    lease: Arc<Lease>,
    /// A handover step that cannot be applied yet, followed by the entries after it. A member of
    /// the group waits only while a snapshot is being installed. A replica that waits forever has
    /// been removed from its group and receives no more entries.
    deferred: Vec<Entry>,
    waiting_reads: Vec<WaitingReads>,
    leader: Leader,
}

impl Executor {
    /// Runs the tasks, then executes one entry in each group that is able to. Returns whether there
    /// may be more work to do.
    pub(crate) fn turn(&mut self, work: Work) -> Result<bool> {
        let Work { tasks, requests, has_more_tasks } = work;
        self.run_tasks(tasks)?;
        self.admit(requests);
        let has_more_requests = self.execute()?;
        self.queue.end_turn();
        Ok(has_more_tasks || has_more_requests)
    }

    /// Runs the given tasks. Committed entries are applied first, and reads are served last.
    fn run_tasks(&mut self, tasks: Vec<Task>) -> Result<()> {
        let mut commits: BTreeMap<GroupId, Commits> = BTreeMap::new();
        let mut reads = Vec::new();
        let mut bytes = 0;
        let last_sweep = tasks.iter().rposition(|task| matches!(task, Task::Sweep { .. }));
        let upkeep = tasks.iter().any(|task| matches!(task, Task::Sweep { with_upkeep: true, .. }));

        for (position, task) in tasks.into_iter().enumerate() {
            match task {
                Task::Commit { group, entries, waiters } => {
                    bytes += self.progress.backlog.bytes_of(&entries);
                    let commits = commits.entry(group).or_default();
                    commits.entries.extend(entries);
                    commits.waiters.extend(waiters);
                }
                Task::Read { group, index, batches, led_in } => {
                    reads.push((group, WaitingReads { index, batches, led_in, arrived: None }));
                }
                Task::Permit { group, permit } => {
                    if let Some(machine) = self.groups.get_mut(&group) {
                        machine.leader.grant(permit);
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
                Task::RetireGroup { group, is_dissolved } => {
                    self.apply_and_read(mem::take(&mut commits))?;
                    self.release_group(group, UNKNOWN_AFTER_REMOVAL);
                    if is_dissolved {
                        self.release_frozen_partitions(group)?;
                    }
                }
                Task::RemoveGroup { group, done } => {
                    self.apply_and_read(mem::take(&mut commits))?;
                    self.remove_group(group)?;
                    let _ = done.send(());
                    self.worker.send(Input::Progress);
                }
                Task::Sweep { groups, .. } if Some(position) == last_sweep => {
                    self.sweep(&groups, upkeep)?
                }
                // Sweeps pile up while the executor is busy, and the last sweep covers them all.
                Task::Sweep { .. } => {}
            }
        }

        self.apply_and_read(commits)?;

        // If the backlog was full, the worker may be waiting for it to shrink.
        if bytes > 0 && self.progress.backlog.remove(bytes) {
            self.worker.send(Input::Progress);
        }

        reads.into_iter().try_for_each(|(group, reads)| self.read(group, reads))
    }

    /// Applies committed entries, then serves the reads that were waiting for them.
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

/// Ensures that the worker and queued requests stop waiting for the executor, no matter how it
/// exits.
impl Drop for Executor {
    fn drop(&mut self) {
        self.queue.abandon();
    }
}
