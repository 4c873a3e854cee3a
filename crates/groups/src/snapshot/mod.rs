//! Sends a group's state to a follower whose missing log entries have already been compacted.
//!
//! The sender reads the state from one consistent view of its engine and splits it into frames, so
//! the Raft index in the first frame matches the content ([`read`]). The receiver writes the frames
//! to a staging area in its engine and verifies their count and checksum. Raft receives the message
//! and decides whether to install the snapshot only once all the data has arrived and is durable
//! ([`incoming`]).
//!
//! The leader's worker [starts and ends](crate::raft::transfers) each [`Transfer`], and the
//! follower's [installer](crate::installer) replaces the old state with the staged one.
//!
//! The state can be large and connections can break, so a transfer can be resumed over another
//! connection. Frames are numbered, and the receiver acknowledges how many it has received. The
//! sender keeps the unacknowledged frames, up to a limit, and resumes at the first frame that the
//! receiver is missing ([`outgoing`], [`incoming`]). Both sides keep this state in memory only, so
//! the transfer starts over if either of them restarts.
//!
//! A receiver that falls below a minimum rate times out ([`progress_timeout`]), because the
//! sender's view of the engine keeps old files on the sender's disk.
//!
//! ```text
//! sender                                       receiver
//! head (transfer 7)          ───────────────>  begins to stage
//!                            <───────────────  taken 0
//! pairs 1, pairs 2, pairs 3  ───────────────>
//!                            <───────────────  taken 1
//!         ╳ the connection breaks; the sender has kept 2 and 3, the receiver has 1 and 2
//! head (transfer 7, resumed) ───────────────>
//!                            <───────────────  taken 2
//! pairs 3, pairs 4, end 5    ───────────────>
//!                            <───────────────  taken 3, 4, 5; decided, once raft has decided
//! ```

mod content;
mod incoming;
mod outgoing;
mod progress_timeout;
mod read;
mod size;
mod transfer;

pub use content::SnapshotContent;
pub(crate) use incoming::stage_name;
pub use incoming::{
    Handshake, Incoming, StageError, TransferIdentity, TransferProgress, discard, read_handshake,
};
pub use outgoing::{InvalidAcknowledgement, Outgoing};
pub use progress_timeout::ProgressTimeout;
pub use read::{FrameEncoder, ReadError, pair_bytes, read_frames};
pub use size::{discardable_bytes, has_discarded};
pub use transfer::{MeterReading, Transfer, TransferId, TransferMeter};

/// The newest version of the frame format. A receiver can read this version and all older ones. A
/// sender uses it once the cluster has reached the corresponding [feature
/// level](flin_storage::feature_level).
pub const FORMAT: u32 = 1;

#[cfg(test)]
mod tests {
    //! Messages and frames shared by the sender and receiver tests.

    use bytes::Bytes;
    use flin_data::keys::partition_range;
    use flin_proto::peer::SnapshotFrame;
    use flin_replica::Message;
    use flin_storage::ids::{GroupId, PartitionId, ReplicaId};

    use super::read::FrameEncoder;

    /// The group whose state is sent.
    pub(super) const GROUP: GroupId = GroupId(3);
    pub(super) const PARTITION: PartitionId = PartitionId(2);

    /// Returns a message that announces a snapshot. `mark` distinguishes it from other messages.
    pub(super) fn message(mark: u8) -> Message {
        // The first two bytes are the envelope version and Raft's message type.
        let bytes = Bytes::copy_from_slice(&[1, 7, mark]);
        Message { group: GROUP, from: ReplicaId(1), to: ReplicaId(2), bytes }
    }

    /// Returns the frames for a state with `count` values that each fill a frame: the head, one
    /// frame per value, one frame without pairs, and the end.
    pub(super) fn frames(count: u8) -> Vec<SnapshotFrame> {
        let value = vec![b'x'; 256 << 10];
        let (mut framing, head) = FrameEncoder::begin(message(0), 0);
        let mut frames = vec![head];
        for i in 0..count {
            frames.extend(framing.add(&key(i), &value));
        }
        frames.extend(framing.end());
        frames
    }

    /// Returns a key that belongs to the group.
    pub(super) fn key(i: u8) -> Vec<u8> {
        let (mut key, _) = partition_range(PARTITION);
        key.push(i);
        key
    }
}
