//! The raft worker: the one thread that owns all raft replicas of a node, and the log that they share.
//!
//! Raft is a state machine: it takes messages, proposals and clock ticks, and says what to write to disk, what
//! to send and what is committed. A node has hundreds of raft groups and one disk. So one thread steps all of
//! them, and writes what they want written with one record and one fdatasync (as TiKV's raftstore does with its
//! batch system). The more groups are busy, the more of them share a sync.
//!
//! The worker is an event loop. Each turn of it
//! 1. takes inputs from the [mailbox](crate::mailbox): raft messages of peers, and requests;
//! 2. takes over how far the [applier](crate::apply::applier) has got;
//! 3. lets one raft tick pass, if one is due ([`ticks`](crate::raft::ticks));
//! 4. persists, sends and hands over to the applier what all groups have ready ([`round`](crate::raft::round)).
//!
//! Nobody else touches a [`Replica`](flin_replica::Replica) or writes the log while the worker runs, so none of
//! this needs a lock. The price: whatever blocks the worker blocks all groups, and after an election timeout the
//! node loses its leaderships. So it waits for the log's disk, and leaves everything else to others. While the
//! applier is busy, only new entries ([`flow_control`](crate::raft::flow_control)) or one group
//! ([`suspension`](crate::raft::suspension)) wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use flin_data::operation::Write;
use flin_meta::ClusterState;
use flin_replica::{Message, StepError};
use flin_storage::ids::{GroupId, NodeId, ReplicaId};
use tracing::{debug, info};

use crate::apply::progress::{ApplyProgress, GroupProgress};
use crate::apply::queue::ApplyQueue;
use crate::dependencies::{Dependencies, Timing};
use crate::error::Fatal;
use crate::mailbox::Input;
use crate::membership::hosting;
use crate::raft::catch_up_pace::CatchUpPace;
use crate::raft::flow_control::DeferredAppends;
use crate::raft::group::{Group, ReadBatch, Suspended};
use crate::read::lease::Leases;
use crate::routing::in_flight::InFlightBytes;
use crate::routing::requests::RequestError;

/// The most inputs that one turn takes, so that a flood of them does not delay what must be persisted.
const INPUTS_PER_TURN: usize = 4_096;

/// All raft groups of a node, and the thread's state.
pub(crate) struct Worker {
    pub(crate) deps: Dependencies,
    pub(crate) apply_progress: Arc<ApplyProgress>,
    pub(crate) apply_queue: Box<dyn ApplyQueue>,
    leases: Arc<Leases>,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    /// Groups that wait for the applier; they are not in `groups` meanwhile.
    pub(crate) suspended: BTreeMap<GroupId, Suspended>,
    deferred: DeferredAppends,
    pub(crate) catch_up_pace: CatchUpPace,
    /// Groups that may have requests or a raft `Ready` for the next round.
    pub(crate) dirty: BTreeSet<GroupId>,
    /// The bytes of writes that were proposed here and are not applied yet.
    pub(crate) unapplied_writes: InFlightBytes,
    /// Groups that wait until there is room in `unapplied_writes`, or in the applier's backlog.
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
    /// Ticks in which the applier has applied nothing although its backlog is full.
    pub(crate) stalled_ticks: u32,
    /// When the next tick is due, in milliseconds of the monotonic clock.
    next_tick_ms: u64,
    /// Whether to send a report to the peers at the next tick, and not only once a second.
    pub(crate) report_due: bool,
    /// Whether the last report said that this node's disk is nearly full.
    pub(crate) reported_short: bool,
    last_context: u64,
    stopped: bool,
}

impl Worker {
    pub(crate) fn new(
        deps: Dependencies,
        apply_progress: Arc<ApplyProgress>,
        apply_queue: Box<dyn ApplyQueue>,
        leases: Arc<Leases>,
        groups: BTreeMap<GroupId, Group>,
    ) -> Self {
        let dirty = groups.keys().copied().collect();
        let next_tick_ms = deps.clock.monotonic_ms() + tick_ms(deps.timing);
        let unapplied_writes = InFlightBytes::new(deps.write_bytes_max);
        Worker {
            deps,
            apply_progress,
            apply_queue,
            leases,
            groups,
            suspended: BTreeMap::new(),
            deferred: DeferredAppends::default(),
            catch_up_pace: CatchUpPace::new(),
            dirty,
            unapplied_writes,
            throttled: BTreeSet::new(),
            cluster: None,
            leaving_peers: BTreeSet::new(),
            stepping_down: false,
            outgoing: BTreeMap::new(),
            tick: 0,
            stalled_ticks: 0,
            next_tick_ms,
            report_due: true,
            reported_short: false,
            last_context: 0,
            stopped: false,
        }
    }

    /// Runs the event loop until [`Input::Stop`], or until a failure that stops the node.
    pub(crate) fn run(mut self, inputs: &Receiver<Input>) -> Result<(), Fatal> {
        while !self.stopped {
            let idle_ms = self.due_ms().saturating_sub(self.deps.clock.monotonic_ms());
            match inputs.recv_timeout(Duration::from_millis(idle_ms)) {
                Ok(input) => self.handle(input)?,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            self.turn(inputs.try_iter())?;
        }
        Ok(())
    }

    /// One turn of the event loop: inputs, what was applied, a tick if one is due, and a round.
    pub(crate) fn turn(&mut self, inputs: impl Iterator<Item = Input>) -> Result<(), Fatal> {
        inputs.take(INPUTS_PER_TURN).try_for_each(|input| self.handle(input))?;
        self.take_apply_progress();
        self.resume_groups()?;
        self.step_appends()?;
        let now_ms = self.deps.clock.monotonic_ms();
        if now_ms >= self.next_tick_ms {
            // One tick per turn: a burst of ticks after a pause would make healthy leaders step down.
            self.next_tick_ms = now_ms + tick_ms(self.deps.timing);
            self.tick()?;
        }
        self.deferred.end_round();
        self.round()
    }

    /// When the next turn is due if no input comes before, by the monotonic clock; 0 while there is work.
    pub(crate) fn due_ms(&self) -> u64 {
        let takes_appends = !self.deferred.is_empty() && !self.apply_progress.backlog.is_full();
        if self.dirty.is_empty() && !takes_appends { self.next_tick_ms } else { 0 }
    }

    /// A new context for a read index request. Contexts ascend, so that an answer belongs to one request only.
    pub(crate) fn next_context(&mut self) -> u64 {
        self.last_context += 1;
        self.last_context
    }

    fn handle(&mut self, input: Input) -> Result<(), Fatal> {
        match input {
            Input::Messages(messages) => {
                messages.into_iter().try_for_each(|message| self.receive(message))?;
            }
            Input::Batches(inputs) => {
                inputs.into_iter().try_for_each(|input| self.handle(input))?
            }
            Input::Write { group, writes, answer } => {
                match self.require_leader_with_space(group, &writes) {
                    Ok(hosted) => {
                        hosted.lease.traffic.count_writes(writes.len());
                        hosted.writes.push((writes, answer));
                    }
                    Err(error) => drop(answer.send(Err(error))),
                }
            }
            Input::Read { group, reads, answer } => {
                let since = self.tick;
                match self.require_leader(group) {
                    Ok(hosted) => {
                        hosted.lease.traffic.count_reads(&reads);
                        hosted.reads.push(ReadBatch { reads, answer, since });
                    }
                    Err(error) => drop(answer.send(Err(error))),
                }
            }
            Input::ReadReplica { group, reads, answer } => self.read_replica(group, reads, answer),
            Input::Change { change, answer } => match self.require_leader(GroupId::META) {
                Ok(hosted) => hosted.changes.push((change, answer)),
                Err(error) => drop(answer.send(Err(error))),
            },
            // Every turn takes over what was applied.
            Input::Applied => self.dirty.append(&mut self.throttled),
            Input::Staged { message, done } => self.step_snapshot(message, done)?,
            Input::SnapshotSent { group, to, delivered } => {
                if delivered {
                    self.deps.metrics.snapshots_sent.inc();
                }
                if let Some(hosted) = self.groups.get_mut(&group) {
                    hosted.replica.report_snapshot(to, delivered);
                    self.dirty.insert(group);
                }
            }
            Input::Unreachable(node) => self.report_unreachable(node),
            Input::Cluster(state) => self.update_cluster(state)?,
            Input::Leaving { node, leaving: true } => drop(self.leaving_peers.insert(node)),
            Input::Leaving { node, leaving: false } => drop(self.leaving_peers.remove(&node)),
            Input::Durable(durable) => self.compact(&durable)?,
            Input::StepDown { undo } => self.step_down(undo),
            Input::Stop => self.stopped = true,
        }
        Ok(())
    }

    fn receive(&mut self, message: Message) -> Result<(), Fatal> {
        if !message.is_append() {
            return self.step(message);
        }
        if !self.deferred.push(message) {
            self.deps.metrics.messages_dropped.inc();
        }
        self.step_appends()
    }

    /// Gives raft the append messages that the next round and the applier have room for.
    fn step_appends(&mut self) -> Result<(), Fatal> {
        while !self.apply_progress.backlog.is_full()
            && let Some(message) = self.deferred.pop()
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

    /// Gives raft a message of a peer. Messages that raft may not see are dropped, as if they had been lost.
    fn step(&mut self, message: Message) -> Result<(), Fatal> {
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

    /// The node of a replica of a group that has a replica here. One that waits for its first snapshot has no
    /// configuration yet; then the meta state knows where the leader is.
    pub(crate) fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        let known = self.groups.get(&group)?.configuration.nodes.get(&replica).copied();
        known.or_else(|| self.cluster.as_ref()?.node_of(group, replica))
    }

    /// The group, marked dirty, if its leader is on this node.
    fn require_leader(&mut self, group: GroupId) -> Result<&mut Group, RequestError> {
        let Some(hosted) = self.groups.get_mut(&group) else {
            return Err(RequestError::NotLeader {
                leader: self.deps.cluster_view.leadership(group).leader,
            });
        };
        if !hosted.is_leader() {
            return Err(hosted.not_leader());
        }
        self.dirty.insert(group);
        Ok(hosted)
    }

    /// As [`Worker::require_leader`]; but refuses writes that add data while the disk of a member is nearly full.
    fn require_leader_with_space(
        &mut self,
        group: GroupId,
        writes: &[Write],
    ) -> Result<&mut Group, RequestError> {
        let Dependencies { cluster_view, clock, .. } = &self.deps;
        if cluster_view.space_is_short()
            && let Some(hosted) = self.groups.get(&group)
            && hosted.is_leader()
            && writes.iter().any(Write::grows)
        {
            let nodes = hosted.configuration.nodes.values().copied();
            if let Some(node) = cluster_view.short_of_space(nodes, clock.monotonic_ms()) {
                return Err(no_space(node, self.cluster.as_deref()));
            }
        }
        self.require_leader(group)
    }

    /// Tells raft what the applier has applied since the last turn.
    fn take_apply_progress(&mut self) {
        let progress = self.apply_progress.take();
        if !progress.is_empty() {
            self.stalled_ticks = 0;
            self.dirty.append(&mut self.throttled);
        }
        for (group, GroupProgress { applied, configurations }) in progress {
            let Some(hosted) = self.groups.get_mut(&group) else { continue };
            for (index, configuration) in configurations {
                hosted.apply_configuration(index, configuration);
            }
            hosted.set_applied(applied);
            hosted.replica.applied(applied);
            if hosted.has_work() {
                self.dirty.insert(group);
            }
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

    fn update_cluster(&mut self, state: Arc<ClusterState>) -> Result<(), Fatal> {
        for (group, hosted) in &mut self.groups {
            hosted.preferred_leader = hosting::preferred_leader(&state, *group);
        }
        self.cluster = Some(state);
        self.sync_placement()
    }

    /// Removes the replicas that the meta state no longer places on this node, and creates those that it places
    /// here.
    ///
    /// Called again from time to time, since not everything is possible at once: a replica is removed only when
    /// its group no longer needs it ([`removal`](crate::membership::removal)), and a node has at most one replica of a
    /// group, so the next one is created after that.
    pub(crate) fn sync_placement(&mut self) -> Result<(), Fatal> {
        self.remove_stale_replicas()?;
        let Some(state) = self.cluster.clone() else { return Ok(()) };
        let node = self.deps.cluster_view.node();
        let mut missing = hosting::missing_replicas(&state, node, &self.groups, &*self.deps.log);
        missing.retain(|replica| !self.suspended.contains_key(&replica.group));
        if missing.is_empty() {
            return Ok(());
        }
        let added = hosting::add_replicas(&self.deps, &self.leases, &*self.apply_queue, &missing)?;
        info!(groups = added.len(), "hosting the replicas placed on this node");
        for (group, mut hosted) in added {
            hosted.preferred_leader = hosting::preferred_leader(&state, group);
            // The preferred leader need not wait for an election timeout.
            if hosted.preferred_leader == Some(hosted.id) {
                hosted.replica.campaign();
            }
            self.dirty.insert(group);
            self.groups.insert(group, hosted);
        }
        Ok(())
    }
}

/// However the worker ends, nobody on this node may read under a lease from then on.
impl Drop for Worker {
    fn drop(&mut self) {
        self.leases.invalidate_all();
    }
}

fn no_space(node: NodeId, cluster: Option<&ClusterState>) -> RequestError {
    let member = cluster.and_then(|cluster| cluster.members.get(&node));
    let name = member.map_or_else(|| node.to_string(), |member| member.name.clone());
    RequestError::NoSpace(format!(
        "the disk of node {name} is nearly full; delete keys, or give the nodes larger disks"
    ))
}

fn tick_ms(timing: Timing) -> u64 {
    u64::try_from(timing.tick.as_millis()).unwrap_or(u64::MAX)
}
