//! The receiving side of a transfer, which writes the snapshot to a staging area in the engine. The
//! snapshot can be installed only once it is complete, verified and durable.

use flin_proto::peer::snapshot_frame::Frame;
use flin_proto::peer::{SnapshotFrame, SnapshotPairs};
use flin_replica::Message;
use flin_storage::engine::{Engine, EngineError, Stage};
use flin_storage::ids::{GroupId, NodeId};
use flin_storage::mutant::{Bug, is_active};

use super::FORMAT;
use super::content::{ContentReader, SnapshotContent};
use super::read::Checksum;
use super::transfer::TransferId;
use crate::raft::wire::from_wire;

/// The reason why a snapshot could not be staged.
#[derive(Debug, thiserror::Error)]
pub enum StageError {
    /// The first frame was not a head.
    #[error("the first frame of the snapshot is not a head")]
    NoHead,
    /// The snapshot uses a newer format than this node supports.
    #[error(
        "the snapshot has format {0}, but this node reads up to {FORMAT}; upgrade this node first"
    )]
    Format(u32),
    /// The head did not contain a Raft snapshot message.
    #[error("the head frame contains no snapshot message")]
    NoMessage,
    /// A frame was missing or arrived twice.
    #[error("expected frame {wanted}, but received frame {found}")]
    OutOfOrder {
        /// The sequence number that was expected.
        wanted: u64,
        /// The sequence number that arrived.
        found: u64,
    },
    /// A frame had an unexpected type, or different numbers of keys and values.
    #[error("malformed snapshot frame")]
    Malformed,
    /// A key belongs to another group.
    #[error("the snapshot contains a key outside the group")]
    Foreign,
    /// The number of pairs or the checksum is wrong.
    #[error("the snapshot arrived damaged")]
    Damaged,
    /// The engine failed.
    #[error("failed to stage a snapshot")]
    Engine(#[from] EngineError),
}

/// The identity of a transfer, which stays the same across connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferIdentity {
    /// The id that the sender assigned to the transfer.
    pub transfer: TransferId,
    /// The sending node.
    pub sender: NodeId,
    /// The message that is passed to Raft at the end. It contains the group and the log index of
    /// the state.
    pub message: Message,
}

/// The information that a sender provides at the start of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handshake {
    /// The transfer that this connection carries.
    pub identity: TransferIdentity,
    /// Whether the transfer began on another connection, in which case the receiver must already
    /// have its first part.
    pub resumed: bool,
    /// The approximate size of the snapshot on disk, or 0 if the sender does not report it.
    pub disk_bytes: u64,
}

/// Reads the first frame of a connection from `sender`.
///
/// # Errors
/// Returns a [`StageError`] if the frame is not a head or this version cannot read it.
pub fn read_handshake(
    sender: NodeId,
    first: Option<SnapshotFrame>,
) -> Result<Handshake, StageError> {
    let Some(SnapshotFrame { frame: Some(Frame::Head(head)), .. }) = first else {
        return Err(StageError::NoHead);
    };
    if !(1..=FORMAT).contains(&head.format) {
        return Err(StageError::Format(head.format));
    }

    let message = head.message.and_then(from_wire).filter(Message::is_snapshot);
    let message = message.ok_or(StageError::NoMessage)?;
    let identity = TransferIdentity { transfer: TransferId(head.transfer), sender, message };
    Ok(Handshake { identity, resumed: head.resumed, disk_bytes: head.disk_bytes })
}

/// An incomplete transfer. If it is dropped, none of its data can be installed.
pub struct Incoming {
    identity: TransferIdentity,
    content: ContentReader,
    stage: Box<dyn Stage + Send>,
    checksum: Checksum,
    taken: u64,
}

/// The state of a transfer after a frame has been staged.
pub enum TransferProgress {
    /// More frames are expected.
    More(Incoming),
    /// The snapshot is complete and durable in the staging area.
    Complete(TransferIdentity, SnapshotContent),
}

impl Incoming {
    /// Starts staging a transfer, discarding anything that was previously staged for its group.
    ///
    /// # Errors
    /// Fails if the engine fails.
    pub fn begin(engine: &dyn Engine, identity: TransferIdentity) -> Result<Incoming, StageError> {
        let group = identity.message.group;
        let content = ContentReader::new(group);
        let stage = engine.stage(&stage_name(group))?;
        Ok(Incoming { identity, content, stage, checksum: Checksum::default(), taken: 0 })
    }

    /// Returns the identity of the transfer.
    pub fn identity(&self) -> &TransferIdentity {
        &self.identity
    }

    /// Returns the number of staged frames, excluding the head. The sender continues with the next
    /// frame.
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Stages the next frame.
    ///
    /// # Errors
    /// Returns a [`StageError`], after which none of the transfer can be installed.
    pub fn take(mut self, frame: SnapshotFrame) -> Result<TransferProgress, StageError> {
        let wanted = self.taken + 1;
        if frame.sequence != wanted {
            return Err(StageError::OutOfOrder { wanted, found: frame.sequence });
        }
        self.taken = wanted;

        match frame.frame.ok_or(StageError::Malformed)? {
            Frame::Pairs(SnapshotPairs { keys, values }) if keys.len() == values.len() => {
                for (key, value) in keys.iter().zip(&values) {
                    if !self.content.add(key, value) {
                        return Err(StageError::Foreign);
                    }
                    self.checksum.add(key, value);
                    self.stage.put(key, value)?;
                }
                Ok(TransferProgress::More(self))
            }
            Frame::End(end) if end == self.checksum.end() || is_active(Bug::TrustSnapshots) => {
                let content = self.content.finish().ok_or(StageError::Foreign)?;
                self.stage.finish()?;
                Ok(TransferProgress::Complete(self.identity, content))
            }
            Frame::End(_) => Err(StageError::Damaged),
            Frame::Pairs(_) | Frame::Head(_) => Err(StageError::Malformed),
        }
    }
}

/// Deletes the staged data of a transfer that was abandoned or that Raft has accepted or rejected.
///
/// # Errors
/// Fails if the engine fails.
pub fn discard(engine: &dyn Engine, group: GroupId) -> Result<(), StageError> {
    Ok(engine.discard_stage(&stage_name(group))?)
}

/// Returns the name of the staging area for a group's snapshot.
pub(crate) fn stage_name(group: GroupId) -> String {
    format!("group-{group}")
}

#[cfg(test)]
mod tests {
    use flin_data::keys::partition_range;
    use flin_fakes::MemoryEngine;
    use flin_storage::engine::Reader;

    use super::super::tests::{GROUP, PARTITION, frames, key, message};
    use super::*;

    fn identity() -> TransferIdentity {
        TransferIdentity { transfer: TransferId(7), sender: NodeId(1), message: message(0) }
    }

    /// Stages frames until the transfer is complete or the frames run out.
    fn take_all(
        mut incoming: Incoming,
        frames: &[SnapshotFrame],
    ) -> Result<TransferProgress, StageError> {
        for frame in frames {
            match incoming.take(frame.clone())? {
                TransferProgress::More(more) => incoming = more,
                complete => return Ok(complete),
            }
        }
        Ok(TransferProgress::More(incoming))
    }

    fn install(engine: &MemoryEngine) -> flin_storage::engine::Result<()> {
        engine.install(&stage_name(GROUP), &[partition_range(PARTITION)])
    }

    #[test]
    fn transfer_over_two_connections_is_complete_under_one_checksum() {
        let engine = MemoryEngine::new();
        let frames = frames(4);
        let incoming = Incoming::begin(&engine, identity()).unwrap();
        let Ok(TransferProgress::More(half)) = take_all(incoming, &frames[1..3]) else {
            panic!("half of it")
        };
        assert_eq!((half.taken(), half.identity()), (2, &identity()));

        let Ok(TransferProgress::Complete(whole, _)) = take_all(half, &frames[3..]) else {
            panic!("all of it")
        };
        assert_eq!(whole, identity());

        install(&engine).unwrap();
        for i in 0..4 {
            assert_eq!(engine.get(&key(i)).unwrap().map(|value| value.len()), Some(256 << 10));
        }
    }

    #[test]
    fn corruption_on_the_first_connection_is_detected_at_the_end() {
        let engine = MemoryEngine::new();
        let mut frames = frames(3);
        let Some(Frame::Pairs(pairs)) = &mut frames[1].frame else { panic!("pairs") };
        pairs.values[0] = vec![b'y'; 256 << 10].into();
        let incoming = Incoming::begin(&engine, identity()).unwrap();
        let Ok(TransferProgress::More(half)) = take_all(incoming, &frames[1..3]) else {
            panic!("half of it")
        };
        assert!(matches!(take_all(half, &frames[3..]), Err(StageError::Damaged)));
        assert!(install(&engine).is_err());
    }

    #[test]
    fn end_with_a_wrong_pair_count_is_rejected() {
        let engine = MemoryEngine::new();
        let mut frames = frames(1);
        let Some(Frame::End(end)) = &mut frames[3].frame else { panic!("an end") };
        assert_eq!(std::mem::replace(&mut end.pairs, 2), 1);
        let incoming = Incoming::begin(&engine, identity()).unwrap();
        assert!(matches!(take_all(incoming, &frames[1..]), Err(StageError::Damaged)));
    }

    #[test]
    fn missing_or_duplicate_frame_is_rejected() {
        for (at, found) in [(1, 1), (3, 3)] {
            let engine = MemoryEngine::new();
            let frames = frames(3);
            let incoming = Incoming::begin(&engine, identity()).unwrap();
            let Ok(TransferProgress::More(incoming)) = take_all(incoming, &frames[1..2]) else {
                panic!("a frame")
            };
            let refused = incoming.take(frames[at].clone()).err().unwrap();
            let StageError::OutOfOrder { wanted: 2, found: came } = refused else {
                panic!("{refused}")
            };
            assert_eq!(came, found);
        }
    }

    #[test]
    fn abandoned_transfer_cannot_be_installed() {
        let engine = MemoryEngine::new();
        let incoming = Incoming::begin(&engine, identity()).unwrap();
        let Ok(TransferProgress::More(half)) = take_all(incoming, &frames(3)[1..3]) else {
            panic!("half of it")
        };
        drop(half);
        discard(&engine, GROUP).unwrap();
        assert!(install(&engine).is_err());
    }

    #[test]
    fn connection_identifies_its_transfer() {
        let mut head = frames(1).remove(0);
        let Some(Frame::Head(fields)) = &mut head.frame else { panic!("a head") };
        fields.transfer = 7;
        fields.resumed = true;
        let opening = read_handshake(NodeId(1), Some(head)).unwrap();
        assert_eq!(opening, Handshake { identity: identity(), resumed: true, disk_bytes: 0 });
        assert!(matches!(read_handshake(NodeId(1), None), Err(StageError::NoHead)));
        let pairs = frames(1).remove(1);
        assert!(matches!(read_handshake(NodeId(1), Some(pairs)), Err(StageError::NoHead)));
    }
}
