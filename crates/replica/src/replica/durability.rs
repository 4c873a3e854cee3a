//! Asserts that a replica promises nothing that its log could lose in a crash.
//!
//! The ready loop decides which messages wait for the sync by looking at Raft's state. The checks
//! here do not share that logic. They compare the finished output with what the log itself reported
//! when the last sync had finished.

use flin_storage::ids::{LogIndex, ReplicaId, Term};

use super::Replica;
use crate::message::Message;

/// What the log contained at startup, or when a sync last finished.
#[derive(Clone, Copy, Debug)]
pub(super) struct Synced {
    pub term: Term,
    pub vote: ReplicaId,
    pub last_index: LogIndex,
}

impl Replica {
    /// Asserts that Raft has started with the term and the vote that are in the log.
    pub(super) fn assert_vote_restored(&self) {
        let raft = &self.raft.raft;
        let stored = self.persisted;
        assert!(raft.term >= stored.term.0, "a restart must not lower the term");
        assert!(
            raft.term > stored.term.0 || raft.vote == stored.vote.0,
            "a restart must not forget the vote"
        );
    }

    /// Records that the caller has synced a ready, and asserts that all its edits reached the log.
    pub(super) fn record_sync(&mut self) {
        let log = &self.raft.store().log;
        let stored = log.hard_state(self.options.group);
        let last_index = log.last_index(self.options.group);

        let raft = &self.raft.raft;
        assert_eq!(
            (stored.term.0, stored.vote.0, stored.commit.0),
            (raft.term, raft.vote, raft.raft_log.committed),
            "the term, vote and commit index must be in the log before a ready is advanced"
        );
        assert_eq!(
            last_index,
            self.last_index(),
            "all entries must be in the log before a ready is advanced"
        );

        self.synced = Synced { term: stored.term, vote: stored.vote, last_index };
    }

    /// Asserts that `messages` may leave the node without another sync.
    pub(super) fn assert_sendable(&self, messages: &[Message]) {
        let raft = &self.raft.raft;
        for message in messages {
            assert_eq!(
                (raft.term, raft.vote),
                (self.synced.term.0, self.synced.vote.0),
                "no message may leave before the term and the vote are synced"
            );
            assert!(
                message.acknowledged_index() <= Some(self.synced.last_index),
                "an acknowledgement must not leave before the sync"
            );
        }
    }
}
