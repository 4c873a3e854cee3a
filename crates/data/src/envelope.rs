//! The envelope of a log entry from feature level 3 on: a list of sections, one for each partition.
//!
//! ```text
//! entry      level (1 byte) | stamp | number of sections | sections, by ascending partition
//! section    partition | digest (8 bytes) | length of the writes in bytes | writes
//! ```
//!
//! The first byte alone says how an entry is read and applied, because replicas learn the cluster's level at different indexes.
//! Below level 3 it is 1, and the entry is a bare [`Command`]. Each section can be applied without the others, as a restore does.

use bytes::Bytes;

use crate::apply::Digest;
use crate::codec::{Decoder, Malformed, put_bytes, put_varint};
use crate::command::{Command, CommandEncoder, VERSION, decode_writes};
use crate::operation::Write;
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};

/// The most bytes before the first section, and before the writes of a section.
const HEAD_BYTES_MAX: usize = 21;

/// A log entry of feature level 3 or later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The level at which the leader has executed it.
    pub level: FeatureLevel,
    /// See [`Command::stamp`]. It moves the time of those partitions on that have a section.
    pub stamp: Timestamp,
    /// By ascending partition.
    pub sections: Vec<Section>,
}

/// The part of an entry that belongs to one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    /// The partition.
    pub partition: PartitionId,
    /// What the leader has computed.
    pub digest: Digest,
    /// They stay encoded until [`Section::writes`] is called.
    pub(crate) writes: Bytes,
}

/// What an entry of any level has for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedCommand {
    /// What the partition applies.
    pub command: Command,
    /// What the leader has computed; `None` below level 3.
    pub digest: Option<Digest>,
}

/// Why a committed entry cannot be applied. Replicas would differ if it were skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableEntry {
    /// It is damaged, or a newer version wrote it.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// It has writes that no replica would apply.
    #[error("it has a section of partition {0}, which its group does not own")]
    ForeignSection(PartitionId),
}

impl Envelope {
    /// The level that an encoded entry names, which this version may not know. It is the first for an entry without sections.
    pub fn level_of(entry: &[u8]) -> FeatureLevel {
        entry.first().map_or(FeatureLevel::FIRST, |level| FeatureLevel((*level).into()))
    }

    /// The binary form.
    pub fn encode(&self) -> Bytes {
        debug_assert!(self.sections.is_sorted_by(|a, b| a.partition < b.partition));
        let sizes = self.sections.iter().map(|section| HEAD_BYTES_MAX + section.writes.len());
        let mut out = Vec::with_capacity(HEAD_BYTES_MAX + sizes.sum::<usize>());
        out.push(u8::try_from(self.level.0).expect("there are fewer than 256 levels"));
        put_varint(&mut out, self.stamp.0);
        put_varint(&mut out, self.sections.len() as u64);
        for Section { partition, digest, writes } in &self.sections {
            put_varint(&mut out, partition.0.into());
            out.extend_from_slice(&digest.0.to_le_bytes());
            put_bytes(&mut out, writes);
        }
        out.into()
    }

    /// The inverse of [`Envelope::encode`]. It does not look at the writes, which share the memory of `bytes`.
    ///
    /// # Errors
    /// [`Malformed`] for a level without sections, for one that this version does not know, and for damage.
    pub fn decode(bytes: Bytes) -> Result<Envelope, Malformed> {
        let mut input = Decoder::new(bytes);
        let unknown = input.expected("feature level");
        let level = FeatureLevel(input.byte()?.into());
        if !(FeatureLevel::THIRD..=FeatureLevel::NEWEST).contains(&level) {
            return Err(unknown);
        }
        let stamp = Timestamp(input.varint()?);
        let unordered = input.expected("order of sections");
        let sections = input.items(Section::take)?;
        input.end()?;
        if !sections.is_sorted_by(|a, b| a.partition < b.partition) {
            return Err(unordered);
        }
        Ok(Envelope { level, stamp, sections })
    }

    /// Decodes the section of `partition` and no other; `None` if the entry has none.
    ///
    /// # Errors
    /// Those of [`Section::writes`].
    pub fn command(&self, partition: PartitionId) -> Result<Option<LoggedCommand>, Malformed> {
        let Some(section) = self.sections.iter().find(|it| it.partition == partition) else {
            return Ok(None);
        };
        let command = Command { stamp: self.stamp, writes: section.writes()? };
        Ok(Some(LoggedCommand { command, digest: Some(section.digest) }))
    }
}

impl Section {
    /// A section with these writes.
    pub fn new(partition: PartitionId, digest: Digest, writes: &[Write]) -> Section {
        let mut encoder = CommandEncoder::default();
        writes.iter().for_each(|write| encoder.push(write));
        Section { partition, digest, writes: encoder.into_writes() }
    }

    /// The writes, first to last.
    ///
    /// # Errors
    /// [`Malformed`] for an unknown operation and for damage. Its offset counts from the first write.
    pub fn writes(&self) -> Result<Vec<Write>, Malformed> {
        decode_writes(self.writes.clone())
    }

    fn take(input: &mut Decoder) -> Result<Section, Malformed> {
        let error = input.expected("partition");
        let partition = PartitionId(u16::try_from(input.varint()?).map_err(|_| error)?);
        let mut digest = [0; 8];
        for byte in &mut digest {
            *byte = input.byte()?;
        }
        Ok(Section {
            partition,
            digest: Digest(u64::from_le_bytes(digest)),
            writes: input.bytes()?,
        })
    }
}

impl LoggedCommand {
    /// Decodes an entry of any level from the log of `partition`; `None` if it has nothing for that partition.
    ///
    /// # Errors
    /// [`UnreadableEntry`]. A group owns one partition, so the section of any other is foreign.
    pub fn decode(
        entry: Bytes,
        partition: PartitionId,
    ) -> Result<Option<LoggedCommand>, UnreadableEntry> {
        if entry.first() == Some(&VERSION) {
            return Ok(Some(LoggedCommand { command: Command::decode(entry)?, digest: None }));
        }
        let envelope = Envelope::decode(entry)?;
        if let Some(foreign) = envelope.sections.iter().find(|it| it.partition != partition) {
            return Err(UnreadableEntry::ForeignSection(foreign.partition));
        }
        Ok(envelope.command(partition)?)
    }
}
