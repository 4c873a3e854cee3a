//! The sending side of a transfer, which keeps the frames that may have to be resent.

use std::collections::VecDeque;

use flin_proto::peer::snapshot_frame::Frame;
use flin_proto::peer::{SnapshotFrame, SnapshotHead};

use super::read::pair_bytes;
use super::transfer::TransferId;

/// The memory that a pair uses in addition to its contents: two `Bytes` handles.
const PAIR_OVERHEAD_BYTES: usize = 64;

/// The receiver acknowledged frames that were never sent, or fewer frames than before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the receiver reports {taken} frames, but {known} were acknowledged and {sent} were sent")]
pub struct InvalidAcknowledgement {
    taken: u64,
    known: u64,
    sent: u64,
}

/// A transfer whose snapshot has not been installed or rejected yet. Each connection begins with
/// [`Outgoing::open`].
#[derive(Default)]
pub struct Outgoing {
    head: SnapshotHead,
    /// The unacknowledged frames in order: first the sent ones, then the unsent ones.
    kept: VecDeque<SnapshotFrame>,
    kept_bytes: usize,
    kept_bytes_max: usize,
    /// The number of acknowledged frames.
    taken: u64,
    /// The number of frames that have been sent, across all connections.
    sent: u64,
    /// The sequence number of the last frame sent on this connection, or `None` until the receiver
    /// first responds on it.
    at: Option<u64>,
    /// Whether the receiver has ever responded.
    begun: bool,
    /// Whether the final frame has been pushed.
    ended: bool,
}

impl Outgoing {
    /// Creates a transfer that begins with `head`. It buffers up to `kept_bytes_max` bytes of
    /// frames, plus one more frame. Returns `None` if `head` is not a head frame.
    pub fn new(id: TransferId, head: SnapshotFrame, kept_bytes_max: usize) -> Option<Self> {
        let Some(Frame::Head(head)) = head.frame else { return None };
        let head = SnapshotHead { transfer: id.0, ..head };
        Some(Outgoing { head, kept_bytes_max, ..Outgoing::default() })
    }

    /// Starts a new connection and returns its first frame. The next frame is sent only after the
    /// receiver has reported how many frames it has.
    pub fn open(&mut self) -> SnapshotFrame {
        self.at = None;
        let head = SnapshotHead { resumed: self.begun, ..self.head.clone() };
        SnapshotFrame { frame: Some(Frame::Head(head)), sequence: 0 }
    }

    /// Returns whether the receiver knows about the transfer, which means that it can be resumed
    /// over another connection.
    pub fn has_begun(&self) -> bool {
        self.begun
    }

    /// Returns whether the buffer has space for another frame.
    pub fn has_room(&self) -> bool {
        self.kept_bytes < self.kept_bytes_max && !self.ended
    }

    /// Adds the next frame, which is kept until it is acknowledged.
    pub fn push(&mut self, frame: SnapshotFrame) {
        assert_eq!(frame.sequence, self.taken + self.kept.len() as u64 + 1, "frames come in order");
        self.ended = matches!(frame.frame, Some(Frame::End(_)));
        self.kept_bytes += memory_bytes(&frame);
        self.kept.push_back(frame);
    }

    /// Returns the next frame to send on this connection, if there is one.
    pub fn next(&self) -> Option<&SnapshotFrame> {
        let behind = usize::try_from(self.at? - self.taken).ok()?;
        self.kept.get(behind)
    }

    /// Returns the next frame to send, and the number of its bytes that are being sent for the
    /// first time.
    pub fn send(&mut self) -> Option<(SnapshotFrame, u64)> {
        let frame = self.next()?.clone();
        let at = self.at.as_mut()?;
        *at += 1;
        let fresh = *at > self.sent;
        self.sent = self.sent.max(*at);
        let bytes = if fresh { pair_bytes(&frame) } else { 0 };
        Some((frame, bytes))
    }

    /// Records that the receiver has `taken` frames, drops those frames, and returns the number of
    /// newly acknowledged bytes. The first acknowledgement on a connection determines which frame
    /// is sent next.
    ///
    /// # Errors
    /// Returns [`InvalidAcknowledgement`] without changing anything if `taken` is out of range.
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

    /// Returns the number of acknowledged frames.
    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Returns whether the sender is waiting for the receiver to respond, either with the number of
    /// frames that it has or, after the final frame, with whether the snapshot was installed.
    pub fn awaits_response(&self) -> bool {
        self.at.is_none_or(|at| at > self.taken) || self.is_fully_acknowledged()
    }

    /// Returns whether all frames have been acknowledged.
    pub fn is_fully_acknowledged(&self) -> bool {
        self.ended && self.kept.is_empty()
    }

    /// Returns whether all frames have been sent.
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

    /// Returns a transfer with enough buffer space for `count` full frames, and the frames that
    /// follow the head.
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

    /// Sends all frames that can be sent and returns their sequence numbers.
    fn send_all(outgoing: &mut Outgoing) -> Vec<u64> {
        std::iter::from_fn(|| outgoing.send().map(|(frame, _)| frame.sequence)).collect()
    }

    #[test]
    fn nothing_is_sent_before_the_receiver_has_answered() {
        let (mut outgoing, frames) = outgoing(2);
        assert!(!resumed(&outgoing.open()));
        frames.into_iter().for_each(|frame| outgoing.push(frame));
        assert!(outgoing.send().is_none() && outgoing.awaits_response());

        outgoing.acknowledge(0).unwrap();
        assert!(!outgoing.awaits_response());
        assert_eq!(send_all(&mut outgoing), [1, 2, 3, 4]);
        assert!(outgoing.is_all_sent() && outgoing.awaits_response());

        outgoing.acknowledge(3).unwrap();
        assert!(!outgoing.is_fully_acknowledged());
        // Only the decision about the snapshot is still outstanding.
        outgoing.acknowledge(4).unwrap();
        assert!(outgoing.is_fully_acknowledged() && outgoing.awaits_response());
    }

    #[test]
    fn next_connection_continues_after_the_frames_that_the_receiver_has() {
        let (mut outgoing, frames) = outgoing(4);
        frames.into_iter().for_each(|frame| outgoing.push(frame));
        outgoing.open();
        outgoing.acknowledge(0).unwrap();
        assert_eq!(send_all(&mut outgoing), [1, 2, 3, 4, 5, 6]);
        outgoing.acknowledge(2).unwrap();

        // The receiver had staged one more frame, but its acknowledgement was lost with the
        // connection.
        assert!(resumed(&outgoing.open()));
        assert!(outgoing.send().is_none());
        assert_eq!(outgoing.acknowledge(3), Ok(FRAME + key_bytes()));
        assert_eq!(send_all(&mut outgoing), [4, 5, 6]);
    }

    #[test]
    fn transfer_without_any_reply_restarts_from_the_beginning() {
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
    fn resent_frames_are_counted_once() {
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
    fn retained_frames_are_limited_and_an_acknowledgement_frees_space() {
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

        // A frame that exceeds the limit is allowed if it is the only one.
        let (mut small, frames) = self::outgoing(1);
        small.kept_bytes_max = 1;
        assert!(small.has_room());
        small.push(frames[0].clone());
        assert!(!small.has_room());
    }

    #[test]
    fn acknowledgement_of_frames_that_were_not_sent_is_rejected() {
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

        // Acknowledging fewer frames than before is also rejected on a new connection.
        outgoing.open();
        assert!(outgoing.acknowledge(1).is_err());
    }

    fn key_bytes() -> u64 {
        super::super::tests::key(0).len() as u64
    }
}
