//! The content of an entry in the replicated log, and the decoded form in which it is applied.

use bytes::{Buf, Bytes};

use crate::codec::{Decoder, Malformed, Wire, put_bytes, put_varint};
use crate::operation::{Condition, Expiry, Write};
use flin_storage::ids::{LogIndex, Term, Timestamp};
use flin_storage::membership::Configuration;

/// The first byte of an entry that is a bare command. Bare commands are used below feature level 3
/// and in embedded databases.
pub(crate) const VERSION: u8 = 1;
/// The maximum size of the header, which consists of the version, the timestamp and the number of
/// writes.
const HEADER_BYTES_MAX: usize = 21;
/// The bytes that precede the key in a [`Write::Set`] and in a single-key [`Write::Delete`].
const SET: &[u8] = &[1];
const DELETE_ONE: &[u8] = &[5, 1];

/// One partition's share of a log entry. It contains writes from any number of clients, which are
/// applied in order at a single point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// The leader's time when it proposed the command. A timestamp that is earlier than a previous
    /// command's timestamp is ignored when the command is applied.
    pub stamp: Timestamp,
    /// The writes, in order.
    pub writes: Vec<Write>,
}

impl Command {
    /// Encodes the command as an entry without sections.
    pub fn encode(&self) -> Bytes {
        let write_bytes: usize = self.writes.iter().map(Write::size_bytes).sum();
        let mut out = Vec::with_capacity(HEADER_BYTES_MAX + write_bytes);
        out.push(VERSION);
        put_varint(&mut out, self.stamp.0);
        self.writes.append_to(&mut out);
        out.into()
    }

    /// Decodes the output of [`Command::encode`]. Keys and values share memory with `bytes`. A
    /// node's log also contains entries with sections, which are
    /// [envelopes](crate::envelope::Envelope).
    ///
    /// # Errors
    /// Returns [`Malformed`] for an unknown version or operation, or for corrupted data. If the
    /// entry is committed, the node stops, because a newer build wrote the entry and skipping it
    /// would make the replicas diverge.
    pub fn decode(bytes: Bytes) -> Result<Command, Malformed> {
        let mut input = Decoder::new(bytes);
        input.version(VERSION)?;
        let (stamp, writes) = input.take_last()?;
        Ok(Command { stamp, writes })
    }
}

/// An incremental encoder for a [`Command`] that consists of unconditional sets and deletes. It
/// copies each key and value only once.
#[derive(Clone, Debug, Default)]
pub struct CommandBuilder {
    /// Reserved space for the header, followed by the encoded writes.
    bytes: Vec<u8>,
    count: u64,
}

impl CommandBuilder {
    /// Adds a [`Write::Set`] and returns the position of its value.
    pub fn set(&mut self, key: &[u8], value: &[u8], expiry: Expiry) -> usize {
        self.begin_write(SET, key, value.len());
        put_bytes(&mut self.bytes, value);
        let position = self.bytes.len() - value.len();
        (expiry, Condition::Always as u8).append_to(&mut self.bytes);
        position
    }

    /// Adds a [`Write::Delete`].
    pub fn delete(&mut self, key: &[u8]) {
        self.begin_write(DELETE_ONE, key, 0);
    }

    /// Returns the total size of the encoded writes.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len().saturating_sub(HEADER_BYTES_MAX)
    }

    /// Returns the encoded command and the position of its first byte.
    pub fn finish(mut self, stamp: Timestamp) -> (Bytes, usize) {
        let end = self.bytes.len().max(HEADER_BYTES_MAX);
        self.bytes.resize(end, 0);

        // Encode the header at the end of the buffer, then move it to just before the first write.
        (VERSION, stamp, self.count).append_to(&mut self.bytes);
        let start = HEADER_BYTES_MAX - (self.bytes.len() - end);
        self.bytes.copy_within(end.., start);
        self.bytes.truncate(end);

        let mut encoded = Bytes::from(self.bytes);
        encoded.advance(start);
        (encoded, start)
    }

    fn begin_write(&mut self, tag: &[u8], key: &[u8], value_bytes: usize) {
        self.bytes.reserve(3 * HEADER_BYTES_MAX + key.len() + value_bytes);
        self.bytes.resize(self.bytes.len().max(HEADER_BYTES_MAX), 0);
        self.bytes.extend_from_slice(tag);
        put_bytes(&mut self.bytes, key);
        self.count += 1;
    }
}

/// A committed entry, decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed<C> {
    /// The entry's index, which directly follows the last applied index.
    pub index: LogIndex,
    /// The entry's term.
    pub term: Term,
    /// The entry's content.
    pub content: Content<C>,
}

/// The content of a committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content<C> {
    /// An empty entry, which a leader appends at the start of its term.
    Nothing,
    /// A command for the Raft group's state machine.
    Command(C),
    /// A new configuration for the Raft group.
    Configuration(Configuration),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builder_and_command_encode_to_the_same_bytes() {
        for (stamp, expiry) in
            [(0, Expiry::None), (1 << 40, Expiry::In(5)), (u64::MAX, Expiry::At(i64::MAX))]
        {
            let mut builder = CommandBuilder::default();
            let stamp = Timestamp(stamp);
            let value = Bytes::from(vec![7; 200]);
            assert_eq!(
                builder.clone().finish(stamp).0,
                Command { stamp, writes: Vec::new() }.encode()
            );

            builder.delete(b"a");
            let position = builder.set(b"b", &value, expiry);
            let (encoded, start) = builder.finish(stamp);
            assert_eq!(encoded[position - start..][..200], value);
            let set = Write::Set {
                key: "b".into(),
                value,
                expiry,
                condition: Condition::Always,
                return_old: false,
            };
            let writes = vec![Write::Delete { keys: vec!["a".into()] }, set];
            assert_eq!(encoded, Command { stamp, writes }.encode());
        }
    }
}
