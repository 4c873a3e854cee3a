//! A single attempt to send a snapshot, which the Raft worker hands to the network layer.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_replica::Message;
use flin_storage::ids::NodeId;
use flin_storage::mutex::lock;
use tokio_util::sync::CancellationToken;

/// The id that a sender assigns to a transfer. The first id is random, so that ids are not reused
/// after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferId(pub u64);

/// A snapshot to send. The sender reports the outcome with
/// [`Input::SnapshotSent`](crate::Input::SnapshotSent).
#[derive(Clone, Debug)]
pub struct Transfer {
    /// The id that identifies the transfer in that report and to the receiver.
    pub id: TransferId,
    /// The node that hosts the receiving replica.
    pub node: NodeId,
    /// The Raft message that announces the snapshot.
    pub message: Message,
    /// The meter in which the sender records its progress.
    pub meter: Arc<TransferMeter>,
    /// A token that is cancelled once the transfer is not needed any more. A cancelled transfer
    /// does not have to be reported.
    pub cancel: CancellationToken,
}

/// The shared progress counters of a transfer.
#[derive(Debug, Default)]
pub struct TransferMeter(Mutex<MeterReading>);

/// The values of a [`TransferMeter`] at one point in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MeterReading {
    /// Whether the transfer is waiting for the node's other transfers to finish.
    pub is_queued: bool,
    /// Whether the receiver has all frames.
    pub is_complete: bool,
    /// The number of bytes of the group's live data that have been read.
    pub data_bytes: u64,
    /// The total size of the keys and values that the receiver has acknowledged, including index
    /// entries.
    pub taken_bytes: u64,
    /// The time that the sender has spent waiting for the receiver while it had more data to send.
    pub waited: Duration,
}

impl TransferMeter {
    /// Records that the transfer has started or stopped waiting for other transfers.
    pub fn set_queued(&self, is_queued: bool) {
        lock(&self.0).is_queued = is_queued;
    }

    /// Records that the receiver has acknowledged another `bytes` bytes, and whether it has
    /// everything.
    pub fn add_acknowledged(&self, bytes: u64, is_complete: bool) {
        let mut reading = lock(&self.0);
        reading.taken_bytes += bytes;
        reading.is_complete = is_complete;
    }

    /// Records `time` that the sender spent waiting for the receiver.
    pub fn add_waited(&self, time: Duration) {
        lock(&self.0).waited += time;
    }

    pub(super) fn raise_data_bytes(&self, bytes: u64) {
        let mut reading = lock(&self.0);
        reading.data_bytes = reading.data_bytes.max(bytes);
    }

    /// Returns the current values.
    pub fn read(&self) -> MeterReading {
        *lock(&self.0)
    }
}
