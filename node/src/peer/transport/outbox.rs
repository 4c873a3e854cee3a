//! Sends the Raft worker's output. Messages go through the per-peer tasks, and each snapshot gets
//! its own task.

use std::sync::Arc;

use flin_groups::Outbox;
use flin_groups::snapshot::Transfer;
use flin_replica::Message;
use flin_storage::ids::NodeId;

use super::peers::Peers;
use super::snapshot::SnapshotSender;

/// Passes messages and snapshots to tokio without blocking the worker.
pub(crate) struct PeerOutbox {
    pub(crate) peers: Arc<Peers>,
    pub(crate) snapshots: Arc<SnapshotSender>,
}

impl Outbox for PeerOutbox {
    fn post(&self, node: NodeId, messages: Vec<Message>) -> bool {
        self.peers.post(node, messages)
    }

    fn send_snapshot(&self, transfer: Transfer) {
        self.peers.spawn(self.snapshots.clone().send(transfer));
    }
}
