//! The content of an entry in the replicated log, and the decoded form in which it is applied.

use bytes::{Buf, Bytes};

use crate::codec::{Decoder, Malformed, Wire, put_bytes, put_varint};
use crate::operation::{Condition, Expiry, Write};
use flin_storage::ids::{FeatureLevel, LogIndex, Term, Timestamp};
use flin_storage::membership::Configuration;

/// The first byte of an entry that is a bare command. Bare commands are used below feature level 3
/// and in embedded databases before format 6.
pub(crate) const VERSION: u8 = 1;
/// The flag in the first byte of an embedded database's entry. The other bits are the entry's
/// feature level, and a bare command follows.
const EMBEDDED: u8 = 0x80;
/// The first byte of the entries that embedded databases write.
const EMBEDDED_VERSION: u8 = EMBEDDED | FeatureLevel::NEWEST_DATA_LEVEL.0 as u8;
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
        self.encode_as(VERSION)
    }

    /// Encodes the command as an embedded database's entry at the newest level.
    pub fn encode_embedded(&self) -> Bytes {
        self.encode_as(EMBEDDED_VERSION)
    }

    fn encode_as(&self, version: u8) -> Bytes {
        let write_bytes: usize = self.writes.iter().map(Write::size_bytes).sum();
        let mut out = Vec::with_capacity(HEADER_BYTES_MAX + write_bytes);
        out.push(version);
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

    /// Decodes an entry that an embedded database of any version has logged. Returns the feature
    /// level at which the command must be [applied](crate::apply::Apply::embedded_entry).
    ///
    /// # Errors
    /// Returns [`Malformed`] for an unknown level or operation, or for corrupted data.
    pub fn decode_embedded(bytes: Bytes) -> Result<(FeatureLevel, Command), Malformed> {
        let mut input = Decoder::new(bytes);
        let level = input.take_as("feature level", embedded_level)?;
        let (stamp, writes) = input.take_last()?;
        Ok((level, Command { stamp, writes }))
    }
}

/// Returns the feature level of an embedded database's entry, or `None` if this version does not
/// know the entry's first byte.
fn embedded_level(first_byte: u8) -> Option<FeatureLevel> {
    if first_byte == VERSION {
        return Some(FeatureLevel::FIRST);
    }

    let level = FeatureLevel(first_byte.checked_sub(EMBEDDED)?.into());
    (FeatureLevel::SIXTH..=FeatureLevel::NEWEST_DATA_LEVEL).contains(&level).then_some(level)
}

/// An incremental version of [`Command::encode_embedded`] for unconditional sets and deletes. It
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
        (EMBEDDED_VERSION, stamp, self.count).append_to(&mut self.bytes);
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
                Command { stamp, writes: Vec::new() }.encode_embedded()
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
            assert_eq!(encoded, Command { stamp, writes }.encode_embedded());
        }
    }

    #[test]
    fn first_byte_of_an_embedded_entry_determines_its_level() {
        let command = Command { stamp: Timestamp(7), writes: vec![Write::Flush] };
        let body = command.encode().slice(1..);
        let decode = |first: u8| Command::decode_embedded([&[first][..], &body].concat().into());

        assert_eq!(decode(1).unwrap(), (FeatureLevel::FIRST, command.clone()));
        assert_eq!(decode(134).unwrap(), (FeatureLevel::SIXTH, command.clone()));
        assert_eq!(
            Command::decode_embedded(command.encode_embedded()).unwrap().0,
            FeatureLevel::NEWEST_DATA_LEVEL
        );
        for unknown in [0, 5, 129, 133, EMBEDDED_VERSION + 1] {
            assert!(decode(unknown).is_err(), "{unknown}");
        }
    }
}
