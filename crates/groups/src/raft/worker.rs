//! The raft worker: the one thread that owns all raft replicas of a node, and the log that they
//! share.
//!
//! Raft is a state machine: it takes messages, proposals and clock ticks, and says what to write to
//! disk, what to send and what is committed. A node has hundreds of raft groups and one disk. So
//! one thread steps all of them, and writes what they want written with one record and one
//! fdatasync (as TiKV's raftstore does with its batch system). The more groups are busy, the more
//! of them share a sync.
//!
//! The worker is an event loop. Each turn of it
//! 1. takes inputs from the [mailbox](crate::mailbox): raft messages of peers, and reads;
//! 2. takes over from the [executors](crate::executor) how far they have got, and their new
//!    entries;
//! 3. lets one raft tick pass, if one is due ([`ticks`](crate::raft::ticks));
//! 4. persists, sends and hands over to the executor what all groups have ready
//!    ([`round`](crate::raft::round)).
//!
//! Nobody else touches a [`Replica`](flin_replica::Replica) or writes the log while the worker
//! runs, so none of this needs a lock. The price: whatever blocks the worker blocks all groups, and
//! after an election timeout the node loses its leaderships. So it waits for the log's disk, and
//! leaves everything else to others. While the executor is busy, only new entries
//! ([`flow_control`](crate::raft::flow_control)) or one group
//! ([`suspension`](crate::raft::suspension)) wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flin_meta::ClusterState;
use flin_proto::peer::FreezeConfirmation;
use flin_replica::{Message, StepError};
use flin_storage::ids::{GroupId, HandoverId, NodeId, PartitionId, ReplicaId};
use tracing::debug;

use crate::dependencies::{Dependencies, Timing};
use crate::error::{Fatal, Result};
use crate::executor::progress::{ExecutorProgress, GroupProgress};
use crate::executor::task::Reads;
use crate::mailbox::{Groups, Input};
use crate::raft::flow_control::{ApplyBacklog, DeferredAppends};
use crate::raft::group::{Group, ReadBatch, Suspended};
use crate::raft::pace::{CatchUpPace, CommitTimes, SnapshotPace};
use crate::routing::requests::RequestError;
use crate::snapshot::TransferId;

/// All raft groups of a node, and the thread's state.
pub(crate) struct Worker {
    pub(crate) deps: Dependencies,
    pub(crate) progress: Arc<ExecutorProgress>,
    /// What the worker shares with the other threads.
    pub(crate) shared: Groups,
    /// One for each executor.
    pub(crate) executor_watches: Vec<ExecutorWatch>,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    /// Groups that wait for the installer or the executor; they are not in `groups` meanwhile.
    pub(crate) suspended: BTreeMap<GroupId, Suspended>,
    /// Replicas of dissolved groups, each with the tick at which it is removed. Until then backups
    /// can read its log.
    pub(crate) retired: BTreeMap<GroupId, (ReplicaId, u64)>,
    /// The partitions of the snapshots that raft may take.
    pub(crate) staged: BTreeMap<GroupId, BTreeSet<PartitionId>>,
    /// The new groups whose replicas cannot be created yet, each with the number of its partitions.
    pub(crate) unborn: BTreeMap<GroupId, usize>,
    /// What this node's reports confirm.
    pub(crate) confirmations: Vec<FreezeConfirmation>,
    /// When each open hand-over is overdue, by the monotonic clock.
    pub(crate) handover_deadlines: BTreeMap<HandoverId, u64>,
    deferred: DeferredAppends,
    pub(crate) commit_times: CommitTimes,
    pub(crate) catch_up_pace: CatchUpPace,
    pub(crate) snapshot_pace: SnapshotPace,
    pub(crate) next_transfer: TransferId,
    /// Groups that may have requests or a raft `Ready` for the next round.
    pub(crate) dirty: BTreeSet<GroupId>,
    /// Groups that wait until there is room in the executors' backlog.
    pub(crate) throttled: BTreeSet<GroupId>,
    /// The meta group's state: members, placement, jobs. `None` until this node has heard of it.
    pub(crate) cluster: Option<Arc<ClusterState>>,
    /// Peers that are shutting down and transfer their leaderships away.
    pub(crate) leaving_peers: BTreeSet<NodeId>,
    /// Whether this node transfers its leaderships away.
    pub(crate) stepping_down: bool,
    /// Raft messages that are sent together at the next flush, by receiving node.
    pub(crate) outgoing: BTreeMap<NodeId, Vec<Message>>,
    /// Raft ticks since the start.
    pub(crate) tick: u64,
    /// When the next tick is due, in milliseconds of the monotonic clock.
    next_tick_ms: u64,
    /// Whether to send a report to the peers at the next tick, and not only once a second.
    pub(crate) report_due: bool,
    /// Whether the last report said that this node's disk is nearly full.
    pub(crate) reported_short: bool,
    /// Whether a replica [was behind](Group::is_behind) at the last tick.
    pub(crate) is_behind: bool,
    last_context: u64,
    pub(crate) is_stopped: bool,
}

/// Whether an executor makes progress.
#[derive(Clone, Default)]
pub(crate) struct ExecutorWatch {
    /// The turns that it had finished at the last tick.
    pub(crate) turns: u64,
    /// The ticks since it was needed and has finished none.
    pub(crate) stalled_ticks: u32,
}

impl Worker {
    pub(crate) fn new(
        deps: Dependencies,
        progress: Arc<ExecutorProgress>,
        shared: Groups,
        groups: BTreeMap<GroupId, Group>,
    ) -> Self {
        let dirty = groups.keys().copied().collect();
        let next_tick_ms = deps.clock.monotonic_ms() + tick_ms(deps.timing);
        Worker {
            next_transfer: TransferId(deps.seed),
            deps,
            progress,
            executor_watches: vec![ExecutorWatch::default(); shared.executors.queues().len()],
            shared,
            retired: BTreeMap::new(),
            staged: BTreeMap::new(),
            unborn: BTreeMap::new(),
            confirmations: Vec::new(),
            handover_deadlines: BTreeMap::new(),
            groups,
            suspended: BTreeMap::new(),
            deferred: DeferredAppends::default(),
            commit_times: CommitTimes::default(),
            catch_up_pace: CatchUpPace::new(),
            snapshot_pace: SnapshotPace::default(),
            dirty,
            throttled: BTreeSet::new(),
            cluster: None,
            leaving_peers: BTreeSet::new(),
            stepping_down: false,
            outgoing: BTreeMap::new(),
            tick: 0,
            next_tick_ms,
            report_due: true,
            reported_short: false,
            is_behind: false,
            last_context: 0,
            is_stopped: false,
        }
    }

    /// One turn of the event loop: inputs, what was applied, a tick if one is due, and a round.
    pub(crate) fn turn(&mut self, inputs: impl IntoIterator<Item = Input>) -> Result<()> {
        inputs.into_iter().try_for_each(|input| self.handle(input))?;
        self.take_progress();
        self.take_proposals();
        self.resume_groups()?;
        self.step_appends()?;
        let now_ms = self.deps.clock.monotonic_ms();
        if now_ms >= self.next_tick_ms {
            // One tick per turn: a burst of ticks after a pause would make healthy leaders step
            // down.
            self.next_tick_ms = now_ms + tick_ms(self.deps.timing);
            self.tick()?;
        }
        self.deferred.end_round();
        self.round()?;
        if self.has_handovers() {
            self.drive_handovers();
        }
        self.wake_executors();
        Ok(())
    }

    pub(crate) fn has_handovers(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| !cluster.handovers.is_empty())
    }

    pub(crate) fn wake_executors(&self) {
        self.shared.executors.wake(self.deps.clock.monotonic_ms());
    }

    /// When the next turn is due if no input comes before, by the monotonic clock; 0 while there is
    /// work.
    pub(crate) fn due_ms(&self) -> u64 {
        let takes_appends = self.deferred.has_any(appendable(&self.groups, &self.progress.backlog));
        if self.dirty.is_empty() && !takes_appends { self.next_tick_ms } else { 0 }
    }

    /// A new context for a read index request, or id of a permit. Contexts ascend, so that an
    /// answer belongs to one request only.
    pub(crate) fn next_context(&mut self) -> u64 {
        self.last_context += 1;
        self.last_context
    }

    fn handle(&mut self, input: Input) -> Result<()> {
        match input {
            Input::Messages(messages) => {
                messages.into_iter().try_for_each(|message| self.receive(message))?;
            }
            Input::Read { partition, reads, answer } => {
                self.read(Reads { partition, reads, answer })
            }
            Input::ReadReplica { partition, reads, answer } => {
                self.read_replica(Reads { partition, reads, answer })
            }
            Input::Change { change, answer } => match self.require_leader(GroupId::META) {
                Ok(hosted) => hosted.changes.push((change, answer)),
                Err(error) => drop(answer.send(Err(error))),
            },
            // Every turn takes over what was applied.
            Input::Progress => self.release_throttled(),
            Input::Staged { message, content, done } => {
                self.step_snapshot(message, &content, done)?
            }
            Input::MakeRoom { message, done } => self.make_room(&message, done)?,
            Input::SnapshotSent { group, transfer, result } => {
                self.end_transfer(group, transfer, result)
            }
            Input::ProveQuorum { group, without, proven } => {
                self.start_quorum_proof(group, without, proven)
            }
            Input::Unreachable(node) => self.report_unreachable(node),
            Input::Cluster(state) => self.update_cluster(state)?,
            Input::Leaving { node, leaving: true } => drop(self.leaving_peers.insert(node)),
            Input::Leaving { node, leaving: false } => drop(self.leaving_peers.remove(&node)),
            Input::Durable(durable) => self.compact(&durable)?,
            Input::StepDown { undo } => self.step_down(undo),
            Input::Stop => self.is_stopped = true,
        }
        Ok(())
    }

    fn read(&mut self, reads: Reads) {
        let since = self.tick;
        let partitions = self.shared.partitions.clone();
        let group = partitions.group_of(reads.partition).filter(|group| !self.leaves_reads(*group));
        let group = group.ok_or(RequestError::NotLeader { leader: None });
        match group.and_then(|group| self.require_leader(group)) {
            Ok(hosted) => {
                partitions.of(reads.partition).traffic.count_reads(&reads.reads);
                hosted.reads.push(ReadBatch { reads, since });
            }
            Err(error) => drop(reads.answer.send(Err(error))),
        }
    }

    fn receive(&mut self, message: Message) -> Result<()> {
        if self.deps.is_copy
            && !message.is_append()
            && let Some(hosted) = self.groups.get_mut(&message.group)
        {
            let messages = hosted.await_all_pre_votes(message);
            return messages.into_iter().try_for_each(|message| self.step(message));
        }
        if !message.is_append() {
            return self.step(message);
        }
        if !self.deferred.push(message) {
            self.deps.metrics.messages_dropped.inc();
        }
        self.step_appends()
    }

    /// Gives raft the append messages that the next round and the executor have room for.
    fn step_appends(&mut self) -> Result<()> {
        while let Some(message) =
            self.deferred.pop(appendable(&self.groups, &self.progress.backlog))
        {
            self.step(message)?;
        }
        Ok(())
    }

    /// All replicas of this node, also those that install a snapshot.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = (&GroupId, &Group)> {
        let installing = self.suspended.iter().filter_map(|(group, suspended)| match suspended {
            Suspended::Installing(installation) => Some((group, &installation.hosted)),
            Suspended::Deleting(_) => None,
        });
        self.groups.iter().chain(installing)
    }

    /// Gives raft a message of a peer. Messages that raft may not see are dropped, as if they had
    /// been lost.
    fn step(&mut self, message: Message) -> Result<()> {
        let group = message.group;
        let Some(hosted) = self.groups.get_mut(&group) else { return Ok(()) };
        self.dirty.insert(group);
        match hosted.replica.step(message) {
            Ok(()) => {}
            Err(error @ StepError::LostLog { .. }) => {
                return Err(Fatal::LostLog { group, source: error });
            }
            Err(error) => {
                self.deps.metrics.messages_refused.inc();
                debug!(%group, %error, "dropped a raft message");
            }
        }
        Ok(())
    }

    /// The node of a replica of a group that has a replica here. One that waits for its first
    /// snapshot has no configuration yet; then the meta state knows where the leader is.
    pub(crate) fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        let known = self.groups.get(&group)?.configuration.nodes.get(&replica).copied();
        known.or_else(|| self.cluster.as_ref()?.node_of(group, replica))
    }

    /// The group, marked dirty, if its leader is on this node.
    fn require_leader(&mut self, group: GroupId) -> Result<&mut Group, RequestError> {
        let Some(hosted) = self.groups.get_mut(&group) else {
            let leader = self.deps.cluster_view.leadership(group).leader;
            return Err(RequestError::NotLeader { leader });
        };
        if !hosted.is_leader() {
            return Err(hosted.not_leader());
        }
        self.dirty.insert(group);
        Ok(hosted)
    }

    fn take_proposals(&mut self) {
        for proposal in self.progress.take_proposals() {
            let group = proposal.group;
            let Some(hosted) = self.groups.get_mut(&group) else { continue };
            hosted.take_proposal(proposal);
            if hosted.has_proposals() {
                self.dirty.insert(group);
            }
        }
    }

    /// Gives a round to a group that has work, at once or when the executors have room.
    pub(crate) fn schedule(&mut self, group: GroupId) {
        let Some(hosted) = self.groups.get(&group).filter(|hosted| hosted.has_work()) else {
            return;
        };
        match hosted.is_throttled(&self.progress.backlog) {
            true => self.throttled.insert(group),
            false => self.dirty.insert(group),
        };
    }

    /// Gives a round to the throttled groups that need not wait any longer.
    fn release_throttled(&mut self) {
        self.throttled.retain(|group| {
            let Some(hosted) = self.groups.get(group) else { return false };
            let waits = hosted.is_throttled(&self.progress.backlog);
            if !waits {
                self.dirty.insert(*group);
            }
            waits
        });
    }

    /// Tells raft what the executor has applied since the last turn.
    fn take_progress(&mut self) {
        let progress = self.progress.take();
        let mut has_stepped = false;
        let has_progress = !progress.is_empty();
        for (group, GroupProgress { applied, configurations, ownership }) in progress {
            let Some(hosted) = self.groups.get_mut(&group) else { continue };
            for (index, configuration) in configurations {
                hosted.apply_configuration(index, configuration);
            }
            hosted.set_applied(applied);
            hosted.replica.applied(applied);
            if let Some((index, ownership)) = ownership {
                hosted.set_ownership(index, ownership);
                has_stepped |= hosted.is_leader();
            }
            self.schedule(group);
        }
        if has_progress {
            self.release_throttled();
        }
        // Partitions wait until the other nodes know.
        if has_stepped {
            self.report();
        }
    }

    /// Raft then probes the replicas of `node` instead of sending ahead.
    fn report_unreachable(&mut self, node: NodeId) {
        for (group, hosted) in &mut self.groups {
            if let Some(replica) = hosted.configuration.replica_on(node)
                && hosted.is_leader()
            {
                hosted.replica.report_unreachable(replica);
                self.dirty.insert(*group);
            }
        }
    }

    fn update_cluster(&mut self, state: Arc<ClusterState>) -> Result<()> {
        for (group, hosted) in &mut self.groups {
            hosted.preferred_leader = state.preferred_replica(*group);
        }
        self.cluster = Some(state);
        self.sync_placement()
    }

    /// Removes the replicas that the meta state no longer places on this node, and creates those
    /// that it places here.
    ///
    /// Called again from time to time, since not everything is possible at once: a replica is
    /// removed only when its group no longer needs it ([`removal`](crate::membership::removal)),
    /// and a node has at most one replica of a group, so the next one is created after that.
    pub(crate) fn sync_placement(&mut self) -> Result<()> {
        self.remove_stale_replicas()?;
        self.add_missing_replicas()
    }
}

/// However the worker ends, nobody on this node may read under a lease from then on.
impl Drop for Worker {
    fn drop(&mut self) {
        self.replicas().for_each(|(_, hosted)| hosted.lease.invalidate());
        self.shared.executors.close();
        self.shared.installer.close();
    }
}

fn tick_ms(timing: Timing) -> u64 {
    u64::try_from(timing.tick.as_millis()).unwrap_or(u64::MAX)
}

/// Tells which groups take append messages now ([`flow_control`](super::flow_control)).
fn appendable(
    groups: &BTreeMap<GroupId, Group>,
    backlog: &ApplyBacklog,
) -> impl Fn(GroupId) -> bool {
    move |group| groups.get(&group).is_none_or(|hosted| !hosted.is_throttled(backlog))
}
