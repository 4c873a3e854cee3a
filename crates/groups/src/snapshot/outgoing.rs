//! The sender's end of a transfer: keeps the frames that may have to be sent again.

use std::collections::VecDeque;

use flin_proto::peer::snapshot_frame::Frame;
use flin_proto::peer::{SnapshotFrame, SnapshotHead};

use super::read::pair_bytes;
use super::transfer::TransferId;

/// The memory of a pair besides its bytes: two `Bytes`.
const PAIR_OVERHEAD_BYTES: usize = 64;

/// The receiver has acknowledged frames that were not sent, or fewer than before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the receiver says it has {taken} frames; {known} were acknowledged and {sent} sent")]
pub struct InvalidAcknowledgement {
    taken: u64,
    known: u64,
    sent: u64,
}

/// A transfer whose snapshot is neither installed nor refused yet. Each connection begins with
/// [`Outgoing::open`].
#[derive(Default)]
pub struct Outgoing {
    head: SnapshotHead,
    /// The frames that are not acknowledged, in order: those that were sent, then those that were
    /// not.
    kept: VecDeque<SnapshotFrame>,
    kept_bytes: usize,
    kept_bytes_max: usize,
    /// The number of acknowledged frames.
    taken: u64,
    /// The number of frames that were sent, over all connections.
    sent: u64,
    /// The last frame that was sent on this connection; `None` before the receiver's first answer
    /// on it.
    at: Option<u64>,
    /// Whether the receiver has ever answered.
    begun: bool,
    /// Whether the last frame was pushed.
    ended: bool,
}

impl Outgoing {
    /// A transfer that begins with `head`, and keeps frames of at most `kept_bytes_max` in memory
    /// and one more. `None` if `head` is another kind of frame.
    pub fn new(id: TransferId, head: SnapshotFrame, kept_bytes_max: usize) -> Option<Self> {
        let Some(Frame::Head(head)) = head.frame else { return None };
        let head = SnapshotHead { transfer: id.0, ..head };
        Some(Outgoing { head, kept_bytes_max, ..Outgoing::default() })
    }

    /// Begins a new connection, and returns its first frame. The next one is sent after the
    /// receiver has answered how many it has.
    pub fn open(&mut self) -> SnapshotFrame {
        self.at = None;
        let head = SnapshotHead { resumed: self.begun, ..self.head.clone() };
        SnapshotFrame { frame: Some(Frame::Head(head)), sequence: 0 }
    }

    /// Whether the receiver knows the transfer, so that it can be resumed over another connection.
    pub fn has_begun(&self) -> bool {
        self.begun
    }

    /// Whether there is memory for another frame.
    pub fn has_room(&self) -> bool {
        self.kept_bytes < self.kept_bytes_max && !self.ended
    }

    /// Adds the next frame. It is kept until it is acknowledged.
    pub fn push(&mut self, frame: SnapshotFrame) {
        assert_eq!(frame.sequence, self.taken + self.kept.len() as u64 + 1, "frames come in order");
        self.ended = matches!(frame.frame, Some(Frame::End(_)));
        self.kept_bytes += memory_bytes(&frame);
        self.kept.push_back(frame);
    }

    /// The next frame to send on this connection, if there is one.
    pub fn next(&self) -> Option<&SnapshotFrame> {
        let behind = usize::try_from(self.at? - self.taken).ok()?;
        self.kept.get(behind)
    }

    /// Returns the next frame to send, and how many of its bytes are sent for the first time.
    pub fn send(&mut self) -> Option<(SnapshotFrame, u64)> {
        let frame = self.next()?.clone();
        let at = self.at.as_mut()?;
        *at += 1;
        let fresh = *at > self.sent;
        self.sent = self.sent.max(*at);
        let bytes = if fresh { pair_bytes(&frame) } else { 0 };
        Some((frame, bytes))
    }

    /// The receiver has `taken` frames. Drops them, and returns the bytes that were acknowledged
    /// for the first time. The first answer on a connection determines which frame is sent next.
    ///
    /// # Errors
    /// [`InvalidAcknowledgement`]; nothing is changed then.
    pub fn acknowledge(&mut self, taken: u64) -> Result<u64, InvalidAcknowledgement> {
        let sent = self.at.unwrap_or(self.sent);
        if taken < self.taken || taken > sent {
            return Err(InvalidAcknowledgement { taken, known: self.taken, sent });
        }
        self.begun = true;
        self.at.get_or_insert(taken);
        let mut bytes = 0;
        while self.taken < taken {
            let frame = self.kept.pop_front().expect("every frame that was sent is kept");
            self.kept_bytes -= memory_bytes(&frame);
            bytes += pair_bytes(&frame);
            self.taken += 1;
        }
        Ok(bytes)
    }

    /// The number of acknowledged frames.
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Whether the receiver has to answer before anything else can happen: how many frames it has,
    /// or, after the last one, whether the snapshot was installed.
    pub fn awaits_answer(&self) -> bool {
        self.at.is_none_or(|at| at > self.taken) || self.is_all_taken()
    }

    /// Whether all frames are acknowledged.
    pub fn is_all_taken(&self) -> bool {
        self.ended && self.kept.is_empty()
    }

    /// Whether all frames were sent.
    pub fn is_all_sent(&self) -> bool {
        self.ended && self.at.is_some() && self.next().is_none()
    }
}

fn memory_bytes(frame: &SnapshotFrame) -> usize {
    let pairs = match &frame.frame {
        Some(Frame::Pairs(pairs)) => pairs.keys.len(),
        _ => 0,
    };
    usize::try_from(pair_bytes(frame)).unwrap_or(usize::MAX) + pairs * PAIR_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::super::tests::frames;
    use super::*;

    const FRAME: u64 = 256 << 10;

    /// A transfer with memory for `count` full frames, and the frames after the head.
    fn outgoing(count: u8) -> (Outgoing, Vec<SnapshotFrame>) {
        let mut frames = frames(count);
        let head = frames.remove(0);
        (Outgoing::new(TransferId(7), head, 64 << 20).unwrap(), frames)
    }

    fn resumed(frame: &SnapshotFrame) -> bool {
        let Some(Frame::Head(head)) = &frame.frame else {
            panic!("a connection begins with a head")
        };
        assert_eq!((head.transfer, frame.sequence), (7, 0));
        head.resumed
    }

    /// Sends all frames that can be sent, and returns their numbers.
    fn send_all(outgoing: &mut Outgoing) -> Vec<u64> {
        std::iter::from_fn(|| outgoing.send().map(|(frame, _)| frame.sequence)).collect()
    }

    #[test]
    fn nothing_is_sent_before_the_receiver_has_answered() {
        let (mut outgoing, frames) = outgoing(2);
        assert!(!resumed(&outgoing.open()));
        frames.into_iter().for_each(|frame| outgoing.push(frame));
        assert!(outgoing.send().is_none() && outgoing.awaits_answer());
        outgoing.acknowledge(0).unwrap();
        assert!(!outgoing.awaits_answer());
        assert_eq!(send_all(&mut outgoing), [1, 2, 3, 4]);
        assert!(outgoing.is_all_sent() && outgoing.awaits_answer());
        outgoing.acknowledge(3).unwrap();
        assert!(!outgoing.is_all_taken());
        // Only the decision about the snapshot is missing.
        outgoing.acknowledge(4).unwrap();
        assert!(outgoing.is_all_taken() && outgoing.awaits_answer());
    }

    #[test]
    fn next_connection_continues_after_the_frames_that_the_receiver_has() {
        let (mut outgoing, frames) = outgoing(4);
        frames.into_iter().for_each(|frame| outgoing.push(frame));
        outgoing.open();
        outgoing.acknowledge(0).unwrap();
        assert_eq!(send_all(&mut outgoing), [1, 2, 3, 4, 5, 6]);
        outgoing.acknowledge(2).unwrap();
        // The receiver had taken one more, whose acknowledgement was lost with the connection.
        assert!(resumed(&outgoing.open()));
        assert!(outgoing.send().is_none());
        assert_eq!(outgoing.acknowledge(3), Ok(FRAME + key_bytes()));
        assert_eq!(send_all(&mut outgoing), [4, 5, 6]);
    }

    #[test]
    fn transfer_without_any_answer_starts_from_the_beginning() {
        let (mut outgoing, frames) = outgoing(1);
        frames.into_iter().for_each(|frame| outgoing.push(frame));
        outgoing.open();
        assert!(!outgoing.has_begun());
        assert!(!resumed(&outgoing.open()));
        outgoing.acknowledge(0).unwrap();
        assert!(outgoing.has_begun());
        assert_eq!(send_all(&mut outgoing), [1, 2, 3]);
    }

    #[test]
    fn bytes_of_frames_that_are_sent_again_count_once() {
        let (mut outgoing, frames) = outgoing(2);
        frames.into_iter().for_each(|frame| outgoing.push(frame));
        let mut fresh = 0;
        for _ in 0..3 {
            outgoing.open();
            outgoing.acknowledge(0).unwrap();
            fresh += std::iter::from_fn(|| outgoing.send()).map(|(_, bytes)| bytes).sum::<u64>();
        }
        assert_eq!(fresh, 2 * (FRAME + key_bytes()));
    }

    #[test]
    fn kept_frames_are_limited_and_an_acknowledgement_makes_room() {
        let mut frames = frames(8).into_iter();
        let head = frames.next().unwrap();
        let max = 1 << 20;
        let mut outgoing = Outgoing::new(TransferId(7), head, max).unwrap();
        outgoing.open();
        outgoing.acknowledge(0).unwrap();
        let mut pushed = 0;
        while outgoing.has_room() {
            outgoing.push(frames.next().unwrap());
            pushed += 1;
        }
        assert_eq!(pushed, 4);
        send_all(&mut outgoing);
        outgoing.acknowledge(1).unwrap();
        assert!(outgoing.has_room());
        // A frame above the limit is allowed if it is the only one.
        let (mut small, frames) = self::outgoing(1);
        small.kept_bytes_max = 1;
        assert!(small.has_room());
        small.push(frames[0].clone());
        assert!(!small.has_room());
    }

    #[test]
    fn acknowledgement_of_frames_that_were_not_sent_is_refused() {
        let (mut outgoing, frames) = outgoing(3);
        frames.into_iter().for_each(|frame| outgoing.push(frame));
        outgoing.open();
        assert!(outgoing.acknowledge(1).is_err());
        outgoing.acknowledge(0).unwrap();
        outgoing.send();
        outgoing.send();
        assert!(outgoing.acknowledge(3).is_err());
        outgoing.acknowledge(2).unwrap();
        assert_eq!(
            outgoing.acknowledge(1),
            Err(InvalidAcknowledgement { taken: 1, known: 2, sent: 2 })
        );
        // So is one of fewer frames than before.
        outgoing.open();
        assert!(outgoing.acknowledge(1).is_err());
    }

    fn key_bytes() -> u64 {
        super::super::tests::key(0).len() as u64
    }
}
