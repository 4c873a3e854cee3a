//! A round persists, sends and applies the pending output of a node's Raft groups.
//!
//! # The problem
//!
//! Raft performs no I/O itself. After each step it produces a [`Ready`], which contains entries and
//! votes to persist, messages to send, and entries that are committed. Raft is safe only if a node
//! persists its state before it responds (Raft paper, figure 2). An acknowledgement means "this
//! entry is on my disk", and a vote means "I have not voted for anyone else in this term". A node
//! that forgets either promise in a crash can lose a committed write or help elect two leaders.
//!
//! The sync is also the slowest part of a write, so all groups on a node share one sync, and other
//! work overlaps with it.
//!
//! # The order of a round
//!
//! 1. The worker proposes the executor's entries, and requests a read index for the waiting reads.
//! 2. It sends the messages that make no durability promise. A leader thus replicates its entries
//!    while it is writing them to its own disk (Ongaro's thesis, 10.2.1). Entries that were already
//!    committed go to the executor, which applies them during the sync.
//! 3. It writes everything that the groups need to persist as one log record, with one fdatasync.
//! 4. It sends acknowledgements and votes, and hands the executor the entries that were committed
//!    as a result of the sync.
//!
//! # An example
//!
//! A leader replicates entry 8. The numbers refer to the steps above.
//!
//! ```text
//!  executor          leader's worker                  follower's worker
//!     |--- entry 8 ---> 1. propose
//!     |                 2. send ------- append 8 ------> 3. write, fdatasync
//!     |                 3. write, fdatasync              |
//!     |                 | <----------- acknowledge 8 --- 4. send
//!     |                 next round: two of three disks have entry 8
//!     | <- 8 is committed
//!   reply
//! ```
//!
//! The two syncs run concurrently, so the client waits for one sync and one round trip. Entries
//! that the executor creates in the meantime are [proposed together](super::proposals) after the
//! commit.
//!
//! # The invariant
//!
//! **No message that promises durability is sent before [`Log::sync`](flin_storage::log::Log::sync)
//! has returned.** This holds because no other module sends Raft messages.
//!
//! A round neither runs commands nor installs snapshots. Those are the jobs of the
//! [executor](crate::executor) and the [installer](crate::installer).

use flin_replica::{Message, Ready, RoleChange};
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{Entry, EntryKind, LogEdit};
use flin_storage::mutant::{Bug, is_active};
use tracing::debug;

use crate::error::{Fatal, Result};
use crate::executor::apply::is_handover_step;
use crate::executor::task::Task;
use crate::raft::group::{CatchUp, RaftGroup};
use crate::raft::worker::Worker;

/// The number of entry bytes after which a round takes no more groups. The round still fits in one
/// log record even if the last group takes it over this limit.
const ROUND_BYTES: usize = 128 << 20;
/// The round's size limit as a multiple of the memory budget for large writes. The log record is a
/// copy of the entries, so a node with little memory needs smaller rounds.
const WRITE_BUDGETS_PER_ROUND: u64 = 4;

impl Worker {
    /// Runs one round for all dirty groups.
    pub(crate) fn round(&mut self) -> Result<()> {
        if self.dirty.is_empty() {
            return Ok(());
        }

        let dirty = std::mem::take(&mut self.dirty);
        let mut readies = Vec::with_capacity(dirty.len());
        let mut bytes = 0;
        let bytes_max = round_bytes_max(self.deps.write_bytes_max);

        for group in dirty {
            // Never postpone a group with a staged snapshot, because the snapshot is treated as
            // ignored by Raft unless this round processes it.
            if bytes >= bytes_max && !self.staged.contains_key(&group) {
                self.dirty.insert(group);
                continue;
            }

            self.submit_requests(group)?;
            let Some(hosted) = self.groups.get_mut(&group) else { continue };
            hosted.replica.throttle_committed(hosted.is_throttled(&self.progress.backlog));
            let ready =
                hosted.replica.ready().map_err(|source| Fatal::Replica { group, source })?;

            if ready.as_ref().is_some_and(|ready| ready.role_changed.is_some()) {
                hosted.lease.revoke();
            }
            hosted.publish_standing();
            let Some(mut ready) = ready else { continue };

            self.queue_messages(group, std::mem::take(&mut ready.messages));
            if ready.snapshot.is_some() {
                self.begin_install(group, ready)?;
                continue;
            }

            bytes += ready.edits.iter().map(appended_bytes).sum::<usize>();
            readies.push((group, ready));
        }

        // Send messages and hand over committed entries first, so that both overlap with the sync.
        self.flush_messages();
        for (group, ready) in &mut readies {
            self.apply_early(*group, ready)?;
        }
        self.finish_round(readies)
    }

    /// Hands the executor the committed entries that do not have to wait for the sync. This is safe
    /// because Raft reports an entry as committed only if it is already on this node's disk.
    fn apply_early(&mut self, group: GroupId, ready: &mut Ready) -> Result<()> {
        let are_commands = ready.committed.iter().all(|entry| entry.kind == EntryKind::Command);
        if ready.committed.is_empty() || !are_commands || ready.role_changed.is_some() {
            return Ok(());
        }

        // If a follower learned of the commit along with new entries, no client is waiting for that
        // commit, so the executor can apply the committed entries later.
        let is_follower = self.groups.get(&group).is_some_and(|hosted| !hosted.is_leader());
        let may_wait = is_follower && ready.must_sync && group != GroupId::META;
        self.apply_committed(group, std::mem::take(&mut ready.committed), may_wait)
    }

    /// Persists the groups' pending edits in one log record, then performs the work that had to
    /// wait for the write.
    pub(crate) fn finish_round(&mut self, mut readies: Vec<(GroupId, Ready)>) -> Result<()> {
        let edits: Vec<_> =
            readies.iter_mut().flat_map(|(_, ready)| ready.edits.drain(..)).collect();
        if !edits.is_empty() {
            let must_sync = readies.iter().any(|(_, ready)| ready.must_sync);
            assert!(must_sync, "a round must sync its edits before it sends acknowledgements");
            self.wake_executors();
            self.persist(&edits)?;
        }

        let mut elected = Vec::new();
        for (group, ready) in readies {
            if ready.role_changed.is_some()
                && self.groups.get(&group).is_some_and(RaftGroup::is_leader)
            {
                elected.push(group);
            }
            self.finish_ready(group, ready)?;
        }
        self.flush_messages();

        // Nodes without a replica of the group hold back their requests until they learn of the new
        // leader, so report the election immediately.
        if !elected.is_empty() {
            self.report_elected(&elected);
        }
        Ok(())
    }

    /// Proposes the waiting entries of a group, and requests a read index for its waiting reads.
    fn submit_requests(&mut self, group: GroupId) -> Result<()> {
        let tick = self.tick;
        let context = self.next_context();
        let Some(hosted) = self.groups.get_mut(&group) else { return Ok(()) };
        let has_reads = !hosted.reads.is_empty();

        // Start measuring the commit latency, unless an earlier proposal is still waiting.
        if !hosted.awaits_commit() && (hosted.has_proposals() || !hosted.changes.is_empty()) {
            hosted.pending_since_us = self.deps.clock.monotonic_us();
        }

        let mut revoked = hosted.check_permit();
        if hosted.has_proposals() {
            revoked = hosted.propose_entries(self.deps.clock.now());
        }
        for task in revoked.into_iter().chain(hosted.grant_permit(context)) {
            self.shared.executors.push(group, task)?;
        }

        if !hosted.changes.is_empty() {
            hosted.propose_changes();
        }

        if has_reads && is_active(Bug::ReadWithoutQuorum) {
            let batches = hosted.reads.drain(..).map(|batch| batch.reads).collect();
            let led_in = Some(hosted.replica.term());
            let read = Task::Read { group, index: LogIndex(0), batches, led_in };
            return self.shared.executors.push(group, read);
        }
        if has_reads {
            hosted.request_read_index(context, tick, self.deps.clock.boot_us());
        }
        Ok(())
    }

    fn persist(&self, edits: &[LogEdit]) -> Result<()> {
        self.deps.log.write(edits)?;

        let begun_us = self.deps.clock.monotonic_us();
        self.deps.log.sync()?;
        let took_us = self.deps.clock.monotonic_us().saturating_sub(begun_us);
        self.deps.metrics.log_synced(took_us as f64 / 1e6);
        Ok(())
    }

    /// Tells Raft that its `Ready` has been persisted, and performs the parts of it that had to
    /// wait for the write.
    fn finish_ready(&mut self, group: GroupId, mut ready: Ready) -> Result<()> {
        let Some(hosted) = self.groups.get_mut(&group) else { return Ok(()) };
        let mut committed = std::mem::take(&mut ready.committed);
        let read_states = std::mem::take(&mut ready.reads);
        let mut messages = std::mem::take(&mut ready.messages_after_sync);

        let advanced = hosted.replica.advance(ready.number);
        let advanced = advanced.map_err(|source| Fatal::Replica { group, source })?;
        messages.extend(advanced.messages);
        committed.extend(advanced.committed);

        if let Some(change) = ready.role_changed {
            self.on_role_change(group, change);
        }
        self.queue_messages(group, messages);
        if !committed.is_empty() {
            self.apply_committed(group, committed, false)?;
        }
        for read in read_states {
            self.on_read_index(group, read.context, read.index)?;
        }

        // Raft may have more work, such as the next page of committed entries.
        self.schedule(group);
        Ok(())
    }

    /// Hands committed entries to the executor, along with the waiters for their changes. If
    /// another leader replaced a change's entry, the change had no effect and fails.
    fn apply_committed(
        &mut self,
        group: GroupId,
        entries: Vec<Entry>,
        may_wait: bool,
    ) -> Result<()> {
        let Some(hosted) = self.groups.get_mut(&group) else { return Ok(()) };

        let mut waiters = Vec::new();
        if !hosted.pending.is_empty() {
            for entry in &entries {
                let decided = hosted.pending.decide(entry.index, entry.term);
                if !decided.committed.is_empty() {
                    waiters.push((entry.index, decided.committed));
                }
                let error = hosted.not_leader();
                for answer in decided.replaced {
                    drop(answer.send(Err(error.clone())));
                }
            }
        }

        // Measure the commit latency if this node proposed any of the entries.
        let committed = entries.last().map(|entry| entry.index);
        let has_own = hosted.uncommitted.take_if(|last| Some(*last) <= committed).is_some();
        if has_own || !waiters.is_empty() {
            let now_us = self.deps.clock.monotonic_us();
            let took_us =
                now_us.saturating_sub(std::mem::replace(&mut hosted.pending_since_us, now_us));
            let bytes = entries.iter().map(|entry| entry.data.len() as u64).sum();
            self.commit_times.add(bytes, took_us);
            self.deps.metrics.commit_seconds.observe(took_us as f64 / 1e6);
        }

        self.deps.metrics.entries_committed.inc_by(entries.len() as u64);
        self.progress.backlog.add(&entries);
        let step =
            entries.iter().rfind(|entry| is_handover_step(group, entry)).map(|entry| entry.index);
        hosted.committed = committed.unwrap_or(hosted.committed);
        hosted.committed_step = step.unwrap_or(hosted.committed_step);

        // Wake the executor without delay for a handover step or a full backlog.
        let task = Task::Commit { group, entries, waiters };
        match may_wait && step.is_none() && !self.progress.backlog.is_full() {
            true => self.shared.executors.push_lazily(group, task, self.deps.clock.monotonic_ms()),
            false => self.shared.executors.push(group, task),
        }
    }

    /// Handles a majority's confirmation of the read index `index`, which was requested with
    /// `context`.
    ///
    /// The worker requests a read index for several purposes: to serve reads and renew the lease,
    /// to confirm its leadership before it reports a finished move or proves a quorum, to catch up
    /// after startup, and to determine how stale a follower is.
    fn on_read_index(&mut self, group: GroupId, context: u64, index: LogIndex) -> Result<()> {
        self.on_leadership_confirmed(group, context);
        self.on_proof_index(group, context, index);

        let lease_us = self.lease_us();
        let Some(hosted) = self.groups.get_mut(&group) else { return Ok(()) };
        if let CatchUp::Requested { context: requested, since } = hosted.catch_up
            && requested == context
        {
            let is_applied = hosted.applied >= index;
            hosted.catch_up =
                if is_applied { CatchUp::Done } else { CatchUp::UpTo { index, since } };
        }
        hosted.on_freshness_index(context, index);

        let Some(request) = hosted.read_index_requests.remove(&context) else { return Ok(()) };
        if let Some(from_us) = request.lease_from_us.filter(|_| hosted.replica.may_lease()) {
            hosted.lease.grant(from_us.saturating_add(lease_us));
        }

        if request.batches.is_empty() {
            return Ok(());
        }
        let batches = request.batches.into_iter().map(|batch| batch.reads);
        let batches = batches.collect();
        let led_in = hosted.is_leader().then(|| hosted.replica.term());
        self.shared.executors.push(group, Task::Read { group, index, batches, led_in })
    }

    fn on_role_change(&mut self, group: GroupId, change: RoleChange) {
        let Some(hosted) = self.groups.get_mut(&group) else { return };
        hosted.job = None;
        hosted.leadership_check = None;
        hosted.proposed_step = LogIndex(0);
        // Raft drops the read index requests from its previous role without answering them.
        hosted.expire_reads(u64::MAX);
        hosted.quorum_proofs.clear();
        hosted.end_old_transfers();
        debug!(%group, term = %change.term, role = %change.role, "role changed");
        self.publish_leader(group);
        self.report_due = true;
    }

    fn queue_messages(&mut self, group: GroupId, messages: Vec<Message>) {
        for message in messages {
            let Some(node) = self.node_of(group, message.to) else { continue };
            if message.is_snapshot() {
                self.request_transfer(node, message);
            } else {
                self.outgoing.entry(node).or_default().push(message);
            }
        }
    }

    fn flush_messages(&mut self) {
        for (node, messages) in std::mem::take(&mut self.outgoing) {
            // A follower that catches up gets large entries again.
            self.announce_if_large(messages.iter().map(|message| message.bytes.len()).sum());

            let count = messages.len() as u64;
            if self.deps.outbox.post(node, messages) {
                self.deps.metrics.messages_sent.inc_by(count);
            } else {
                self.deps.metrics.messages_dropped.inc_by(count);
            }
        }
    }
}

/// Returns the number of entry bytes at which a round is full. The result is never zero, so that
/// every round takes at least one group.
fn round_bytes_max(write_bytes_max: u64) -> usize {
    let bytes = write_bytes_max.saturating_mul(WRITE_BUDGETS_PER_ROUND);
    usize::try_from(bytes).unwrap_or(usize::MAX).clamp(1, ROUND_BYTES)
}

fn appended_bytes(edit: &LogEdit) -> usize {
    let LogEdit::Append { entries, .. } = edit else { return 0 };
    entries.iter().map(|entry| entry.data.len()).sum()
}

#[cfg(test)]
mod tests {
    use flin_data::operation::PREPARE_BYTES_MAX;
    use flin_engine::log::RECORD_BYTES_MAX;

    use super::*;

    #[test]
    fn full_round_plus_one_group_fits_into_a_record_for_any_memory_size() {
        // In the worst case, a group has a few MiB of other entries followed by one entry with the
        // largest possible request.
        let group_bytes = PREPARE_BYTES_MAX * 3 / 2;
        assert!(round_bytes_max(u64::MAX) + group_bytes <= RECORD_BYTES_MAX);
    }
}
