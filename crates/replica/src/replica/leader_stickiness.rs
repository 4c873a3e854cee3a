//! Leader stickiness: a replica that has responded to a leader does not vote for any other replica
//! until an election timeout has passed (Ongaro's thesis, 4.2.3 and 6.4.1).
//!
//! Leader leases depend on this rule. Once a majority has responded to the leader, no other leader
//! can be elected until an election timeout has passed on the fastest of their clocks. Until then,
//! the leader may answer reads locally ([`Replica::may_lease`]).
//!
//! raft-rs has a similar rule, but it forgets the last contact when it restarts or receives a
//! message with a later term. The replica therefore tracks the contact itself.

use flin_storage::ids::Term;
use flin_storage::log::INITIAL_TERM;
use raft::CAMPAIGN_TRANSFER;
use raft::eraftpb::{self, MessageType};

use super::Replica;

/// Tracks how long this replica must withhold its vote, and whether its own leadership allows a
/// lease.
pub(super) struct LeaderStickiness {
    /// The tick, counted from startup, before which this replica does not vote.
    until: u64,
    /// The last term in which this replica started a leadership transfer. The new leader's election
    /// ignores stickiness, and can still take place after the transfer has timed out.
    transferred_in: Term,
}

impl LeaderStickiness {
    /// Returns the state after a restart, assuming that the replica may have responded to a leader
    /// of `term` just before it stopped.
    pub fn after_restart(term: Term, election_ticks: u32) -> Self {
        let until = if term > INITIAL_TERM { u64::from(election_ticks) } else { 0 };
        LeaderStickiness { until, transferred_in: Term(0) }
    }

    pub fn record_transfer(&mut self, term: Term) {
        self.transferred_in = term;
    }
}

impl Replica {
    /// Returns whether a confirmed read index would give this leader a lease. The lease guarantees
    /// that no other replica can become leader until `election_ticks` have passed, on some member's
    /// clock, since the read index was *requested*.
    ///
    /// Returns false unless the leader [may confirm reads](Replica::may_confirm), and after it has
    /// started a leadership transfer. A read index that was requested before a configuration change
    /// was applied does not give a lease either, which the caller has to check.
    pub fn may_lease(&self) -> bool {
        self.may_confirm() && self.leader_stickiness.transferred_in != self.term()
    }

    /// Returns the number of ticks since this replica last responded to a leader, or since it
    /// started.
    pub fn ticks_without_leader(&self) -> u64 {
        let election_ticks = u64::from(self.options.election_ticks);
        self.ticks - self.leader_stickiness.until.saturating_sub(election_ticks)
    }

    /// Lets this replica campaign and vote immediately. The caller must know that no other replica
    /// can hold a lease.
    pub fn forget_leader(&mut self) {
        self.leader_stickiness.until = 0;
    }

    /// Records that this replica is about to respond to a leader.
    pub(super) fn record_leader_contact(&mut self, message: &eraftpb::Message) {
        let leads = matches!(
            message.msg_type(),
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
        );
        if leads && message.term >= self.raft.raft.term {
            self.leader_stickiness.until = self.ticks + u64::from(self.options.election_ticks);
        }
    }

    /// Returns whether this replica must currently withhold its vote because a leader may hold a
    /// lease.
    pub(super) fn has_live_leader(&self) -> bool {
        self.ticks < self.leader_stickiness.until
    }

    /// Returns whether `message` requests a vote that could end a leader's lease early.
    pub(super) fn is_premature_vote_request(&self, message: &eraftpb::Message) -> bool {
        let is_vote_request = matches!(
            message.msg_type(),
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
        );
        is_vote_request && message.context != CAMPAIGN_TRANSFER && self.has_live_leader()
    }
}
