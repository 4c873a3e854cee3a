//! Writes committed entries to the engine and sends their replies.
//!
//! A leader already has the rows of its own entries, whereas a [follower](super::follower) computes
//! them from the logged writes. The waiting entries of all groups are written in a single batch.

use std::collections::BTreeMap;

use flin_data::apply::ExecutedSection;
use flin_data::envelope::Envelope;
use flin_data::keys::GroupState;
use flin_data::operation::Write;
use flin_meta::{Change, ClusterState, apply_cluster};
use flin_storage::engine::WriteBatch;
use flin_storage::ids::{GroupId, LogIndex, PartitionId, Timestamp};
use flin_storage::log::{Entry, EntryKind};
use flin_storage::membership::Configuration;
use flin_storage::mutant::{Bug, is_active};
use tracing::error;

use super::change_feed::ChangeFeeds;
use super::decoding::EntryDecoder;
use super::effects::{Effects, FeedRecord, first_expiry, write_rows};
use super::follower::Follower;
use super::progress::GroupProgress;
use super::task::ChangeSender;
use super::uncommitted::UncommittedEntry;
use super::{Executor, StateMachine};
use crate::clock::Clock;
use crate::error::{Fatal, Result};
use crate::mailbox::Input;
use crate::routing::requests::RequestError;

/// The minimum interval between log messages about a replica that differs from its leader. The
/// messages are rate-limited because every later entry may differ too.
const MISMATCH_LOG_INTERVAL_MS: u64 = 60_000;

/// The committed entries of one group that are applied together.
#[derive(Default)]
pub(super) struct Commits {
    pub(super) entries: Vec<Entry>,
    pub(super) waiters: Vec<(LogIndex, Vec<ChangeSender>)>,
}

/// Returns whether a log entry is a handover step.
pub(crate) fn is_handover_step(group: GroupId, entry: &Entry) -> bool {
    group != GroupId::META && entry.kind == EntryKind::Command && Envelope::is_step(&entry.data)
}

impl Executor {
    /// Applies the committed entries of any number of groups and sends their replies. Each handover
    /// step gets its own engine write.
    pub(super) fn apply(&mut self, mut commits: BTreeMap<GroupId, Commits>) -> Result<()> {
        while !commits.is_empty() {
            let groups: Vec<_> = commits.keys().copied().collect();
            self.apply_until_steps(std::mem::take(&mut commits))?;
            for group in groups {
                if let Some(entries) = self.apply_step(group)? {
                    commits.insert(group, Commits { entries, waiters: Vec::new() });
                }
            }
        }
        Ok(())
    }

    /// Applies each group's entries up to its first handover step in a single engine write, and
    /// defers the remaining entries.
    fn apply_until_steps(&mut self, commits: BTreeMap<GroupId, Commits>) -> Result<()> {
        let mut effects = Effects::default();
        let mut has_published = false;
        let mut progress = Vec::with_capacity(commits.len());

        for (group, mut commits) in commits {
            let Some(machine) = self.groups.get_mut(&group) else { continue };
            machine.assert_next_entries(&commits.entries);
            machine.defer_steps(group, &mut commits.entries);
            self.metrics.entries_applied.inc_by(commits.entries.len() as u64);
            machine.decide(&commits.entries, &mut effects);

            // A leader already has the rows of its own entries. Other entries must be computed.
            let feeds = (&*self.worker.change_feeds, &*self.clock);
            let configurations = if commits.entries.is_empty() {
                continue;
            } else if group == GroupId::META {
                apply_changes(&mut machine.state, &mut self.cluster, commits, &mut effects)?
            } else if machine.leader.uncommitted.len() == 0 {
                let StateMachine { state, partitions, .. } = machine;
                let engine = &*self.engine;
                let readers = &*self.worker.partitions;
                let blocking = self.blocking;
                let effects = &mut effects;
                Follower { engine, blocking, readers, feeds, group, state, partitions, effects }
                    .apply(commits.entries)?
            } else {
                let expired_keys = machine.publish(group, commits.entries, feeds, &mut effects)?;
                self.metrics.keys_expired.inc_by(expired_keys);
                has_published = true;
                Vec::new()
            };

            let applied = machine.state.applied;
            progress.push((group, GroupProgress { applied, configurations, ownership: None }));
        }

        let Effects { mismatches, batch, changed, deleted, added, requests, changes } = effects;
        mismatches
            .into_iter()
            .for_each(|(partition, index)| self.report_mismatch(partition, index));

        // Announce the new partition states to readers before the write, and publish them after it.
        let state = |(group, partition)| (partition, &self.groups[&group].partitions[&partition]);
        let changed: Vec<_> = changed.into_iter().map(state).collect();
        for (partition, state) in &changed {
            self.worker.partitions.of(*partition).announce(state);
        }
        let first_expiry = if has_published { first_expiry(&batch) } else { Timestamp(0) };
        self.write(batch)?;

        for (partition, state) in changed {
            self.worker.partitions.of(partition).publish(state, first_expiry);
            if let Some(feed) = self.worker.change_feeds.get(partition, &*self.clock) {
                feed.applied.send_replace(state.applied);
            }
        }
        self.publish_cluster();

        // The worker reads the progress in its next turn anyway. Wake it only if work depends on
        // the progress: the next configuration change, or entries that were executed after the
        // worker saw this commit.
        let wakes_worker = progress.iter().any(|(_, group)| !group.configurations.is_empty())
            || (has_published && self.progress.has_proposals());
        self.progress.record(progress);
        if wakes_worker {
            self.worker.send(Input::Progress);
        }

        // Wake blocked clients before replying, because a push returns only after they have been
        // served.
        self.worker.wait_queues.notify_deleted(deleted);
        self.worker.wait_queues.notify_added(added);
        let sink = self.worker.event_sink();
        for request in requests {
            let applied = self.groups[&request.seen.group].state.applied;
            request.complete(applied, sink);
        }
        changes.into_iter().for_each(|(answer, result)| drop(answer.send(result)));
        Ok(())
    }

    /// Reports that this replica computed a different result from its leader. The node keeps
    /// running, because the leader may be the one at fault, in which case all its followers would
    /// stop.
    fn report_mismatch(&mut self, partition: PartitionId, index: LogIndex) {
        self.cluster_view.defects.record_divergence();
        self.metrics.digest_mismatches.inc();
        let now_ms = self.clock.monotonic_ms();
        if now_ms >= self.next_mismatch_log_ms {
            self.next_mismatch_log_ms = now_ms + MISMATCH_LOG_INTERVAL_MS;
            error!(%partition, %index, "this replica computed a different result from its leader");
        }
    }

    fn write(&self, batch: WriteBatch) -> Result<()> {
        if batch.edits.is_empty() {
            return Ok(());
        }
        if is_active(Bug::SplitApplyBatch) {
            let mut batches = batch.edits.into_iter().map(|edit| WriteBatch { edits: vec![edit] });
            return batches.try_for_each(|batch| write_rows(&*self.engine, batch, self.blocking));
        }
        write_rows(&*self.engine, batch, self.blocking)
    }
}

impl StateMachine {
    /// Asserts that `entries` continue the log where the applied and the deferred entries end.
    fn assert_next_entries(&self, entries: &[Entry]) {
        let mut last = self.deferred.last().map_or(self.state.applied, |entry| entry.index);
        for entry in entries {
            assert_eq!(entry.index, last.next(), "entries must be applied in order and once");
            last = entry.index;
        }
    }

    /// Moves the first handover step in `entries`, and every entry that follows a step, to the
    /// deferred entries.
    fn defer_steps(&mut self, group: GroupId, entries: &mut Vec<Entry>) {
        let first = entries
            .iter()
            .position(|entry| !self.deferred.is_empty() || is_handover_step(group, entry));
        self.deferred.extend(entries.drain(first.unwrap_or(entries.len())..));
    }

    /// Resolves the requests that are waiting for these entries' indexes. A request whose entry was
    /// replaced by another leader had no effect, and fails.
    pub(super) fn decide(&mut self, entries: &[Entry], effects: &mut Effects) {
        if self.leader.executed.is_empty() {
            return;
        }
        for entry in entries {
            let decided = self.leader.executed.decide(entry.index, entry.term);
            assert!(
                decided.committed.iter().all(|request| request.seen.term == entry.term),
                "a request must not succeed through another leader's entry"
            );
            effects.requests.extend(decided.committed);
            let error = RequestError::NotLeader { leader: None };
            decided.replaced.into_iter().for_each(|request| request.fail(&error));
        }
    }

    /// Moves the rows of committed entries that this executor created into `effects`. Returns the
    /// number of keys that expired in those entries.
    fn publish(
        &mut self,
        group: GroupId,
        entries: Vec<Entry>,
        (feeds, clock): (&ChangeFeeds, &dyn Clock),
        effects: &mut Effects,
    ) -> Result<u64> {
        let mut changed = Vec::new();
        let mut expired_keys = 0;

        for entry in entries {
            let matches_entry = |own: &UncommittedEntry| {
                (own.index, own.term, own.data_bytes, EntryKind::Command)
                    == (entry.index, entry.term, entry.data.len(), entry.kind)
            };
            let Some(own) = self.leader.uncommitted.pop().filter(matches_entry) else {
                let what = "the leader has executed another one in its place".to_owned();
                return Err(Fatal::Entry { group, index: entry.index, what });
            };

            let is_recorded = own.has_events && feeds.is_used();
            let logged = is_recorded.then(|| Envelope::decode(entry.data).ok()).flatten();
            for ExecutedSection { partition, state, effects: command } in own.sections {
                let record = logged.as_ref().and_then(|logged| {
                    let feed = feeds.get(partition, clock)?;
                    let written = Write::written_keys(&logged.section(partition)?.writes().ok()?);
                    Some(FeedRecord { feed, written })
                });
                expired_keys += command.expired_keys;
                effects.add_command(partition, state.applied, command, record);

                self.state.is_separate = state.is_separate();
                let applied = state.applied;
                let previous = self.partitions.insert(partition, state);
                assert!(
                    previous.is_some_and(|previous| previous.applied.next() == applied),
                    "a section must continue the index of a partition that its group owns"
                );
                changed.push(partition);
            }

            effects.add_rows(own.batch);
            self.state.applied = own.index;
            self.state.applied_term = own.term;
        }

        // Save each changed partition's record once, however many entries changed it.
        changed.sort_unstable();
        changed.dedup();
        for partition in changed {
            self.partitions[&partition].save(partition, &mut effects.batch);
            effects.changed.push((group, partition));
        }

        self.state.save(group, &mut effects.batch);
        self.leader.uncommitted.release(self.state.applied);
        Ok(expired_keys)
    }
}

/// Applies entries of the meta group.
fn apply_changes(
    state: &mut GroupState,
    cluster: &mut Option<ClusterState>,
    commits: Commits,
    Effects { batch, changes, .. }: &mut Effects,
) -> Result<Vec<(LogIndex, Configuration)>> {
    let mut decoder = EntryDecoder::new(GroupId::META, &state.configuration);
    let decode = |entry| decoder.decode(entry, |data| Change::decode(&data));
    let entries: Vec<_> = commits.entries.into_iter().map(decode).collect::<Result<_>>()?;
    let results = apply_cluster(state, cluster, &entries, batch);

    let mut waiters = commits.waiters.into_iter().peekable();
    for (entry, result) in entries.iter().zip(results) {
        let result = result.map_err(|rejected| RequestError::Refused(rejected.to_string()));
        if let Some((_, waiters)) = waiters.next_if(|(index, _)| *index == entry.index) {
            changes.extend(waiters.into_iter().map(|answer| (answer, result.clone())));
        }
    }
    Ok(decoder.configurations)
}
