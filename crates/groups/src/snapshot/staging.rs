//! Writes a received snapshot to a staging area of the engine. It can only be installed when it is complete,
//! checked and durable.

use flin_mutant::{Bug, is_active};
use flin_proto::peer::snapshot_frame::Frame;
use flin_proto::peer::{SnapshotEnd, SnapshotFrame, SnapshotPairs};
use flin_replica::Message;
use flin_storage::engine::{Engine, EngineError, Stage};
use flin_storage::ids::GroupId;

use super::FORMAT;
use super::content::{ContentReader, SnapshotContent};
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

/// Returns the raft message in a snapshot's first frame.
///
/// # Errors
/// [`StageError`] if it is not a head, or this version cannot read it.
pub fn read_head(first: Option<SnapshotFrame>) -> Result<Message, StageError> {
    let Some(SnapshotFrame { frame: Some(Frame::Head(head)), .. }) = first else {
        return Err(StageError::NoHead);
    };
    if !(1..=FORMAT).contains(&head.format) {
        return Err(StageError::Format(head.format));
    }
    head.message.and_then(unwire).filter(Message::is_snapshot).ok_or(StageError::NoMessage)
}

/// A snapshot that is being staged. If it is dropped before the last frame, nothing can be installed.
pub struct Staging {
    content: ContentReader,
    stage: Box<dyn Stage + Send>,
    count: u64,
    checksum: Checksum,
}

/// A snapshot after one more frame.
pub enum StagingProgress {
    /// More frames have to come.
    More(Staging),
    /// It is complete and durable.
    Complete(SnapshotContent),
}

impl Staging {
    /// Begins to stage the state of `group`, and discards what was staged of it before.
    ///
    /// # Errors
    /// That of the engine.
    pub fn begin(engine: &dyn Engine, group: GroupId) -> Result<Staging, StageError> {
        let stage = engine.stage(&stage_name(group))?;
        Ok(Staging {
            content: ContentReader::new(group),
            stage,
            count: 0,
            checksum: Checksum::default(),
        })
    }

    /// Stages the next frame after the head.
    ///
    /// # Errors
    /// [`StageError`]; nothing of the snapshot can be installed then.
    pub fn take(mut self, frame: Frame) -> Result<StagingProgress, StageError> {
        match frame {
            Frame::Pairs(SnapshotPairs { keys, values }) if keys.len() == values.len() => {
                for (key, value) in keys.iter().zip(&values) {
                    if !self.content.add(key, value) {
                        return Err(StageError::Foreign);
                    }
                    self.checksum.add(key, value);
                    self.count += 1;
                    self.stage.put(key, value)?;
                }
                Ok(StagingProgress::More(self))
            }
            Frame::End(end) if self.is_complete(&end) || is_active(Bug::TrustSnapshots) => {
                let content = self.content.finish().ok_or(StageError::Foreign)?;
                self.stage.finish()?;
                Ok(StagingProgress::Complete(content))
            }
            Frame::End(_) => Err(StageError::Damaged),
            Frame::Pairs(_) | Frame::Head(_) => Err(StageError::Malformed),
        }
    }

    fn is_complete(&self, end: &SnapshotEnd) -> bool {
        end.pairs == self.count && end.checksum == self.checksum.value()
    }
}

/// The name of the staging area for a group's snapshot.
pub(crate) fn stage_name(group: GroupId) -> String {
    format!("group-{group}")
}

/// CRC-32 over all keys and values, each preceded by its length.
#[derive(Default)]
pub(super) struct Checksum(crc32fast::Hasher);

impl Checksum {
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        for part in [key, value] {
            let length = u32::try_from(part.len()).expect("keys and values are far below 4 GiB");
            self.0.update(&length.to_le_bytes());
            self.0.update(part);
        }
    }

    pub(super) fn value(&self) -> u32 {
        self.0.clone().finalize()
    }
}
