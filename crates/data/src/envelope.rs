//! The envelope of a log entry from feature level 3 on: a list of sections, one for each partition,
//! or a step of a hand-over.
//!
//! ```text
//! entry      level (1 byte) | stamp | number of sections | sections, by ascending partition
//!            level (1 byte) | 0     | 0                  | step
//! section    partition | index | link | digest (8 bytes) | length of the writes in bytes | writes
//! ```
//!
//! The first byte alone says how an entry is read and applied, because replicas learn the cluster's
//! level at different indexes. Below level 3 it is 1, and the entry is a bare
//! [`Command`](crate::command::Command). Each section can be applied without the others, as a
//! restore does.

use bytes::Bytes;

use crate::apply::Digest;
use crate::codec::{Decoder, Encoder, Malformed, Wire, decode_to_end, put_bytes, wire};
use crate::command::VERSION;
use crate::handover::HandoverStep;
use crate::operation::Write;
use flin_storage::ids::{FeatureLevel, LogIndex, PARTITIONS_MAX, PartitionId, Timestamp};

/// The most bytes before the first section, and before the writes of a section.
const HEAD_BYTES_MAX: usize = 41;

/// A log entry of feature level 3 or later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The level at which the leader has executed it.
    pub level: FeatureLevel,
    /// The leader's clock. It moves the time of those partitions on that have a section.
    pub stamp: Timestamp,
    /// By ascending partition.
    pub sections: Vec<Section>,
    /// Only an entry without sections has one.
    pub step: Option<HandoverStep>,
}

/// The part of an entry that belongs to one partition.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's [index](crate::keys::PartitionState::applied) after it.
    pub index: LogIndex,
    /// The sections that a transaction has written together have the same link, which those of no
    /// other entry have. Else zero.
    pub link: u64,
    /// What the leader has computed.
    pub digest: Digest,
    /// They stay encoded until [`Section::writes`] is called.
    pub(crate) writes: Bytes,
}

impl Envelope {
    /// The level that an encoded entry names, which this version may not know. It is the first for
    /// an entry without sections.
    pub fn level_of(entry: &[u8]) -> FeatureLevel {
        entry.first().map_or(FeatureLevel::FIRST, |level| FeatureLevel((*level).into()))
    }

    /// Whether an encoded entry is an envelope, and not a bare command or empty.
    pub fn is_envelope(entry: &[u8]) -> bool {
        entry.first().is_some_and(|first| *first != VERSION)
    }

    /// Whether an encoded entry is a step of a hand-over.
    pub fn is_step(entry: &[u8]) -> bool {
        Envelope::is_envelope(entry) && entry[1..].starts_with(&[0, 0])
    }

    /// The entry for a step of a hand-over.
    pub fn of_step(step: HandoverStep) -> Envelope {
        Envelope {
            level: FeatureLevel::THIRD,
            stamp: Timestamp(0),
            sections: Vec::new(),
            step: Some(step),
        }
    }

    /// The binary form.
    pub fn encode(&self) -> Bytes {
        let write_bytes = self.sections.iter().map(|section| section.writes.len()).sum();
        self.encode_with(write_bytes, |section, out| put_bytes(out, &section.writes))
    }

    /// As [`Envelope::encode`], for `write_bytes` of writes that lie elsewhere. `put_writes`
    /// appends those of a section behind their length.
    pub(crate) fn encode_with(
        &self,
        write_bytes: usize,
        put_writes: impl Fn(&Section, &mut Vec<u8>),
    ) -> Bytes {
        debug_assert!(self.sections.is_sorted_by(|a, b| a.partition < b.partition));
        let mut out = Vec::with_capacity(HEAD_BYTES_MAX * (1 + self.sections.len()) + write_bytes);
        out.push(u8::try_from(self.level.0).expect("there are fewer than 256 levels"));
        (self.stamp, self.sections.len() as u64).append_to(&mut out);
        for section in &self.sections {
            (section.partition, section.index, section.link, section.digest).append_to(&mut out);
            put_writes(section, &mut out);
        }
        self.step.iter().for_each(|step| step.append_to(&mut out));
        out.into()
    }

    /// The inverse of [`Envelope::encode`]. It does not look at the writes, which share the memory
    /// of `bytes`.
    ///
    /// # Errors
    /// [`Malformed`] for a level without sections, for one that this version does not know, and for
    /// damage.
    pub fn decode(bytes: Bytes) -> Result<Envelope, Malformed> {
        let mut input = Decoder::new(bytes);
        let known = FeatureLevel::THIRD..=FeatureLevel::NEWEST_OF_DATA;
        let level = input.take_as("feature level", |number: u8| {
            Some(FeatureLevel(number.into())).filter(|level| known.contains(level))
        })?;
        let stamp: Timestamp = input.take()?;
        let unordered = input.expected("order of sections");
        let sections = input.take_as("partition of a section", |sections: Vec<Section>| {
            sections.iter().all(|section| section.partition.0 < PARTITIONS_MAX).then_some(sections)
        })?;
        let has_step = stamp == Timestamp(0) && sections.is_empty();
        let step = has_step.then(|| HandoverStep::take(&mut input)).transpose()?;
        input.end()?;
        if !sections.is_sorted_by(|a, b| a.partition < b.partition) {
            return Err(unordered);
        }
        Ok(Envelope { level, stamp, sections, step })
    }

    /// The section of `partition`, if the entry has one.
    pub fn section(&self, partition: PartitionId) -> Option<&Section> {
        let position = self.sections.binary_search_by_key(&partition, |section| section.partition);
        position.ok().map(|position| &self.sections[position])
    }
}

impl Section {
    /// A section with these writes, and without a link.
    pub fn new(partition: PartitionId, index: LogIndex, digest: Digest, writes: &[Write]) -> Self {
        let mut encoded = Vec::new();
        writes.iter().for_each(|write| write.append_to(&mut encoded));
        Section { partition, index, link: 0, digest, writes: encoded.into() }
    }

    /// The writes, first to last.
    ///
    /// # Errors
    /// [`Malformed`] for an unknown operation and for damage. Its offset counts from the first
    /// write.
    pub fn writes(&self) -> Result<Vec<Write>, Malformed> {
        decode_to_end(self.writes.clone())
    }
}

/// A hash would be longer as a varint, so it has eight bytes.
impl Wire for Digest {
    fn put(&self, out: &mut impl Encoder) {
        self.0.to_le_bytes().put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(Digest(u64::from_le_bytes(input.take()?)))
    }
}
