//! Handles the first election in a cluster whose disks were copied from a running cluster.
//!
//! The copies were made at different times, so an entry that one replica knows to be committed may
//! be missing from all the others. A majority could then elect a leader without that entry, and the
//! replicas would diverge permanently. Until such a node has caught up with a leader, its replicas
//! therefore campaign only once *all* voters have granted a pre-vote. Only the replica with the
//! longest log receives them all.

use flin_replica::Message;

use crate::raft::group::{CatchUp, RaftGroup};

impl RaftGroup {
    /// Returns the messages that Raft may process now. Granted pre-votes are held back until all of
    /// them have arrived.
    pub(crate) fn await_all_pre_votes(&mut self, message: Message) -> Vec<Message> {
        if self.catch_up == CatchUp::Done || !message.grants_pre_vote() {
            return vec![message];
        }

        self.pre_votes.insert(message.from, message);
        let mut voters =
            self.configuration.voters.iter().chain(&self.configuration.voters_outgoing);
        if voters.all(|voter| *voter == self.id || self.pre_votes.contains_key(voter)) {
            return std::mem::take(&mut self.pre_votes).into_values().collect();
        }
        Vec::new()
    }
}
