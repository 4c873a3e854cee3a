//! Leader stickiness: a replica that has answered a leader votes for nobody else until an election
//! timeout has passed (Ongaro's thesis, 4.2.3 and 6.4.1).
//!
//! A leader lease rests on it. If a majority has answered the leader, no other leader can be
//! elected before an election timeout has passed on the fastest of their clocks, so until then it
//! may answer reads alone ([`Replica::may_lease`]).
//!
//! raft-rs has such a rule too, but forgets the last contact when a message of a later term comes,
//! and at a restart. So the replica keeps track of it itself.

use flin_storage::ids::Term;
use flin_storage::log::INITIAL_TERM;
use raft::CAMPAIGN_TRANSFER;
use raft::eraftpb::{self, MessageType};

use super::Replica;

/// Until when this replica may vote for nobody, and whether its own leadership allows a lease.
pub(super) struct LeaderStickiness {
    /// The tick, counted from the start, before which this replica votes for nobody.
    until: u64,
    /// The last term in which this replica began to transfer its leadership. The new leader's
    /// election ignores stickiness, and may still take place after the transfer has timed out.
    transferred_in: Term,
}

impl LeaderStickiness {
    /// At a restart: the replica may have answered a leader of `term` just before it stopped.
    pub fn after_start(term: Term, election_ticks: u32) -> Self {
        let until = if term > INITIAL_TERM { u64::from(election_ticks) } else { 0 };
        LeaderStickiness { until, transferred_in: Term(0) }
    }

    pub fn record_transfer(&mut self, term: Term) {
        self.transferred_in = term;
    }
}

impl Replica {
    /// Whether a read index, once it is answered, gives this leader a lease: no other replica leads
    /// for less than `election_ticks`, on any member's clock, after the read index was *requested*.
    ///
    /// False while the leader has not applied an entry of its term, after it has begun to transfer
    /// the leadership, and while the last configuration change is not settled. A read index that
    /// was requested before a configuration change was applied gives no lease either; the caller
    /// has to check that.
    pub fn may_lease(&self) -> bool {
        let log = &self.raft.raft.raft_log;
        let term = self.raft.raft.term;
        self.leading()
            && log.term(log.applied).is_ok_and(|applied| applied == term)
            && self.leader_stickiness.transferred_in.0 != term
            && !self.configuration().is_joint()
            && self.configuration_settled()
    }

    /// Records that this replica is about to answer a leader.
    pub(super) fn record_leader_contact(&mut self, message: &eraftpb::Message) {
        let leads = matches!(
            message.msg_type(),
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
        );
        if leads && message.term >= self.raft.raft.term {
            self.leader_stickiness.until = self.ticks + u64::from(self.options.election_ticks);
        }
    }

    /// Whether this replica has to vote for nobody now, because a leader may have a lease.
    pub(super) fn has_live_leader(&self) -> bool {
        self.ticks < self.leader_stickiness.until
    }

    /// Whether a message requests a vote that could end a leader's lease early.
    pub(super) fn is_premature_vote_request(&self, message: &eraftpb::Message) -> bool {
        let is_vote_request = matches!(
            message.msg_type(),
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
        );
        is_vote_request && message.context != CAMPAIGN_TRANSFER && self.has_live_leader()
    }
}
