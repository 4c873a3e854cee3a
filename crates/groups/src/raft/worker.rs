//! The Raft worker: the single thread that owns all of a node's Raft replicas and their shared log.
//!
//! Raft is a state machine: it consumes messages, proposals and clock ticks, and reports what to
//! write to disk, what to send and what has been committed. A node has hundreds of Raft groups but
//! only one disk, so one thread steps all the groups and persists their writes with a single record
//! and a single fdatasync (like the batch system in TiKV's raftstore). The more groups are busy,
//! the more of them share each sync.
//!
//! The worker is an event loop. On each turn, it:
//! 1. takes inputs from the [mailbox](crate::mailbox): Raft messages from peers, and reads;
//! 2. collects the progress and the new entries of the [executors](crate::executor);
//! 3. advances Raft by one tick, if a tick is due ([`ticks`](crate::raft::ticks));
//! 4. processes the output of all groups: it persists state, sends messages and passes committed
//!    entries to the executor ([`round`](crate::raft::round)).
//!
//! No other thread touches a [`Replica`](flin_replica::Replica) or writes the log while the worker
//! runs, so none of this needs a lock. The drawback is that anything that blocks the worker blocks
//! all groups, and after an election timeout the node loses its leaderships. The worker therefore
//! waits only for the log's disk and delegates all other work. A busy executor delays only new
//! entries ([`flow_control`](crate::raft::flow_control)) or a single group
//! ([`suspension`](crate::raft::suspension)).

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
use crate::membership::removal::RetiredReplica;
use crate::raft::flow_control::{ApplyBacklog, DeferredAppends};
use crate::raft::group::{RaftGroup, ReadBatch, Suspended};
use crate::raft::pace::{CatchUpThrottle, CommitTimes, SnapshotThrottle};
use crate::routing::requests::RequestError;
use crate::snapshot::TransferId;

/// The state of the worker thread, including all of the node's Raft groups.
pub(crate) struct Worker {
    pub(crate) deps: Dependencies,
    pub(crate) progress: Arc<ExecutorProgress>,
    /// The state that the worker shares with other threads.
    pub(crate) shared: Groups,
    /// The stall detection state of each executor.
    pub(crate) executor_watches: Vec<ExecutorWatchdog>,
    pub(crate) groups: BTreeMap<GroupId, RaftGroup>,
    /// Groups that are waiting for the installer or the executor. They are removed from `groups` in
    /// the meantime.
    pub(crate) suspended: BTreeMap<GroupId, Suspended>,
    /// Replicas that have left their groups. Backups can read their logs until they are removed.
    pub(crate) retired: BTreeMap<GroupId, RetiredReplica>,
    /// The partitions in each staged snapshot that Raft may accept.
    pub(crate) staged: BTreeMap<GroupId, BTreeSet<PartitionId>>,
    /// New groups whose replicas cannot be created yet, each with its partition count.
    pub(crate) unborn: BTreeMap<GroupId, usize>,
    /// The handover freezes that this node confirms in its reports.
    pub(crate) confirmations: Vec<FreezeConfirmation>,
    /// The deadline of each open handover, on the monotonic clock.
    pub(crate) handover_deadlines: BTreeMap<HandoverId, u64>,
    deferred: DeferredAppends,
    pub(crate) commit_times: CommitTimes,
    pub(crate) catch_up_pace: CatchUpThrottle,
    pub(crate) snapshot_pace: SnapshotThrottle,
    pub(crate) next_transfer: TransferId,
    /// Groups that may have requests or a Raft `Ready` for the next round.
    pub(crate) dirty: BTreeSet<GroupId>,
    /// Groups that are waiting for capacity in the executors' backlog.
    pub(crate) throttled: BTreeSet<GroupId>,
    /// The meta group's state (members, placement and jobs), or `None` until this node has received
    /// it.
    pub(crate) cluster: Option<Arc<ClusterState>>,
    /// Peers that are shutting down and transferring their leaderships away.
    pub(crate) leaving_peers: BTreeSet<NodeId>,
    /// Whether this node is transferring its leaderships away.
    pub(crate) stepping_down: bool,
    /// Raft messages to send together at the next flush, grouped by destination node.
    pub(crate) outgoing: BTreeMap<NodeId, Vec<Message>>,
    /// The number of Raft ticks since startup.
    pub(crate) tick: u64,
    /// The time at which the next tick is due, in milliseconds on the monotonic clock.
    next_tick_ms: u64,
    /// Whether to send a report to the peers at the next tick instead of waiting for the regular
    /// report, which is sent once a second.
    pub(crate) report_due: bool,
    /// Whether the last report said that this node's disk is nearly full.
    pub(crate) reported_short: bool,
    /// Whether writes would have had to wait for this node at the last tick, because a replica
    /// [was behind](RaftGroup::is_behind) or the cluster's feature level was too low.
    pub(crate) is_behind: bool,
    /// The tick until which this node is [slow](super::large_rounds).
    pub(crate) slow_until_tick: u64,
    /// Whether the node has yet to become ready for the first time.
    pub(crate) is_starting: bool,
    /// Whether the first report has been sent.
    has_reported: bool,
    last_context: u64,
    pub(crate) is_stopped: bool,
}

/// Tracks whether an executor is making progress.
#[derive(Clone, Default)]
pub(crate) struct ExecutorWatchdog {
    /// The number of turns that the executor had completed as of the last tick.
    pub(crate) turns: u64,
    /// The number of ticks for which the executor has had work but has not completed a turn.
    pub(crate) stalled_ticks: u32,
    /// Whether that was too long as of the last tick.
    pub(crate) is_stuck: bool,
}

impl Worker {
    pub(crate) fn new(
        deps: Dependencies,
        progress: Arc<ExecutorProgress>,
        shared: Groups,
        mut groups: BTreeMap<GroupId, RaftGroup>,
    ) -> Self {
        groups.values_mut().for_each(RaftGroup::campaign_if_new);
        let dirty = groups.keys().copied().collect();
        let next_tick_ms = deps.clock.monotonic_ms() + tick_ms(deps.timing);

        Worker {
            next_transfer: TransferId(deps.seed),
            deps,
            progress,
            executor_watches: vec![ExecutorWatchdog::default(); shared.executors.queues().len()],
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
            catch_up_pace: CatchUpThrottle::new(),
            snapshot_pace: SnapshotThrottle::default(),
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
            slow_until_tick: 0,
            is_starting: true,
            has_reported: false,
            last_context: 0,
            is_stopped: false,
        }
    }

    /// Runs one turn of the event loop: handles inputs, collects the executors' progress, ticks if
    /// a tick is due, and runs a round.
    pub(crate) fn turn(&mut self, inputs: impl IntoIterator<Item = Input>) -> Result<()> {
        // Peers need this node's version and lease length before its first Raft message.
        if !std::mem::replace(&mut self.has_reported, true) {
            self.report();
        }

        inputs.into_iter().try_for_each(|input| self.handle(input))?;
        self.take_progress();
        self.take_proposals();
        self.resume_groups()?;
        self.step_appends()?;

        let now_ms = self.deps.clock.monotonic_ms();
        if now_ms >= self.next_tick_ms {
            // Tick at most once per turn, because a burst of ticks after a pause would make healthy
            // leaders step down.
            self.next_tick_ms = now_ms + tick_ms(self.deps.timing);
            self.tick()?;
        }

        let appended_bytes = self.deferred.end_round();
        self.announce_if_large(appended_bytes + self.proposed_bytes());
        self.round()?;
        if self.is_starting {
            self.advance_startup();
        }
        if self.has_handovers() {
            self.drive_handovers();
        }
        // Report a new role immediately, because a demotion waits for that report.
        if self.shared.partitions.take_role_change() {
            self.report();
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

    /// Returns the time on the monotonic clock at which the next turn is due unless an input
    /// arrives first. Returns 0 while there is work to do.
    pub(crate) fn due_ms(&self) -> u64 {
        let takes_appends =
            self.deferred.has_any(accepts_appends(&self.groups, &self.progress.backlog));
        if self.dirty.is_empty() && !takes_appends { self.next_tick_ms } else { 0 }
    }

    /// Returns a new context for a read index request, or a new permit id. Contexts always
    /// increase, so a response matches only one request.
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
            // The progress itself is collected on every turn.
            Input::Progress => self.release_throttled(),
            Input::Staged { message, content, done } => {
                self.step_snapshot(message, &content, done)?
            }
            Input::DiscardForSnapshot { message, done } => {
                self.discard_data_for_snapshot(&message, done)?
            }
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
        let group =
            partitions.group_of(reads.partition).filter(|group| !self.must_not_serve_reads(*group));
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
        if self.withholds_pre_vote(&message) {
            return Ok(());
        }

        // A snapshot arrives as `Input::Staged`, with its data. Raft would accept a bare message
        // too, and the node would then have nothing to install.
        if message.is_snapshot() {
            self.deps.metrics.messages_refused.inc();
            return Ok(());
        }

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

    /// Passes deferred append messages to Raft for as long as the next round and the executor have
    /// capacity for them.
    fn step_appends(&mut self) -> Result<()> {
        while let Some(message) =
            self.deferred.pop(accepts_appends(&self.groups, &self.progress.backlog))
        {
            self.step(message)?;
        }
        Ok(())
    }

    /// Returns all replicas on this node, including those that are installing a snapshot.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = (&GroupId, &RaftGroup)> {
        let installing = self.suspended.iter().filter_map(|(group, suspended)| match suspended {
            Suspended::Installing(installation) => Some((group, &installation.hosted)),
            Suspended::Deleting(_) => None,
        });
        self.groups.iter().chain(installing)
    }

    /// Passes a peer's message to Raft. Messages that Raft must not see are dropped, as if they had
    /// been lost in transit.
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

    /// Returns the node that hosts `replica`, provided that `group` also has a replica on this
    /// node. A local replica that is waiting for its first snapshot has no configuration yet, so
    /// the meta state is used to find its leader.
    pub(crate) fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        let known = self.groups.get(&group)?.configuration.nodes.get(&replica).copied();
        known.or_else(|| self.cluster.as_ref()?.node_of(group, replica))
    }

    /// Returns the group and marks it dirty if this node leads it.
    fn require_leader(&mut self, group: GroupId) -> Result<&mut RaftGroup, RequestError> {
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

    /// Schedules a round for a group that has work, either immediately or once the executors have
    /// capacity.
    pub(crate) fn schedule(&mut self, group: GroupId) {
        let Some(hosted) = self.groups.get(&group).filter(|hosted| hosted.has_work()) else {
            return;
        };
        match hosted.is_throttled(&self.progress.backlog) {
            true => self.throttled.insert(group),
            false => self.dirty.insert(group),
        };
    }

    /// Schedules a round for the throttled groups that do not need to wait any longer.
    fn release_throttled(&mut self) {
        self.throttled.retain(|group| {
            let Some(hosted) = self.groups.get(group) else { return false };
            let must_wait = hosted.is_throttled(&self.progress.backlog);
            if !must_wait {
                self.dirty.insert(*group);
            }
            must_wait
        });
    }

    /// Tells Raft which entries the executor has applied since the last turn.
    fn take_progress(&mut self) {
        let progress = self.progress.take();
        let mut has_new_ownership = false;
        let has_progress = !progress.is_empty();

        for (group, GroupProgress { applied, configurations, ownership }) in progress {
            let Some(hosted) = self.groups.get_mut(&group) else { continue };
            for (index, configuration) in configurations {
                hosted.apply_configuration(index, configuration);
            }
            hosted.set_applied(applied);
            hosted.replica.applied(applied);
            hosted.publish_standing();
            if let Some((index, ownership)) = ownership {
                hosted.set_ownership(index, ownership);
                has_new_ownership |= hosted.is_leader();
            }
            self.schedule(group);
        }

        if has_progress {
            self.release_throttled();
        }
        // The affected partitions are blocked until the other nodes learn of the ownership change.
        if has_new_ownership {
            self.report();
        }
    }

    /// Reports `node` as unreachable, so that Raft probes its replicas instead of pipelining
    /// entries to them.
    fn report_unreachable(&mut self, node: NodeId) {
        self.deps.cluster_view.forget_slowness(node);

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

    /// Removes the replicas that the meta state does not place on this node any more, and creates
    /// the missing ones that it does place here.
    ///
    /// This is called periodically because some changes have to wait. A replica is removed only
    /// once its group can do without it ([`removal`](crate::membership::removal)), and a node hosts
    /// at most one replica per group, so a successor can only be created after that removal.
    pub(crate) fn sync_placement(&mut self) -> Result<()> {
        self.remove_stale_replicas()?;
        self.add_missing_replicas()
    }
}

/// Invalidates all leases, so that this node serves no lease reads after the worker stops for any
/// reason.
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

/// Returns a predicate that tells whether a group currently accepts append messages
/// ([`flow_control`](super::flow_control)).
fn accepts_appends(
    groups: &BTreeMap<GroupId, RaftGroup>,
    backlog: &ApplyBacklog,
) -> impl Fn(GroupId) -> bool {
    move |group| groups.get(&group).is_none_or(|hosted| !hosted.is_throttled(backlog))
}
