//! The applier: the one thread that owns the state machines of a node.
//!
//! Raft only agrees on the order of entries; what they *do* happens here. The applier takes committed entries
//! from the [queue](crate::apply::queue), computes their effects on keys, queues and streams, writes these to
//! the engine, and answers the clients that wait. It has a thread of its own so that a slow write to RocksDB
//! delays no heartbeat.
//!
//! The invariant: **the effects of an entry and its index are in the same engine batch.** The engine has no
//! write-ahead log here, since the raft log already is one. After a crash it returns to an earlier batch, and
//! the entries after that batch's applied index are applied again. If index and effects could part, an `INCR`
//! would be counted twice or never.
//!
//! Two more rules follow:
//! - A client gets its reply after the batch is written, never before: whoever has the reply may read at once.
//! - A read waits until its group has applied the read index that raft confirmed for it (Ongaro's thesis, 6.4).
//!
//! Entries of all groups that wait are written in one batch, because a write costs the engine about as much for
//! one entry as for a hundred.

use std::collections::BTreeMap;
use std::iter;
use std::mem;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender};

use bytes::Bytes;
use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::event::EventLog;
use flin_data::keys::{GroupState, group_deletion, group_range};
use flin_data::operation::{Read, Reply};
use flin_data::read::{ReadOutcome, read_all};
use flin_data::transaction::is_locked;
use flin_meta::{Change, ClusterState, apply_cluster};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Engine, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::Entry;
use tokio::sync::oneshot;

use crate::apply::change_feed::{ChangeFeed, written_keys};
use crate::apply::decoding::{AppliedConfigurations, decode_entry};
use crate::apply::progress::{ApplyProgress, GroupProgress};
use crate::clock::Clock;
use crate::error::Fatal;
use crate::mailbox::{Groups, Input};
use crate::metrics::RaftMetrics;
use crate::raft::flow_control::BACKLOG_TASKS_MAX;
use crate::raft::group::Waiter;
use crate::routing::cluster_view::ClusterView;
use crate::routing::completion::ReplySender;
use crate::routing::in_flight::{InFlightBytes, InFlightGuard};
use crate::routing::requests::RequestError;
use crate::snapshot::stage_name;
use crate::wait::key_notifier::AddedItems;

/// The length of the queue to the applier; the worker blocks when it is full. It has room for a full backlog, and
/// for what is committed or read meanwhile.
pub(crate) const APPLY_TASKS_MAX: usize = 4 * BACKLOG_TASKS_MAX as usize;
/// The most tasks whose entries are written in one batch.
const TASKS_PER_BATCH: usize = 256;

/// A task for the applier.
pub(crate) enum ApplyTask {
    /// Apply committed entries, the next ones of their group, and answer the requests that wait for them.
    Commit { group: GroupId, entries: Vec<Entry>, waiters: Vec<(LogIndex, Vec<Waiter>)> },
    /// Answer reads once the group has applied `index`.
    Read {
        group: GroupId,
        index: LogIndex,
        batches: Vec<(Vec<Read>, ReplySender)>,
        is_leader: bool,
    },
    /// Replace the group's state by the staged snapshot, and return the new state.
    InstallSnapshot { group: GroupId, done: SyncSender<GroupState> },
    /// Begin to apply entries of a group whose replica was just created here.
    AddGroup { group: GroupId, state: Box<GroupState> },
    /// Delete the state of a group whose replica was removed from this node.
    RemoveGroup { group: GroupId, done: SyncSender<()> },
    /// Look for expired keys in groups that are led here, evict, and estimate sizes.
    Sweep { groups: Vec<GroupId> },
}

/// The state machines of a node.
pub(crate) struct Applier {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster_view: Arc<ClusterView>,
    /// What the worker learns of the applier's progress.
    pub(crate) apply_progress: Arc<ApplyProgress>,
    pub(crate) worker: Groups,
    pub(crate) metrics: RaftMetrics,
    /// The state of the meta group, if this node has a replica of it.
    pub(crate) cluster: Option<ClusterState>,
    pub(crate) groups: BTreeMap<GroupId, StateMachine>,
    /// Where among the groups the next estimates of sizes begin.
    pub(crate) next_estimate: usize,
    /// The live data of all partitions together, in bytes, above which keys are evicted.
    pub(crate) evict_above_bytes: Option<u64>,
    /// The bytes of values that were read and not sent to clients yet.
    pub(crate) unsent_replies: InFlightBytes,
}

/// The state machine of one group, and the reads that wait for it.
pub(crate) struct StateMachine {
    pub(crate) state: GroupState,
    waiting_reads: Vec<WaitingReads>,
}

struct WaitingReads {
    /// What has to be applied first.
    index: LogIndex,
    batches: Vec<(Vec<Read>, ReplySender)>,
    is_leader: bool,
}

impl StateMachine {
    pub(crate) fn new(state: GroupState) -> Self {
        StateMachine { state, waiting_reads: Vec::new() }
    }
}

/// The committed entries of one group that are applied together.
#[derive(Default)]
struct Commits {
    entries: Vec<Entry>,
    waiters: Vec<(LogIndex, Vec<Waiter>)>,
}

/// A reply that is sent once the engine has the effects of its entry.
enum PendingReply {
    Write(ReplySender, Vec<Reply>, InFlightGuard),
    Change(oneshot::Sender<Result<(), RequestError>>, Result<(), RequestError>),
}

/// What applying entries leads to, in the order in which it is carried out.
#[derive(Default)]
struct Effects {
    batch: WriteBatch,
    replies: Vec<PendingReply>,
    /// Keys that blocked clients may wait for.
    added: Vec<AddedItems>,
    event_log: EventLog,
}

impl Applier {
    /// Runs tasks until the worker has ended, or until a failure that stops the node.
    pub(crate) fn run(mut self, tasks: &Receiver<ApplyTask>) -> Result<(), Fatal> {
        while let Ok(first) = tasks.recv() {
            self.run_tasks(iter::once(first).chain(tasks.try_iter().take(TASKS_PER_BATCH)))?;
        }
        Ok(())
    }

    /// Runs some tasks: first everything that was committed, then the reads.
    pub(crate) fn run_tasks(
        &mut self,
        tasks: impl IntoIterator<Item = ApplyTask>,
    ) -> Result<(), Fatal> {
        let mut commits: BTreeMap<GroupId, Commits> = BTreeMap::new();
        let (mut reads, mut bytes) = (Vec::new(), 0);
        for task in tasks {
            match task {
                ApplyTask::Commit { group, entries, waiters } => {
                    bytes += self.apply_progress.backlog.bytes_of(&entries);
                    let commits = commits.entry(group).or_default();
                    commits.entries.extend(entries);
                    commits.waiters.extend(waiters);
                }
                ApplyTask::Read { group, index, batches, is_leader } => {
                    reads.push((group, WaitingReads { index, batches, is_leader }));
                }
                ApplyTask::InstallSnapshot { group, done } => {
                    self.apply_and_read(mem::take(&mut commits))?;
                    let state = self.install_snapshot(group)?;
                    let _ = done.send(state);
                    self.worker.tell(Input::Applied);
                }
                ApplyTask::AddGroup { group, state } => {
                    self.groups.insert(group, StateMachine::new(*state));
                }
                ApplyTask::RemoveGroup { group, done } => {
                    self.apply_and_read(mem::take(&mut commits))?;
                    self.remove_group(group)?;
                    let _ = done.send(());
                    self.worker.tell(Input::Applied);
                }
                ApplyTask::Sweep { groups } => self.sweep(&groups)?,
            }
        }
        self.apply_and_read(commits)?;
        if self.apply_progress.backlog.remove(bytes) {
            self.worker.tell(Input::Applied);
        }
        reads.into_iter().try_for_each(|(group, reads)| self.read(group, reads))
    }

    /// Applies committed entries, and answers the reads that waited for them.
    fn apply_and_read(&mut self, commits: BTreeMap<GroupId, Commits>) -> Result<(), Fatal> {
        let groups: Vec<GroupId> = commits.keys().copied().collect();
        self.apply(commits)?;
        groups.into_iter().try_for_each(|group| self.answer_waiting_reads(group))
    }

    /// Applies committed entries of any number of groups with one engine write, then sends the replies.
    fn apply(&mut self, commits: BTreeMap<GroupId, Commits>) -> Result<(), Fatal> {
        if commits.is_empty() {
            return Ok(());
        }
        let mut effects = Effects::default();
        let event_sink = self.worker.event_sink.get().filter(|sink| sink.is_enabled());
        effects.event_log.is_enabled = event_sink.is_some();
        let mut progress = Vec::with_capacity(commits.len());
        for (group, commits) in commits {
            let Some(machine) = self.groups.get_mut(&group) else { continue };
            self.metrics.entries_applied.inc_by(commits.entries.len() as u64);
            let mut configurations = AppliedConfigurations::after(&machine.state.configuration);
            if group == GroupId::META {
                let cluster = &mut self.cluster;
                apply_changes(group, machine, cluster, commits, &mut configurations, &mut effects)?;
            } else {
                let engine = &*self.engine;
                let feed = self.worker.change_feeds.get(group, &*self.clock);
                apply_writes(
                    engine,
                    group,
                    machine,
                    commits,
                    feed.as_deref(),
                    &mut configurations,
                    &mut effects,
                )?;
            }
            self.worker.leases.of(group).announce(&machine.state);
            let (applied, configurations) = (machine.state.applied, configurations.applied);
            progress.push((group, GroupProgress { applied, configurations }));
        }
        let Effects { batch, replies, added, event_log } = effects;
        if is_active(Bug::SplitApplyBatch) {
            let edits = batch.edits.into_iter();
            edits
                .map(|edit| WriteBatch { edits: vec![edit] })
                .try_for_each(|batch| self.engine.write(batch))?;
        } else {
            self.engine.write(batch)?;
        }
        for (group, _) in &progress {
            self.worker.leases.of(*group).publish(&self.groups[group].state);
            if let Some(feed) = self.worker.change_feeds.get(*group, &*self.clock) {
                feed.applied.send_replace(self.groups[group].state.applied);
            }
        }
        if let Some(cluster) = &self.cluster {
            self.publish(cluster);
        }
        // The worker looks at the progress in its next turn. It is woken when somebody waits for that: the next
        // configuration change, or large writes that had no room.
        let wakes_worker = progress.iter().any(|(_, group)| !group.configurations.is_empty())
            || replies
                .iter()
                .any(|reply| matches!(reply, PendingReply::Write(_, _, guard) if guard.is_large()));
        self.apply_progress.record(progress);
        // Before the replies: a push waits for the turns that it has given.
        self.worker.key_notifier.notify_added(added);
        if let Some(sink) = event_sink {
            sink.notify(event_log.events);
        }
        for reply in replies {
            // The client may be gone: its write took effect all the same.
            match reply {
                PendingReply::Write(answer, replies, _guard) => drop(answer.send(Ok(replies))),
                PendingReply::Change(answer, result) => drop(answer.send(result)),
            }
        }
        if wakes_worker {
            self.worker.tell(Input::Applied);
        }
        Ok(())
    }

    /// Applies entries that no request waits for, see [`crate::apply::replay`].
    pub(crate) fn replay_entries(
        &mut self,
        group: GroupId,
        entries: Vec<Entry>,
    ) -> Result<(), Fatal> {
        self.apply(BTreeMap::from([(group, Commits { entries, waiters: Vec::new() })]))
    }

    fn publish(&self, cluster: &ClusterState) {
        let known = self.cluster_view.topology().cluster.as_ref().map(|known| known.revision);
        if known.is_none_or(|revision| revision < cluster.revision) {
            self.cluster_view.set_cluster(Arc::new(cluster.clone()));
        }
    }

    /// Answers reads, or lets them wait until the group has applied their index and transactions have released their keys.
    fn read(&mut self, group: GroupId, reads: WaitingReads) -> Result<(), Fatal> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        if machine.state.applied < reads.index {
            machine.waiting_reads.push(reads);
            return Ok(());
        }
        let WaitingReads { index, mut batches, is_leader } = reads;
        let locked = batches
            .extract_if(.., |(batch, _)| is_locked(&machine.state.transactions, batch, index));
        let locked: Vec<_> = locked.filter(|(_, answer)| !answer.is_closed()).collect();
        if !locked.is_empty() {
            machine.waiting_reads.push(WaitingReads { index, batches: locked, is_leader });
        }
        for (batch, answer) in batches {
            self.answer(group, batch, answer, is_leader)?;
        }
        Ok(())
    }

    fn answer_waiting_reads(&mut self, group: GroupId) -> Result<(), Fatal> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        let applied = machine.state.applied;
        let ready: Vec<WaitingReads> =
            machine.waiting_reads.extract_if(.., |reads| reads.index <= applied).collect();
        ready.into_iter().try_for_each(|reads| self.read(group, reads))
    }

    /// Answers a batch of reads from the state as it is now.
    ///
    /// An expired key has to be removed by a command first, so that it is gone on all replicas at the same
    /// index. The leader proposes that command and reads again after it. A follower leaves such reads to the
    /// leader.
    fn answer(
        &mut self,
        group: GroupId,
        reads: Vec<Read>,
        answer: ReplySender,
        is_leader: bool,
    ) -> Result<(), Fatal> {
        let Some(machine) = self.groups.get_mut(&group) else { return Ok(()) };
        match read_all(&*self.engine, group, &machine.state, self.clock.now(), &reads)? {
            ReadOutcome::Reply(replies) => {
                drop(answer.send(self.unsent_replies.track_replies(replies)));
            }
            ReadOutcome::ExpireFirst if !is_leader => {
                drop(answer.send(Err(RequestError::NotLeader { leader: None })));
            }
            ReadOutcome::ExpireFirst if !answer.is_closed() => {
                let index = machine.state.applied.next();
                let batches = vec![(reads, answer)];
                machine.waiting_reads.push(WaitingReads { index, batches, is_leader });
                self.propose_expiration(group);
            }
            ReadOutcome::ExpireFirst => {}
        }
        Ok(())
    }

    fn remove_group(&mut self, group: GroupId) -> Result<(), Fatal> {
        self.groups.remove(&group);
        self.apply_progress.clear(group);
        self.engine.write(group_deletion(group))?;
        if group == GroupId::META {
            // From now on this node gets the meta state from members of the meta group.
            self.cluster = None;
        }
        Ok(())
    }

    fn install_snapshot(&mut self, group: GroupId) -> Result<GroupState, Fatal> {
        self.apply_progress.clear(group);
        let (from, to) = group_range(group);
        self.engine.install(&stage_name(group), &from, &to)?;
        let state = GroupState::load(&*self.engine, group)?.ok_or_else(|| {
            let what = "the snapshot carries no state of the group".to_owned();
            Fatal::Entry { group, index: LogIndex(0), what }
        })?;
        if group == GroupId::META {
            self.cluster = ClusterState::load(&*self.engine)?;
            if let Some(cluster) = &self.cluster {
                self.publish(cluster);
            }
        }
        self.worker.leases.of(group).publish(&state);
        self.groups.insert(group, StateMachine::new(state.clone()));
        Ok(state)
    }
}

/// Applies entries of a partition. Several requests may share an entry; each gets the replies of its own writes.
fn apply_writes(
    engine: &dyn Engine,
    group: GroupId,
    machine: &mut StateMachine,
    commits: Commits,
    feed: Option<&ChangeFeed>,
    configurations: &mut AppliedConfigurations,
    Effects { batch, replies: pending, added, event_log }: &mut Effects,
) -> Result<(), Fatal> {
    let decode = |data| Command::decode(data).map_err(|error| error.to_string());
    let mut waiters = commits.waiters.into_iter().peekable();
    let mut apply = Apply::begin(engine, group, &mut machine.state);
    for entry in commits.entries {
        let entry = decode_entry(group, entry, configurations, decode)?;
        let index = entry.index;
        if let Content::Command(command) = &entry.content {
            let mut note = |key: &Bytes, count| {
                added.push(AddedItems { group, key: key.clone(), count });
            };
            command.writes.iter().for_each(|write| write.each_filled(&mut note));
        }
        let written = feed.and_then(|_| written_keys(&entry.content));
        let reports_events =
            event_log.is_enabled && waiters.peek().is_some_and(|(waited, _)| *waited == index);
        apply.event_log().is_enabled = reports_events || feed.is_some();
        let mut replies = apply.entry(entry)?.into_iter();
        let (events, installed) =
            (mem::take(&mut apply.event_log().events), apply.take_installed());
        let has_flushed = apply.take_flushed();
        if let Some(feed) = feed {
            feed.record(index, written.filter(|_| !has_flushed), &installed, &events);
        }
        event_log.events.extend(events.into_iter().filter(|_| reports_events));
        added.extend(installed.into_iter().map(|key| AddedItems { group, key, count: usize::MAX }));
        if let Some((_, waiters)) = waiters.next_if(|(waited, _)| *waited == index) {
            pending.extend(waiters.into_iter().map(|waiter| match waiter {
                Waiter::Writes { count, answer, guard } => {
                    PendingReply::Write(answer, replies.by_ref().take(count).collect(), guard)
                }
                Waiter::Change(answer) => PendingReply::Change(answer, Ok(())),
            }));
        }
        if apply.is_full() {
            // Each part of a large batch has its own applied index, and no reply was sent yet.
            apply.finish(batch)?;
            engine.write(mem::take(batch))?;
            apply = Apply::begin(engine, group, &mut machine.state);
        }
    }
    apply.finish(batch)?;
    Ok(())
}

/// Applies entries of the meta group.
fn apply_changes(
    group: GroupId,
    machine: &mut StateMachine,
    cluster: &mut Option<ClusterState>,
    commits: Commits,
    configurations: &mut AppliedConfigurations,
    Effects { batch, replies, .. }: &mut Effects,
) -> Result<(), Fatal> {
    let decode = |data: Bytes| Change::decode(&data).map_err(|error| error.to_string());
    let entries = commits.entries.into_iter();
    let entries = entries.map(|entry| decode_entry(group, entry, configurations, decode));
    let entries: Vec<Committed<Change>> = entries.collect::<Result<_, Fatal>>()?;
    let results = apply_cluster(&mut machine.state, cluster, &entries, batch);
    let mut waiters = commits.waiters.into_iter().peekable();
    for (entry, result) in entries.iter().zip(results) {
        let result = result.map_err(|rejected| RequestError::Refused(rejected.to_string()));
        let Some((_, waiters)) = waiters.next_if(|(index, _)| *index == entry.index) else {
            continue;
        };
        for waiter in waiters {
            match waiter {
                Waiter::Change(answer) => {
                    replies.push(PendingReply::Change(answer, result.clone()));
                }
                waiter @ Waiter::Writes { .. } => {
                    waiter.fail(RequestError::Refused("the meta group holds no keys".into()));
                }
            }
        }
    }
    Ok(())
}
