//! The content of an entry of the replicated log, and the form in which it is applied.

use bytes::{Buf, Bytes};

use crate::codec::{Decoder, Malformed, Wire, put_varint};
use crate::operation::Write;
use flin_storage::ids::{LogIndex, Term, Timestamp};
use flin_storage::membership::Configuration;

/// The version of the envelope that this build writes and reads.
const VERSION: u8 = 1;
/// The version, and two numbers: the timestamp, and how many writes follow.
const HEAD_BYTES_MAX: usize = 21;

/// One entry of a partition's log: the writes of any number of clients, applied in order at one point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The leader's clock when it proposed the command. Apply ignores a timestamp that is earlier than one before it.
    pub stamp: Timestamp,
    /// The writes, first to last.
    pub writes: Vec<Write>,
}

impl Command {
    /// The binary form.
    pub fn encode(&self) -> Bytes {
        let mut encoder = CommandEncoder::default();
        encoder.reserve(self.writes.iter().map(Write::size_bytes).sum());
        self.writes.iter().for_each(|write| encoder.push(write));
        encoder.finish(self.stamp)
    }

    /// The inverse of [`Command::encode`]; keys and values share the memory of `bytes`.
    ///
    /// # Errors
    /// [`Malformed`] for an unknown version or operation and for damage. If the entry is committed, the node
    /// stops: a newer build wrote it, and replicas would differ if it were skipped.
    pub fn decode(bytes: Bytes) -> Result<Command, Malformed> {
        let mut input = Decoder::new(bytes);
        input.version(VERSION)?;
        let stamp = Timestamp(input.varint()?);
        let writes = input.list(0)?;
        input.end()?;
        Ok(Command { stamp, writes })
    }
}

/// Encodes a [`Command`] write by write.
#[derive(Clone, Default)]
pub(crate) struct CommandEncoder {
    /// Room for the head, then the writes.
    out: Vec<u8>,
    count: u64,
}

/// How far a [`CommandEncoder`] had got.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct EncoderPosition {
    bytes: usize,
    count: u64,
}

impl CommandEncoder {
    /// Makes room for writes of so many bytes.
    pub fn reserve(&mut self, bytes: usize) {
        if self.out.is_empty() {
            self.out.reserve(HEAD_BYTES_MAX + bytes);
            self.out.resize(HEAD_BYTES_MAX, 0);
        }
        self.out.reserve(bytes);
    }

    pub fn push(&mut self, write: &Write) {
        self.reserve(0);
        write.put(&mut self.out, 1);
        self.count += 1;
    }

    pub fn size_bytes(&self) -> usize {
        self.out.len()
    }

    pub fn position(&self) -> EncoderPosition {
        EncoderPosition { bytes: self.out.len(), count: self.count }
    }

    /// Removes the writes after `position`.
    pub fn truncate(&mut self, position: EncoderPosition) {
        self.out.truncate(position.bytes);
        self.count = position.count;
    }

    pub fn finish(mut self, stamp: Timestamp) -> Bytes {
        self.reserve(0);
        let mut head = Vec::with_capacity(HEAD_BYTES_MAX);
        head.push(VERSION);
        put_varint(&mut head, stamp.0);
        put_varint(&mut head, self.count);
        let start = HEAD_BYTES_MAX - head.len();
        self.out[start..HEAD_BYTES_MAX].copy_from_slice(&head);
        let mut bytes = Bytes::from(self.out);
        bytes.advance(start);
        bytes
    }
}

/// A committed entry, decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed<C> {
    /// Its index, one after the last applied one.
    pub index: LogIndex,
    /// Its term.
    pub term: Term,
    /// Its content.
    pub content: Content<C>,
}

/// The content of a committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content<C> {
    /// An empty entry, which a leader appends at the beginning of its term.
    Nothing,
    /// A command of the group's state machine.
    Command(C),
    /// A new configuration of the group.
    Configuration(Configuration),
}
