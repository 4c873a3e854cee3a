//! The content of an entry of the replicated log, and the form in which it is applied.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_all, put_varint};
use crate::operation::Write;
use flin_storage::ids::{LogIndex, Term, Timestamp};
use flin_storage::membership::Configuration;

/// The version of the envelope that this build writes and reads.
const VERSION: u8 = 1;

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
        let size: usize = self.writes.iter().map(Write::size_bytes).sum();
        let mut out = Vec::with_capacity(24 + size);
        out.push(VERSION);
        put_varint(&mut out, self.stamp.0);
        put_all(&mut out, &self.writes, 0);
        Bytes::from(out)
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
