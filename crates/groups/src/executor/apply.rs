//! Committed entries reach the engine, and their replies leave.
//!
//! A leader has the rows of its own entries already. A follower computes them from the writes, and compares its digest with the
//! leader's. Entries of all groups that wait are written in one batch.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use flin_data::apply::Apply;
use flin_data::command::{Committed, Content};
use flin_data::envelope::LoggedCommand;
use flin_data::keys::GroupState;
use flin_data::operation::Write;
use flin_meta::{Change, ClusterState, apply_cluster};
use flin_mutant::{Bug, is_active};
use flin_storage::engine::{Engine, WriteBatch};
use flin_storage::ids::{GroupId, LogIndex, PartitionId};
use flin_storage::log::{Entry, EntryKind};
use tracing::error;

use super::change_feed::{ChangeFeed, written_keys};
use super::decoding::{AppliedConfigurations, decode_entry, decode_partition_entry};
use super::leader::ExecutedRequest;
use super::progress::GroupProgress;
use super::task::ChangeSender;
use super::uncommitted::UncommittedEntry;
use super::{Executor, StateMachine};
use crate::error::Fatal;
use crate::mailbox::Input;
use crate::routing::requests::RequestError;
use crate::wait::key_notifier::AddedItems;

/// How often a replica logs that it differs from its leader, which every later entry may show again.
const MISMATCH_LOG_INTERVAL_MS: u64 = 60_000;

/// The committed entries of one group that are applied together.
#[derive(Default)]
pub(super) struct Commits {
    pub(super) entries: Vec<Entry>,
    pub(super) waiters: Vec<(LogIndex, Vec<ChangeSender>)>,
}

/// What applying entries leads to, in the order in which it is carried out.
#[derive(Default)]
struct Effects {
    batch: WriteBatch,
    /// Keys that blocked clients may wait for.
    added: Vec<AddedItems>,
    requests: Vec<ExecutedRequest>,
    changes: Vec<(ChangeSender, Result<(), RequestError>)>,
    /// The entries that had another result here than on their leader.
    mismatches: Vec<(PartitionId, LogIndex)>,
}

impl Executor {
    /// Applies committed entries of any number of groups with one engine write, then sends the replies.
    pub(super) fn apply(&mut self, commits: BTreeMap<GroupId, Commits>) -> Result<(), Fatal> {
        if commits.is_empty() {
            return Ok(());
        }
        let (mut effects, mut has_published) = (Effects::default(), false);
        let mut progress = Vec::with_capacity(commits.len());
        for (group, commits) in commits {
            let Some(machine) = self.groups.get_mut(&group) else { continue };
            self.metrics.entries_applied.inc_by(commits.entries.len() as u64);
            machine.decide(&commits.entries, &mut effects);
            let feed = self.worker.change_feeds.get(group, &*self.clock);
            let (state, feed) = (&mut machine.state, feed.as_deref());
            let configurations = match group.partition() {
                None => apply_changes(state, &mut self.cluster, commits, &mut effects)?.applied,
                Some(partition) if machine.leader.uncommitted.len() == 0 => {
                    let engine = &*self.engine;
                    apply_writes(engine, partition, state, commits.entries, feed, &mut effects)?
                        .applied
                }
                Some(partition) => {
                    machine.publish(partition, commits.entries, feed, &mut effects)?;
                    has_published = true;
                    Vec::new()
                }
            };
            self.worker.leases.of(group).announce(&machine.state);
            progress
                .push((group, GroupProgress { applied: machine.state.applied, configurations }));
        }
        let Effects { batch, added, requests, changes, mismatches } = effects;
        mismatches
            .into_iter()
            .for_each(|(partition, index)| self.report_mismatch(partition, index));
        self.write(batch)?;
        for (group, _) in &progress {
            self.worker.leases.of(*group).publish(&self.groups[group].state);
            if let Some(feed) = self.worker.change_feeds.get(*group, &*self.clock) {
                feed.applied.send_replace(self.groups[group].state.applied);
            }
        }
        self.publish_cluster();

        // The worker looks at the progress in its next turn. It is woken when work waits for that: the next
        // configuration change, or entries that it has not seen when it saw this commit.
        let wakes_worker = progress.iter().any(|(_, group)| !group.configurations.is_empty())
            || (has_published && self.progress.has_proposals());
        self.progress.record(progress);
        if wakes_worker {
            self.worker.tell(Input::Progress);
        }
        // Before the replies: a push waits for the turns that it has given.
        self.worker.key_notifier.notify_added(added);
        let sink = self.worker.event_sink();
        requests.into_iter().for_each(|request| request.complete(sink));
        changes.into_iter().for_each(|(answer, result)| drop(answer.send(result)));
        Ok(())
    }

    /// The node goes on: if the leader is the one that is wrong, all its followers would stop.
    fn report_mismatch(&mut self, partition: PartitionId, index: LogIndex) {
        self.metrics.digest_mismatches.inc();
        let now_ms = self.clock.monotonic_ms();
        if let Some(machine) = self.groups.get_mut(&partition.group())
            && now_ms >= machine.next_mismatch_log_ms
        {
            machine.next_mismatch_log_ms = now_ms + MISMATCH_LOG_INTERVAL_MS;
            error!(%partition, %index, "this replica has computed another result than its leader");
        }
    }

    fn write(&self, batch: WriteBatch) -> Result<(), Fatal> {
        if is_active(Bug::SplitApplyBatch) {
            let mut batches = batch.edits.into_iter().map(|edit| WriteBatch { edits: vec![edit] });
            return Ok(batches.try_for_each(|batch| self.engine.write(batch))?);
        }
        Ok(self.engine.write(batch)?)
    }
}

impl StateMachine {
    /// Decides the requests that wait for these indexes. One whose entry another leader has replaced is surely not done.
    fn decide(&mut self, entries: &[Entry], effects: &mut Effects) {
        if self.leader.executed.is_empty() {
            return;
        }
        for entry in entries {
            let decided = self.leader.executed.decide(entry.index, entry.term);
            effects.requests.extend(decided.committed);
            let error = RequestError::NotLeader { leader: None };
            decided.replaced.into_iter().for_each(|request| request.fail(&error));
        }
    }

    /// Takes over the rows of entries that this executor has made.
    fn publish(
        &mut self,
        partition: PartitionId,
        entries: Vec<Entry>,
        feed: Option<&ChangeFeed>,
        effects: &mut Effects,
    ) -> Result<(), Fatal> {
        let group = partition.group();
        for entry in entries {
            let is_this = |own: &UncommittedEntry| {
                let executed =
                    (own.state.applied, own.state.applied_term, own.data_bytes, EntryKind::Command);
                executed == (entry.index, entry.term, entry.data.len(), entry.kind)
            };
            let Some(mut own) = self.leader.uncommitted.pop().filter(is_this) else {
                let what = "the leader has executed another one in its place".to_owned();
                return Err(Fatal::Entry { group, index: entry.index, what });
            };
            if let Some((feed, events)) = feed.zip(own.events) {
                let logged = LoggedCommand::decode(entry.data, partition).ok().flatten();
                let logged = logged.filter(|_| !own.has_flushed);
                let written = logged.and_then(|it| Write::written_keys(&it.command.writes));
                feed.record(entry.index, written, &own.installed, &events);
            }
            let installed = own.installed.into_iter().map(|key| (key, usize::MAX));
            let filled = own.filled.into_iter().chain(installed);
            effects.added.extend(filled.map(|(key, count)| AddedItems { group, key, count }));
            effects.batch.edits.append(&mut own.batch.edits);
            self.state = own.state;
        }
        self.state.save(group, &mut effects.batch);
        self.leader.uncommitted.release(self.state.applied);
        Ok(())
    }
}

/// Computes the rows of a partition's entries.
fn apply_writes(
    engine: &dyn Engine,
    partition: PartitionId,
    state: &mut GroupState,
    entries: Vec<Entry>,
    feed: Option<&ChangeFeed>,
    Effects { batch, added, mismatches, .. }: &mut Effects,
) -> Result<AppliedConfigurations, Fatal> {
    let group = partition.group();
    let mut configurations = AppliedConfigurations::after(&state.configuration);
    let mut apply = Apply::begin(engine, group, state);
    for entry in entries {
        let (entry, digest) = decode_partition_entry(partition, entry, &mut configurations)?;
        let index = entry.index;
        if let Content::Command(command) = &entry.content {
            let mut note = |key: &Bytes, count| {
                added.push(AddedItems { group, key: key.clone(), count });
            };
            command.writes.iter().for_each(|write| write.each_filled(&mut note));
        }
        let written = feed.and_then(|_| written_keys(&entry.content));
        apply.event_log().is_enabled = feed.is_some();
        apply.entry(entry)?;
        if digest.is_some_and(|digest| digest != apply.digest()) {
            mismatches.push((partition, index));
        }
        let (events, installed) =
            (mem::take(&mut apply.event_log().events), apply.take_installed());
        let has_flushed = apply.take_flushed();
        if let Some(feed) = feed {
            feed.record(index, written.filter(|_| !has_flushed), &installed, &events);
        }
        added.extend(installed.into_iter().map(|key| AddedItems { group, key, count: usize::MAX }));
        if apply.is_full() {
            // Each part of a large batch has its own applied index, and no reply was sent yet.
            apply.finish(batch)?;
            engine.write(mem::take(batch))?;
            apply = Apply::begin(engine, group, state);
        }
    }
    apply.finish(batch)?;
    Ok(configurations)
}

/// Applies entries of the meta group.
fn apply_changes(
    state: &mut GroupState,
    cluster: &mut Option<ClusterState>,
    commits: Commits,
    Effects { batch, changes, .. }: &mut Effects,
) -> Result<AppliedConfigurations, Fatal> {
    let decode = |data: Bytes| {
        Change::decode(&data).map(Content::Command).map_err(|error| error.to_string())
    };
    let mut configurations = AppliedConfigurations::after(&state.configuration);
    let entries = commits.entries.into_iter();
    let entries =
        entries.map(|entry| decode_entry(GroupId::META, entry, &mut configurations, decode));
    let entries: Vec<Committed<Change>> = entries.collect::<Result<_, Fatal>>()?;
    let results = apply_cluster(state, cluster, &entries, batch);
    let mut waiters = commits.waiters.into_iter().peekable();
    for (entry, result) in entries.iter().zip(results) {
        let result = result.map_err(|rejected| RequestError::Refused(rejected.to_string()));
        if let Some((_, waiters)) = waiters.next_if(|(index, _)| *index == entry.index) {
            changes.extend(waiters.into_iter().map(|answer| (answer, result.clone())));
        }
    }
    Ok(configurations)
}
