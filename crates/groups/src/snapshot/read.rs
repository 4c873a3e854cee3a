//! Reads a group's state from the engine and encodes it as frames.

use std::ops::ControlFlow;

use bytes::Bytes;
use flin_data::keys::GroupState;
use flin_proto::peer::snapshot_frame::Frame;
use flin_proto::peer::{SnapshotEnd, SnapshotFrame, SnapshotHead, SnapshotPairs};
use flin_replica::{Message, snapshot_message};
use flin_storage::engine::{Engine, EngineError, Reader};
use flin_storage::ids::GroupId;

use super::FORMAT;
use super::content::ranges;
use super::size::{RangeProgress, disk_bytes};
use super::transfer::Transfer;
use crate::raft::wire::wire;

/// The size at which a frame of keys and values is considered full.
const FRAME_BYTES: usize = 256 << 10;

/// The reason why a group's state could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The engine failed.
    #[error("failed to read the state")]
    Engine(#[from] EngineError),
    /// This node has no replica of the group.
    #[error("group {0} has no state on this node")]
    NoState(GroupId),
    /// The Raft message is not a snapshot message.
    #[error("failed to rewrite the message: {0}")]
    Message(String),
}

/// Calls `take` with each frame of the snapshot for `transfer`, until `take` returns false. The
/// consistent view of the engine stays open throughout, so `take` may block to throttle the
/// reading.
///
/// # Errors
/// Returns a [`ReadError`], which makes the frames produced so far useless.
pub fn read_frames(
    engine: &dyn Engine,
    transfer: &Transfer,
    take: &mut dyn FnMut(SnapshotFrame) -> bool,
) -> Result<(), ReadError> {
    let mut outcome = Ok(());
    engine.with_lasting_snapshot(&mut |reader| {
        outcome = read_view(engine, reader, transfer, take);
        Ok(())
    })?;
    outcome
}

fn read_view(
    engine: &dyn Engine,
    reader: &dyn Reader,
    Transfer { message, meter, .. }: &Transfer,
    take: &mut dyn FnMut(SnapshotFrame) -> bool,
) -> Result<(), ReadError> {
    let group = message.group;
    let state = GroupState::load(reader, group)?.filter(|state| state.needed_snapshot.is_none());
    let state = state.ok_or(ReadError::NoState(group))?;
    let ranges = ranges(reader, group, &state)?;

    let head = flin_replica::SnapshotHead {
        index: state.applied,
        term: state.applied_term,
        configuration: state.configuration,
    };
    let message =
        snapshot_message(message, &head).map_err(|error| ReadError::Message(error.to_string()))?;
    let (mut encoder, head) = FrameEncoder::begin(message, disk_bytes(engine, reader, &ranges)?);
    if !take(head) {
        return Ok(());
    }

    let mut done_bytes = 0;
    for range in &ranges {
        let mut progress = RangeProgress::begin(engine, reader, range)?;
        let mut is_stopped = false;
        reader.scan(&range.0, &range.1, &mut |key, value| {
            progress.add(key, value);
            if let Some(frame) = encoder.add(key, value) {
                meter.raise_data_bytes(done_bytes + progress.before(key));
                is_stopped = !take(frame);
            }
            if is_stopped { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if is_stopped {
            return Ok(());
        }
        done_bytes += progress.total();
    }

    meter.raise_data_bytes(done_bytes);
    // If `take` returns false for the first of the two final frames, the second is skipped.
    let _ = encoder.end().into_iter().all(take);
    Ok(())
}

/// Encodes keys and values as numbered frames, with a checksum over all of them.
#[derive(Default)]
pub struct FrameEncoder {
    /// The concatenated keys and values for the next frame.
    bytes: Vec<u8>,
    /// The end offsets of each key and its value in `bytes`.
    ends: Vec<(usize, usize)>,
    checksum: Checksum,
    sequence: u64,
}

impl FrameEncoder {
    /// Starts a snapshot of about `disk_bytes` bytes for Raft's `message`, and returns the encoder
    /// and the head frame.
    pub fn begin(message: Message, disk_bytes: u64) -> (FrameEncoder, SnapshotFrame) {
        let message = Some(wire(message));
        let head = SnapshotHead { message, format: FORMAT, disk_bytes, ..Default::default() };
        (FrameEncoder::default(), SnapshotFrame { frame: Some(Frame::Head(head)), sequence: 0 })
    }

    /// Adds a key and its value. Keys must be added in ascending order. Returns the current frame
    /// once it is full.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Option<SnapshotFrame> {
        self.checksum.add(key, value);
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.ends.push((self.bytes.len() - value.len(), self.bytes.len()));
        (self.bytes.len() >= FRAME_BYTES).then(|| self.pairs_frame())
    }

    /// Returns the last two frames: the remaining pairs and the end frame.
    pub fn end(mut self) -> [SnapshotFrame; 2] {
        let end = self.checksum.end();
        let pairs = self.pairs_frame();
        [pairs, self.numbered(Frame::End(end))]
    }

    /// Builds a frame from the buffered pairs, which all share one allocation.
    fn pairs_frame(&mut self) -> SnapshotFrame {
        let bytes = Bytes::copy_from_slice(&self.bytes);
        let mut start = 0;
        let pair = |(key_end, end)| {
            let key_start = std::mem::replace(&mut start, end);
            (bytes.slice(key_start..key_end), bytes.slice(key_end..end))
        };
        let (keys, values) = self.ends.drain(..).map(pair).unzip();
        self.bytes.clear();
        self.numbered(Frame::Pairs(SnapshotPairs { keys, values }))
    }

    fn numbered(&mut self, frame: Frame) -> SnapshotFrame {
        self.sequence += 1;
        SnapshotFrame { frame: Some(frame), sequence: self.sequence }
    }
}

/// The number of pairs and a CRC-32 over all keys and values, each prefixed with its length.
#[derive(Default)]
pub(super) struct Checksum {
    pairs: u64,
    crc: crc32fast::Hasher,
}

impl Checksum {
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        self.pairs += 1;
        for part in [key, value] {
            let length = u32::try_from(part.len()).expect("keys and values are far below 4 GiB");
            self.crc.update(&length.to_le_bytes());
            self.crc.update(part);
        }
    }

    /// Returns the end frame for a snapshot that consists of the pairs added so far.
    pub(super) fn end(&self) -> SnapshotEnd {
        SnapshotEnd { pairs: self.pairs, checksum: self.crc.clone().finalize() }
    }
}

/// Returns the total size of the keys and values in a frame.
pub fn pair_bytes(frame: &SnapshotFrame) -> u64 {
    let Some(Frame::Pairs(pairs)) = &frame.frame else { return 0 };
    pairs.keys.iter().chain(&pairs.values).map(|part| part.len() as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::super::tests::frames;
    use super::*;

    #[test]
    fn frames_are_numbered_from_the_head_without_gaps() {
        let frames = frames(3);
        let sequences: Vec<u64> = frames.iter().map(|frame| frame.sequence).collect();
        assert_eq!(sequences, [0, 1, 2, 3, 4, 5]);
        assert!(matches!(frames[0].frame, Some(Frame::Head(_))));
        assert!(matches!(frames[5].frame, Some(Frame::End(_))));
    }
}
