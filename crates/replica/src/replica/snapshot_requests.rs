//! Lets a follower that has discarded its state request a snapshot, regardless of which entries its
//! log contains.
//!
//! A follower may do this only if it is missing a committed entry. That entry identifies the
//! follower's [needed snapshot](crate::Options::needed_snapshot). The rule has two consequences.
//! First, the follower cannot win an election, so it is safe for it to vote and campaign like any
//! other replica. Second, a snapshot that covers that entry does not replace anything that the
//! follower has helped to commit.
//!
//! raft-rs supports snapshot requests, but it remembers them on both sides and clears them only on
//! some code paths. This module therefore keeps a request pending only while a single message is
//! being stepped, and the follower repeats the request for each append.

use flin_storage::ids::{LogIndex, Term};
use raft::eraftpb::{self, MessageType};
use raft::{INVALID_INDEX, ProgressState};

use super::Replica;
use crate::message::Message;
use crate::validation;

impl Replica {
    /// Returns the index and term of the last entry in the snapshot that `message` announces, if
    /// this replica would install that snapshot now.
    pub fn missing_snapshot(&self, message: &Message) -> Option<(LogIndex, Term)> {
        let inner = validation::validate(message, &self.raft.raft, self.newest_replica).ok()?;
        let head = message.snapshot_head().ok()?;
        let raft = &self.raft.raft;
        let is_lacked = inner.term >= raft.term
            && !self.leading()
            && head.configuration.nodes.contains_key(&self.options.replica)
            && head.index.0 > raft.raft_log.committed
            && !raft.raft_log.match_term(head.index.0, head.term.0);
        is_lacked.then_some((head.index, head.term))
    }

    /// Passes a message to Raft. While a snapshot is needed, the replica responds to each append
    /// with a snapshot request.
    pub(super) fn step_or_request(&mut self, message: eraftpb::Message) -> raft::Result<()> {
        let is_append = message.msg_type() == MessageType::MsgAppend;
        let Some((index, term)) = self.options.needed_snapshot.filter(|_| is_append) else {
            return self.raft.step(message);
        };

        self.raft.raft.pending_request_snapshot = index.0;
        let stepped = self.raft.step(message);
        self.raft.raft.pending_request_snapshot = INVALID_INDEX;
        if let Some(request) =
            self.raft.raft.msgs.last_mut().filter(|reply| reply.request_snapshot > 0)
        {
            request.commit_term = term.0;
        }
        stepped
    }

    /// Sends a snapshot if `response` requests one from this leader. Returns whether `response` is
    /// a snapshot request.
    pub(super) fn handle_snapshot_request(&mut self, response: &eraftpb::Message) -> bool {
        let raft = &mut self.raft.raft;
        let follower = response.from;
        if response.request_snapshot == INVALID_INDEX {
            return false;
        }

        // A new leader may not know yet that the entry is committed, and may need this very
        // follower in order to commit anything.
        raft.raft_log.maybe_commit(response.request_snapshot, response.commit_term);
        // The leader has the entry, unless a recovery has rolled it back.
        let index = response.request_snapshot.min(raft.raft_log.committed);

        let Some(progress) = raft.mut_prs().get_mut(follower) else { return true };
        progress.recent_active = true;
        let is_late = progress.matched >= response.request_snapshot;
        if is_late || progress.state == ProgressState::Snapshot {
            return true;
        }

        progress.become_probe();
        progress.pending_request_snapshot = index;
        raft.send_append(follower);
        if let Some(progress) = raft.mut_prs().get_mut(follower) {
            progress.pending_request_snapshot = INVALID_INDEX;
        }
        true
    }
}
