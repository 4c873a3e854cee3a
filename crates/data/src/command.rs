//! The content of an entry of the replicated log, and the form in which it is applied.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, Wire, put_varint};
use crate::operation::Write;
use flin_storage::ids::{LogIndex, Term, Timestamp};
use flin_storage::membership::Configuration;

/// The first byte of an entry that is a bare command: below feature level 3, and in an embedded database.
pub(crate) const VERSION: u8 = 1;
/// The version, and two numbers: the timestamp, and how many writes follow.
const HEAD_BYTES_MAX: usize = 21;

/// What one log entry has for a partition: the writes of any number of clients, applied in order at one point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The leader's clock when it proposed the command. Apply ignores a timestamp that is earlier than one before it.
    pub stamp: Timestamp,
    /// The writes, first to last.
    pub writes: Vec<Write>,
}

impl Command {
    /// The binary form of an entry without sections.
    pub fn encode(&self) -> Bytes {
        let write_bytes: usize = self.writes.iter().map(Write::size_bytes).sum();
        let mut out = Vec::with_capacity(HEAD_BYTES_MAX + write_bytes);
        out.push(VERSION);
        put_varint(&mut out, self.stamp.0);
        self.writes.append_to(&mut out);
        out.into()
    }

    /// The inverse of [`Command::encode`]; keys and values share the memory of `bytes`. The log of
    /// a node also has entries with sections, which are [envelopes](crate::envelope::Envelope).
    ///
    /// # Errors
    /// [`Malformed`] for an unknown version or operation and for damage. If the entry is committed, the node
    /// stops: a newer build wrote it, and replicas would differ if it were skipped.
    pub fn decode(bytes: Bytes) -> Result<Command, Malformed> {
        let mut input = Decoder::new(bytes);
        input.version(VERSION)?;
        let (stamp, writes) = input.take_last()?;
        Ok(Command { stamp, writes })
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
