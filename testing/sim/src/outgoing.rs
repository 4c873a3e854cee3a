//! Captures what a process sends to its peers, and when it syncs its log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use flin_groups::Outbox;
use flin_groups::routing::forward::{Forward, Forwarded, Lost};
use flin_groups::snapshot::Transfer;
use flin_proto::peer::forward_result::Result as Outcome;
use flin_replica::Message;
use flin_storage::ids::{GroupId, LogIndex, NodeId, Term};
use flin_storage::log::{Entry, GroupRecord, HardState, Log, LogEdit, LogError};

use crate::network::{Packet, Payload};

/// The output of a process since the simulator last collected it, and the requests that the process
/// is waiting on.
#[derive(Default)]
pub struct Outgoing {
    /// The packets, each with a flag that tells whether it was sent after the log was synced.
    pub packets: Vec<(Packet, bool)>,
    /// The snapshots to send.
    pub snapshots: Vec<Transfer>,
    /// The forwarded requests that are awaiting a response, each with its destination node and the
    /// channel for its outcome.
    pub waiting: BTreeMap<u64, (NodeId, tokio::sync::oneshot::Sender<Result<Outcome, Lost>>)>,
    /// The id of the next request.
    pub next_request: u64,
    /// The incoming snapshot transfers that Raft has accepted or rejected.
    pub decided: Vec<u64>,
    /// Whether the log was synced.
    pub synced: bool,
}

/// A process's connections to its peers.
#[derive(Clone)]
pub(crate) struct Transport {
    /// The sending node.
    pub node: NodeId,
    /// The buffer that collects the node's packets.
    pub outgoing: Arc<Mutex<Outgoing>>,
}

impl Transport {
    fn outgoing(&self) -> MutexGuard<'_, Outgoing> {
        self.outgoing.lock().expect(ONE_THREAD)
    }
}

impl Outbox for Transport {
    fn post(&self, node: NodeId, messages: Vec<Message>) -> bool {
        let packet = Packet { from: self.node, to: node, payload: Payload::Raft(messages) };
        let mut outgoing = self.outgoing();
        let synced = outgoing.synced;
        outgoing.packets.push((packet, synced));
        true
    }

    fn send_snapshot(&self, transfer: Transfer) {
        self.outgoing().snapshots.push(transfer);
    }
}

impl Forward for Transport {
    fn forward(&self, node: NodeId, request: Forwarded) -> Result<(), Forwarded> {
        let mut outgoing = self.outgoing();
        outgoing.next_request += 1;
        let id = outgoing.next_request;
        let (request, answer) = request.into_message(id);
        outgoing.waiting.insert(id, (node, answer));
        let payload = Payload::Request(request);
        outgoing.packets.push((Packet { from: self.node, to: node, payload }, false));
        Ok(())
    }
}

/// A log that reports its syncs.
pub(crate) struct ObservedLog {
    /// The underlying log.
    pub log: Arc<dyn Log>,
    /// The buffer that syncs are reported to.
    pub outgoing: Arc<Mutex<Outgoing>>,
}

impl Log for ObservedLog {
    fn write(&self, edits: &[LogEdit]) -> Result<(), LogError> {
        self.log.write(edits)
    }

    fn sync(&self) -> Result<(), LogError> {
        self.outgoing.lock().expect(ONE_THREAD).synced = true;
        self.log.sync()
    }

    fn groups(&self) -> Vec<(GroupId, GroupRecord)> {
        self.log.groups()
    }

    fn hard_state(&self, group: GroupId) -> HardState {
        self.log.hard_state(group)
    }

    fn first_index(&self, group: GroupId) -> LogIndex {
        self.log.first_index(group)
    }

    fn last_index(&self, group: GroupId) -> LogIndex {
        self.log.last_index(group)
    }

    fn term(&self, group: GroupId, index: LogIndex) -> Result<Term, LogError> {
        self.log.term(group, index)
    }

    fn entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, LogError> {
        self.log.entries(group, from, to, bytes_max)
    }

    fn prefetched_entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, LogError> {
        self.log.prefetched_entries(group, from, to, bytes_max)
    }

    fn size_bytes(&self) -> u64 {
        self.log.size_bytes()
    }

    fn reclaim_within(&self, bytes_max: u64) -> Result<(), LogError> {
        self.log.reclaim_within(bytes_max)
    }

    fn older_than(&self, kept_bytes: u64) -> Vec<(GroupId, LogIndex)> {
        self.log.older_than(kept_bytes)
    }

    fn reclaim(&self) -> Result<(), LogError> {
        self.log.reclaim()
    }
}

/// The reason that locking one of the simulation's mutexes cannot fail.
pub(crate) const ONE_THREAD: &str = "only one thread runs the simulation";
