//! One attempt to send a snapshot, as the raft worker hands it to the network.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_replica::Message;
use flin_storage::ids::NodeId;
use flin_storage::mutex::lock;
use tokio_util::sync::CancellationToken;

/// The number that a sender gives to a transfer. The first one is random, so that a restart does
/// not repeat one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferId(pub u64);

/// A snapshot to send. Its sender reports the end with
/// [`Input::SnapshotSent`](crate::Input::SnapshotSent).
#[derive(Clone, Debug)]
pub struct Transfer {
    /// Names it in that report, and to the receiver.
    pub id: TransferId,
    /// The node of the receiving replica.
    pub node: NodeId,
    /// Raft's message that announces the snapshot.
    pub message: Message,
    /// Where the sender says how far it is.
    pub meter: Arc<TransferMeter>,
    /// Cancelled once the transfer is of no use any more. It then needs no report.
    pub cancel: CancellationToken,
}

/// How far a transfer is.
#[derive(Debug, Default)]
pub struct TransferMeter(Mutex<MeterReading>);

/// What a [`TransferMeter`] shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MeterReading {
    /// Whether it waits for other transfers of its node to end.
    pub is_queued: bool,
    /// Whether the receiver has all frames.
    pub is_complete: bool,
    /// The part of the group's live data that is read.
    pub data_bytes: u64,
    /// The keys and values that the receiver has acknowledged, those of indexes included.
    pub taken_bytes: u64,
    /// For how long the sender had more, and has waited for the receiver.
    pub waited: Duration,
}

impl TransferMeter {
    /// The transfer begins or ends to wait for others.
    pub fn set_queued(&self, is_queued: bool) {
        lock(&self.0).is_queued = is_queued;
    }

    /// The receiver has acknowledged `bytes` more, and with them perhaps all.
    pub fn add_taken(&self, bytes: u64, is_complete: bool) {
        let mut reading = lock(&self.0);
        reading.taken_bytes += bytes;
        reading.is_complete = is_complete;
    }

    /// The sender has waited for the receiver.
    pub fn add_waited(&self, time: Duration) {
        lock(&self.0).waited += time;
    }

    pub(super) fn raise_data_bytes(&self, bytes: u64) {
        let mut reading = lock(&self.0);
        reading.data_bytes = reading.data_bytes.max(bytes);
    }

    /// The figures now.
    pub fn read(&self) -> MeterReading {
        *lock(&self.0)
    }
}
