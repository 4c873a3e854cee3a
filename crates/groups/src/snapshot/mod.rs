//! Sends the state of a group to a follower whose missing log entries are compacted already.
//!
//! The sender reads the state from one consistent view of its engine and splits it into frames, so
//! the raft index in the first frame fits the content ([`read`]). The receiver writes the frames to
//! a staging area of its engine, and checks their number and checksum. Only when everything is
//! there and durable does raft get the message, and decide whether to install the snapshot
//! ([`incoming`]).
//!
//! The leader's worker [begins and ends](crate::raft::transfers) each [`Transfer`], and the
//! follower's [installer](crate::installer) puts the staged state in place of the old one.
//!
//! A state may be large and a connection may break, so a transfer can be resumed over another
//! connection. Frames are numbered. The receiver acknowledges how many it has; the sender keeps the
//! frames after that, within a limit, and continues with the first one that the receiver does not
//! have ([`outgoing`], [`incoming`]). Both keep this in memory only: after a restart of either a
//! transfer starts again.
//!
//! A receiver that is slower than a minimum rate times out ([`progress_timeout`]), since the
//! sender's view of the engine keeps old files on its disk.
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

/// The newest version of the frames. A receiver reads it and every older one; a sender uses it from
/// its [feature level](flin_storage::feature_level) on.
pub const FORMAT: u32 = 1;

#[cfg(test)]
mod tests {
    //! Messages and frames for the tests of both ends.

    use bytes::Bytes;
    use flin_data::keys::partition_range;
    use flin_proto::peer::SnapshotFrame;
    use flin_replica::Message;
    use flin_storage::ids::{GroupId, PartitionId, ReplicaId};

    use super::read::FrameEncoder;

    /// The group whose state is sent.
    pub(super) const GROUP: GroupId = GroupId(3);
    pub(super) const PARTITION: PartitionId = PartitionId(2);

    /// A message that announces a snapshot; `mark` tells it from others.
    pub(super) fn message(mark: u8) -> Message {
        // The version of the envelope and raft's number for the kind.
        let bytes = Bytes::copy_from_slice(&[1, 7, mark]);
        Message { group: GROUP, from: ReplicaId(1), to: ReplicaId(2), bytes }
    }

    /// The frames of a state of `count` values, each of which fills a frame: the head, one per
    /// value, one with no pairs, and the end.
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

    /// A key of the group.
    pub(super) fn key(i: u8) -> Vec<u8> {
        let (mut key, _) = partition_range(PARTITION);
        key.push(i);
        key
    }
}
