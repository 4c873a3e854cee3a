//! The first election in a cluster whose disks were copied from a running one.
//!
//! The copies were made at different moments, so an entry that one replica knows as committed may
//! be missing on all others. A majority could then elect a leader without that entry, and the
//! replicas would differ for good. So until such a node has caught up with a leader, its replicas
//! campaign only once *all* voters have granted a pre-vote. Only the longest log gets all of them.

use flin_replica::Message;

use crate::raft::group::{CatchUp, Group};

impl Group {
    /// Returns the messages that Raft may see now: granted pre-votes wait until all have arrived.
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
