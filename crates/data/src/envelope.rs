//! The envelope of a log entry at feature level 3 and later. It contains either a list of sections,
//! one per partition, or a handover step.
//!
//! ```text
//! entry      level (1 byte) | stamp | number of sections | sections, by ascending partition
//!            level (1 byte) | 0     | 0                  | step
//! section    partition | index | link | digest (8 bytes) | length of the writes in bytes | writes
//! ```
//!
//! The first byte alone determines how an entry is decoded and applied, because replicas learn the
//! cluster's feature level at different log indexes. Below level 3, that byte is 1 and the entry is
//! a bare [`Command`](crate::command::Command). Each section can be applied independently of the
//! other sections, which a restore relies on.

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, decode_to_end, put_bytes, wire};
use crate::command::VERSION;
use crate::digest::Digest;
use crate::handover::HandoverStep;
use crate::operation::Write;
use flin_storage::ids::{FeatureLevel, LogIndex, PARTITIONS_MAX, PartitionId, Timestamp};

/// The maximum size of an entry's header, and of each section's header.
const HEADER_BYTES_MAX: usize = 41;

/// A log entry at feature level 3 or later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The feature level at which the leader executed the entry.
    pub level: FeatureLevel,
    /// The leader's time. It advances the time of every partition that has a section in this entry.
    pub stamp: Timestamp,
    /// The sections, in ascending partition order.
    pub sections: Vec<Section>,
    /// The handover step. Only an entry without sections can have one.
    pub step: Option<HandoverStep>,
}

/// The part of an entry that belongs to one partition.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    /// The partition that the section belongs to.
    pub partition: PartitionId,
    /// The partition's [index](crate::keys::PartitionState::applied) after this section is applied.
    pub index: LogIndex,
    /// An id shared by the sections that a transaction wrote together, and not used in any other
    /// entry. Zero if the section is not linked.
    pub link: u64,
    /// The digest of the results that the leader computed.
    pub digest: Digest,
    /// The writes, which stay encoded until [`Section::writes`] is called.
    pub(crate) writes: Bytes,
}

impl Envelope {
    /// Returns the feature level of an encoded entry, even if this version does not know that
    /// level. A bare command or an empty entry has the first level.
    pub fn level_of(entry: &[u8]) -> FeatureLevel {
        entry.first().map_or(FeatureLevel::FIRST, |level| FeatureLevel((*level).into()))
    }

    /// Returns whether an encoded entry is an envelope, as opposed to a bare command or an empty
    /// entry.
    pub fn is_envelope(entry: &[u8]) -> bool {
        entry.first().is_some_and(|first| *first != VERSION)
    }

    /// Returns whether an encoded entry is a handover step.
    pub fn is_step(entry: &[u8]) -> bool {
        Envelope::is_envelope(entry) && entry[1..].starts_with(&[0, 0])
    }

    /// Creates the entry for a handover step.
    pub fn from_step(step: HandoverStep) -> Envelope {
        Envelope {
            level: FeatureLevel::THIRD,
            stamp: Timestamp(0),
            sections: Vec::new(),
            step: Some(step),
        }
    }

    /// Encodes the envelope.
    pub fn encode(&self) -> Bytes {
        let write_bytes = self.sections.iter().map(|section| section.writes.len()).sum();
        self.encode_with(write_bytes, |section, out| put_bytes(out, &section.writes))
    }

    /// Works like [`Envelope::encode`] for writes that are stored elsewhere and total
    /// `write_bytes`. `put_writes` appends a section's writes, prefixed with their length.
    pub(crate) fn encode_with(
        &self,
        write_bytes: usize,
        put_writes: impl Fn(&Section, &mut Vec<u8>),
    ) -> Bytes {
        debug_assert!(self.sections.is_sorted_by(|a, b| a.partition < b.partition));

        let mut out =
            Vec::with_capacity(HEADER_BYTES_MAX * (1 + self.sections.len()) + write_bytes);
        out.push(u8::try_from(self.level.0).expect("there are fewer than 256 levels"));
        (self.stamp, self.sections.len() as u64).append_to(&mut out);

        for section in &self.sections {
            (section.partition, section.index, section.link, section.digest).append_to(&mut out);
            put_writes(section, &mut out);
        }
        self.step.iter().for_each(|step| step.append_to(&mut out));
        out.into()
    }

    /// Decodes the output of [`Envelope::encode`]. The writes are not decoded, and share memory
    /// with `bytes`.
    ///
    /// # Errors
    /// Returns [`Malformed`] if the entry's feature level predates sections or is unknown to this
    /// version, or if the data is corrupted.
    pub fn decode(bytes: Bytes) -> Result<Envelope, Malformed> {
        let mut input = Decoder::new(bytes);
        let known = FeatureLevel::THIRD..=FeatureLevel::NEWEST_DATA_LEVEL;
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

    /// Returns the section for `partition`, if the entry has one.
    pub fn section(&self, partition: PartitionId) -> Option<&Section> {
        let position = self.sections.binary_search_by_key(&partition, |section| section.partition);
        position.ok().map(|position| &self.sections[position])
    }
}

impl Section {
    /// Creates an unlinked section with the given writes.
    pub fn new(partition: PartitionId, index: LogIndex, digest: Digest, writes: &[Write]) -> Self {
        let mut encoded = Vec::new();
        writes.iter().for_each(|write| write.append_to(&mut encoded));
        Section { partition, index, link: 0, digest, writes: encoded.into() }
    }

    /// Decodes the writes, in order.
    ///
    /// # Errors
    /// Returns [`Malformed`] for an unknown operation or corrupted data. The offset in the error is
    /// relative to the first write.
    pub fn writes(&self) -> Result<Vec<Write>, Malformed> {
        decode_to_end(self.writes.clone())
    }
}

/// A digest is encoded as eight fixed bytes, because a hash would be longer as a varint.
impl Wire for Digest {
    fn put(&self, out: &mut impl Encoder) {
        self.0.to_le_bytes().put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(Digest(u64::from_le_bytes(input.take()?)))
    }
}
