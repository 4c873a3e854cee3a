//! Starts and ends snapshot transfers for the groups that this node leads.
//!
//! Raft requests a snapshot by emitting a message, and sends that follower nothing else until the
//! outcome is reported. A transfer can take an hour, while a leadership can end after a second.
//! Raft then forgets the transfer, but the network keeps sending it. If the node is re-elected, two
//! transfers displace each other at the receiver, and each failure makes Raft start a third. These
//! rules prevent that:
//!
//! - **A follower has at most one transfer at a time, and the transfer belongs to a term.** It is
//!   cancelled when the term ends, when Raft requests another transfer, and when the follower
//!   leaves the group or can catch up from the log.
//! - **A report identifies its transfer.** Reports about any other transfer are ignored.
//! - **The delay between attempts grows** until the follower has caught up. A snapshot that arrived
//!   but was ignored also counts as an attempt.

use flin_meta::Placement;
use flin_proto::peer::TransferReport;
use flin_replica::{Message, PeerProgress, Status};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId};
use flin_storage::mutant::{Bug, is_active};
use tokio_util::sync::CancellationToken;

use crate::raft::group::RaftGroup;
use crate::raft::recipient::Recipient;
use crate::raft::worker::Worker;
use crate::snapshot::TransferId;

impl Worker {
    /// Handles Raft's `message` announcing a snapshot to a replica on `node`.
    pub(crate) fn request_transfer(&mut self, node: NodeId, message: Message) {
        let group = message.group;
        let now_ms = self.deps.clock.monotonic_ms();
        let Some(hosted) = self.groups.get_mut(&group) else { return };
        hosted.end_old_transfers();

        let status = hosted.replica.status();
        let peer =
            peer_progress(&status, message.to).filter(|_| message.term() == Some(status.term));
        let Some(peer) = peer else { return };

        let new = || Recipient::new(node, status.term, now_ms);
        let recipient = hosted.recipients.entry(message.to).or_insert_with(new);
        recipient.request(message, peer.matched, now_ms);
        self.begin_due_transfers(group, now_ms);
        self.report_due = true;
    }

    /// Reports the outcome of a transfer to Raft, provided that it is still the follower's current
    /// transfer.
    pub(crate) fn end_transfer(
        &mut self,
        group: GroupId,
        id: TransferId,
        result: Result<(), String>,
    ) {
        if result.is_ok() {
            self.deps.metrics.snapshots_sent.inc();
        }

        let Some(hosted) = self.groups.get_mut(&group) else { return };
        hosted.end_old_transfers();

        let is_meant = |recipient: &Recipient| {
            recipient.running_id() == Some(id) || is_active(Bug::KeepOldTransfers)
        };
        let Some((to, recipient)) =
            hosted.recipients.iter_mut().find(|(_, candidate)| is_meant(candidate))
        else {
            return;
        };

        hosted.replica.report_snapshot(*to, result.is_ok());
        recipient.end(result.err());
        self.dirty.insert(group);
    }

    /// Manages the followers that need a snapshot or that a replica move is adding. Called on every
    /// tick.
    pub(crate) fn drive_transfers(&mut self) {
        let now_ms = self.deps.clock.monotonic_ms();
        for group in self.groups.keys().copied().collect::<Vec<_>>() {
            let job = self.cluster.as_ref().and_then(|cluster| cluster.jobs.get(&group));
            let added = job.filter(|job| !job.undo).and_then(|job| job.add);
            let Some(hosted) = self.groups.get_mut(&group) else { continue };
            hosted.end_old_transfers();
            if !hosted.is_leader() || (added.is_none() && hosted.recipients.is_empty()) {
                continue;
            }

            let is_alive = |node| self.deps.cluster_view.is_alive(node, now_ms);
            hosted.update_recipients(added, is_alive, now_ms);
            hosted.cancel_unneeded_transfers(self.deps.log.first_index(group));
            self.begin_due_transfers(group, now_ms);
        }
    }

    fn begin_due_transfers(&mut self, group: GroupId, now_ms: u64) {
        let Some(hosted) = self.groups.get_mut(&group) else { return };
        let led_term = hosted.is_leader().then(|| hosted.replica.term());
        for recipient in hosted.recipients.values_mut() {
            assert_eq!(
                Some(recipient.term),
                led_term,
                "a transfer must end with its leader's term"
            );
            let Some(mut transfer) = recipient.begin_due(self.next_transfer, now_ms) else {
                continue;
            };
            self.next_transfer.0 = self.next_transfer.0.wrapping_add(1);
            if is_active(Bug::KeepOldTransfers) {
                transfer.cancel = CancellationToken::new();
            }
            self.deps.outbox.send_snapshot(transfer);
        }
    }
}

impl RaftGroup {
    /// Cancels transfers that were started during an earlier leadership.
    pub(crate) fn end_old_transfers(&mut self) {
        let term = self.is_leader().then(|| self.replica.term());
        self.recipients.retain(|_, recipient| Some(recipient.term) == term);
    }

    /// Returns whether a snapshot is being sent. A leader change would restart the transfer.
    pub(crate) fn sends_snapshot(&self) -> bool {
        self.recipients.values().any(|recipient| recipient.running_id().is_some())
    }

    /// Describes the transfers for the report to the peers. `bytes` is the size of the group's live
    /// data.
    pub(crate) fn transfer_reports(
        &self,
        status: &Status,
        bytes: u64,
        now_ms: u64,
    ) -> Vec<TransferReport> {
        let recipients = self.recipients.iter();
        recipients
            .map(|(to, recipient)| recipient.report(peer_progress(status, *to), bytes, now_ms))
            .collect()
    }

    /// Tracks the replica that the job has `added` and the members that are up but still behind,
    /// and drops all other recipients.
    fn update_recipients(
        &mut self,
        added: Option<Placement>,
        is_alive: impl Fn(NodeId) -> bool,
        now_ms: u64,
    ) {
        let status = self.replica.status();
        let added = added.filter(|added| added.replica != self.id);
        if let Some(Placement { replica, node }) = added {
            let new = || Recipient::new(node, status.term, now_ms);
            self.recipients.entry(replica).or_insert_with(new);
        }

        self.recipients.retain(|to, recipient| {
            let peer = peer_progress(&status, *to);
            recipient.observe(peer, now_ms);
            let is_behind = |peer: &PeerProgress| {
                let is_up = peer.active || is_alive(recipient.node);
                recipient.has_transfer() || (!peer.caught_up && is_up)
            };
            added.is_some_and(|added| added.replica == *to) || peer.is_some_and(is_behind)
        });
    }

    /// Cancels the transfers whose followers can catch up from the log, which starts at index
    /// `first`.
    fn cancel_unneeded_transfers(&mut self, first: LogIndex) {
        let status = self.replica.status();
        for (to, recipient) in &mut self.recipients {
            if peer_progress(&status, *to).is_some_and(|peer| recipient.is_unnecessary(peer, first))
            {
                recipient.end(None);
                self.replica.report_snapshot(*to, false);
            }
        }
    }
}

fn peer_progress(status: &Status, replica: ReplicaId) -> Option<&PeerProgress> {
    status.peers.iter().find(|peer| peer.replica == replica)
}
