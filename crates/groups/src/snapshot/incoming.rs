//! The receiver's end of a transfer: writes the snapshot to a staging area of the engine. It can
//! only be installed when it is complete, checked and durable.

use flin_mutant::{Bug, is_active};
use flin_proto::peer::snapshot_frame::Frame;
use flin_proto::peer::{SnapshotFrame, SnapshotPairs};
use flin_replica::Message;
use flin_storage::engine::{Engine, EngineError, Stage};
use flin_storage::ids::{GroupId, NodeId};

use super::FORMAT;
use super::content::{ContentReader, SnapshotContent};
use super::read::Checksum;
use super::transfer::TransferId;
use crate::raft::wire::unwire;

/// Why a snapshot could not be staged.
#[derive(Debug, thiserror::Error)]
pub enum StageError {
    /// The first frame was not a head.
    #[error("a snapshot begins with its head")]
    NoHead,
    /// The snapshot is of a later version.
    #[error("snapshot format {0} is not known here, only up to {FORMAT}; upgrade this node first")]
    Format(u32),
    /// The head had no raft message of a snapshot.
    #[error("the head carries no snapshot message")]
    NoMessage,
    /// A frame was missing, or came twice.
    #[error("frame {found} came where frame {wanted} was expected")]
    OutOfOrder {
        /// The number of the next frame.
        wanted: u64,
        /// The number of the one that came.
        found: u64,
    },
    /// A frame of a kind that is not allowed here, or with unequal numbers of keys and values.
    #[error("a malformed snapshot frame")]
    Malformed,
    /// A key of another group.
    #[error("a key outside the group")]
    Foreign,
    /// The number of pairs or the checksum is wrong.
    #[error("the snapshot arrived damaged")]
    Damaged,
    /// The engine failed.
    #[error("stage a snapshot")]
    Engine(#[from] EngineError),
}

/// Identifies a transfer, whichever connection it comes over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferIdentity {
    /// The number that the sender has given it.
    pub transfer: TransferId,
    /// The sending node.
    pub sender: NodeId,
    /// The message that raft gets in the end. It has the group, and the index of the state.
    pub message: Message,
}

/// What a sender says at the beginning of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handshake {
    /// The transfer of this connection.
    pub identity: TransferIdentity,
    /// Whether the transfer began on another connection, so that the receiver must have its
    /// beginning.
    pub resumed: bool,
    /// About what the snapshot takes on a disk; 0 if the sender does not say.
    pub disk_bytes: u64,
}

/// Reads the first frame of a connection from `sender`.
///
/// # Errors
/// [`StageError`] if it is not a head, or this version cannot read it.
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

    let message = head.message.and_then(unwire).filter(Message::is_snapshot);
    let message = message.ok_or(StageError::NoMessage)?;
    let identity = TransferIdentity { transfer: TransferId(head.transfer), sender, message };
    Ok(Handshake { identity, resumed: head.resumed, disk_bytes: head.disk_bytes })
}

/// A transfer that is not complete. If it is dropped, nothing of it can be installed.
pub struct Incoming {
    identity: TransferIdentity,
    content: ContentReader,
    stage: Box<dyn Stage + Send>,
    checksum: Checksum,
    taken: u64,
}

/// A transfer after one more frame.
pub enum TransferProgress {
    /// More frames have to come.
    More(Incoming),
    /// It is complete and durable in the staging area.
    Complete(TransferIdentity, SnapshotContent),
}

impl Incoming {
    /// Begins to stage a transfer, and discards what was staged of its group before.
    ///
    /// # Errors
    /// That of the engine.
    pub fn begin(engine: &dyn Engine, identity: TransferIdentity) -> Result<Incoming, StageError> {
        let group = identity.message.group;
        let content = ContentReader::new(group);
        let stage = engine.stage(&stage_name(group))?;
        Ok(Incoming { identity, content, stage, checksum: Checksum::default(), taken: 0 })
    }

    /// Which transfer this is.
    pub fn identity(&self) -> &TransferIdentity {
        &self.identity
    }

    /// The number of staged frames, without the head. The sender continues with the next one.
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Stages the next frame.
    ///
    /// # Errors
    /// [`StageError`]; nothing of the transfer can be installed then.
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

/// Deletes what is staged of a transfer: an abandoned one, or one about which raft has decided.
///
/// # Errors
/// That of the engine.
pub fn discard(engine: &dyn Engine, group: GroupId) -> Result<(), StageError> {
    Ok(engine.discard_stage(&stage_name(group))?)
}

/// The name of the staging area for a group's snapshot.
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

    /// Takes frames for as long as the transfer is not complete.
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
    fn damage_on_the_first_connection_is_detected_at_the_end() {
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
    fn end_with_another_number_of_pairs_is_refused() {
        let engine = MemoryEngine::new();
        let mut frames = frames(1);
        let Some(Frame::End(end)) = &mut frames[3].frame else { panic!("an end") };
        assert_eq!(std::mem::replace(&mut end.pairs, 2), 1);
        let incoming = Incoming::begin(&engine, identity()).unwrap();
        assert!(matches!(take_all(incoming, &frames[1..]), Err(StageError::Damaged)));
    }

    #[test]
    fn frame_that_is_missing_or_comes_twice_is_refused() {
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
    fn connection_says_which_transfer_it_carries() {
        let mut head = frames(1).remove(0);
        let Some(Frame::Head(said)) = &mut head.frame else { panic!("a head") };
        (said.transfer, said.resumed) = (7, true);
        let opening = read_handshake(NodeId(1), Some(head)).unwrap();
        assert_eq!(opening, Handshake { identity: identity(), resumed: true, disk_bytes: 0 });
        assert!(matches!(read_handshake(NodeId(1), None), Err(StageError::NoHead)));
        let pairs = frames(1).remove(1);
        assert!(matches!(read_handshake(NodeId(1), Some(pairs)), Err(StageError::NoHead)));
    }
}
