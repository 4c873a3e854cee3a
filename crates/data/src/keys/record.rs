//! The record of a user key: what it holds, its expiry and its value.

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use strum::{FromRepr, IntoStaticStr, VariantArray};
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Decoder, Malformed, Wire, put_varint, wire};
use crate::database::Database;
use flin_storage::engine::EngineError;
use flin_storage::ids::{PartitionId, Timestamp};

/// The data type of a user key's value. The numbers are persisted.
#[wire]
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, FromRepr, IntoStaticStr, VariantArray,
)]
#[strum(serialize_all = "lowercase")]
#[repr(u8)]
pub enum Kind {
    /// A string of bytes, counters included.
    String = 1,
    /// Fields, each with a value.
    Hash = 2,
    /// Members, each once.
    Set = 3,
    /// Values in their order.
    List = 4,
    /// Messages that are leased and acknowledged.
    Queue = 5,
    /// Entries in the order in which they were added.
    Stream = 6,
    /// Several streams, and the groups that read them.
    Topic = 7,
    /// Members in the order of their scores.
    #[strum(serialize = "zset")]
    SortedSet = 8,
}

impl Kind {
    /// Every data type, by number.
    pub const ALL: [Kind; Self::VARIANTS.len()] =
        *Self::VARIANTS.first_chunk().expect("the lengths are equal");

    /// Its name in the reply to TYPE.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Whether it is a collection of members: a hash or a set.
    pub(crate) fn has_members(self) -> bool {
        matches!(self, Kind::Hash | Kind::Set)
    }

    /// Whether every change of such a value changes its record. The others do so only from a
    /// partition's first transaction on, because version 0.1.0 stores them without a version.
    pub(crate) fn is_always_versioned(self) -> bool {
        !matches!(self, Kind::Queue | Kind::Stream | Kind::Topic)
    }

    /// Whether the value consists of elements, each with an engine key of its own.
    pub fn is_collection(self) -> bool {
        self != Kind::String
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// How a value is divided into rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layout {
    /// As in all formats: a string is in its record, and each element of a collection has a row.
    #[default]
    Plain,
    /// From format 3 on, in blocks of limited size: a hash or set in its record, a list in a tree,
    /// a string in chunks.
    Blocks,
    /// A string whose record has a [pointer](super::ValuePointer) in place of its value. No node
    /// has such a record.
    Pointer,
}

/// The flags in the first byte of a record, from format 3 on.
const HAS_VERSION: u8 = 0x80;
const HAS_BLOCKS: u8 = 0x40;
const HAS_NAMESPACE: u8 = 0x20;
/// Stands for the data type in a record with [`Layout::Pointer`].
const POINTER_KIND: u8 = 9;

/// The record of a user key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The data type of the value.
    pub kind: Kind,
    /// When the key expires: from this millisecond on it is absent.
    pub expires: Option<Timestamp>,
    /// How the value is stored.
    pub layout: Layout,
    /// Identifies the last write of the key, if that was of feature level 3 or later.
    pub version: Option<u64>,
    /// What the engine keys of its elements have in place of the user key, from format 3 on. It
    /// never leaves the partition: transactions and backups see all elements under their user keys.
    pub namespace: Option<Bytes>,
    /// The value of a plain string; of anything else its [`Extent`](super::Extent).
    pub value: Bytes,
}

/// A record without version, namespace and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// The data type of the value.
    pub kind: Kind,
    /// When it expires.
    pub expires: Option<Timestamp>,
    /// How the value is stored.
    pub layout: Layout,
}

impl RecordHeader {
    /// Whether the value begins with an [`Extent`](super::Extent), and may have rows beside the
    /// record.
    pub fn has_elements(self) -> bool {
        self.kind.is_collection() || self.layout == Layout::Blocks
    }

    /// The number of its bytes.
    pub(crate) fn size_bytes(self) -> usize {
        if self.expires.is_some() { 9 } else { 1 }
    }

    /// Whether a stored record has a version.
    pub(crate) fn has_version(record: &[u8]) -> bool {
        record.first().is_some_and(|tag| tag & HAS_VERSION != 0)
    }

    /// Appends its bytes, with these further `flags`.
    pub(crate) fn write(self, flags: u8, out: &mut impl BufMut) {
        let tag = flags
            | match self.layout {
                Layout::Plain => 2 * self.kind as u8,
                Layout::Blocks => (2 * self.kind as u8) | HAS_BLOCKS,
                Layout::Pointer => 2 * POINTER_KIND,
            };
        match self.expires {
            None => out.put_u8(tag - 1),
            Some(moment) => {
                out.put_u8(tag);
                out.put_u64(moment.0);
            }
        }
    }

    /// Its bytes, with room to append a value of `value_bytes`.
    pub fn begin_record(self, value_bytes: usize) -> Vec<u8> {
        let mut record = Vec::with_capacity(self.size_bytes() + value_bytes);
        self.write(0, &mut record);
        record
    }

    /// The header of a record, and the offset of its value; `None` for bytes that no build has
    /// written.
    pub fn parse(bytes: &[u8]) -> Option<(RecordHeader, usize)> {
        let (tag, rest) = bytes.split_first()?;
        let number = (tag & !(HAS_VERSION | HAS_BLOCKS | HAS_NAMESPACE)).div_ceil(2);
        let (kind, layout) = match (number, tag & HAS_BLOCKS) {
            (POINTER_KIND, 0) => (Kind::String, Layout::Pointer),
            (_, 0) => (Kind::from_repr(number)?, Layout::Plain),
            _ => (Kind::from_repr(number)?, Layout::Blocks),
        };
        let expires = match tag.is_multiple_of(2) {
            false => None,
            true => Some(Timestamp(u64::from_be_bytes(*rest.first_chunk::<8>()?))),
        };
        let header = RecordHeader { kind, expires, layout };
        let mut start =
            header.size_bytes() + if tag & HAS_VERSION == 0 { 0 } else { size_of::<u64>() };
        if tag & HAS_NAMESPACE != 0 {
            start +=
                size_of::<u32>() + u32::from_be_bytes(*bytes.get(start..)?.first_chunk()?) as usize;
        }
        (start <= bytes.len()).then_some((header, start))
    }
}

impl Record {
    /// A string.
    pub fn string(expires: Option<Timestamp>, value: impl Into<Bytes>) -> Record {
        let kind = Kind::String;
        let layout = Layout::Plain;
        Record { kind, expires, layout, version: None, namespace: None, value: value.into() }
    }

    /// Whether the record has expired at `now`.
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|moment| moment <= now)
    }

    /// Whether a full cache may remove this record of `key`. Without an expiry that takes a policy
    /// for `all_keys`, and even that spares queues, streams, topics and what nodes store for
    /// themselves.
    pub fn is_evictable(&self, key: &[u8], all_keys: bool) -> bool {
        let has_messages = matches!(self.kind, Kind::Queue | Kind::Stream | Kind::Topic);
        self.expires.is_some()
            || (all_keys && !has_messages && Database::of(key) != Database::SYSTEM)
    }

    /// The record without its value.
    pub fn header(&self) -> RecordHeader {
        RecordHeader { kind: self.kind, expires: self.expires, layout: self.layout }
    }

    /// Its header as a record.
    pub fn without_value(&self) -> Record {
        Record { version: None, namespace: None, value: Bytes::new(), ..*self }
    }

    /// The same as it is seen outside of its partition.
    pub(crate) fn without_namespace(self) -> Record {
        Record { namespace: None, ..self }
    }

    /// The length that its [entry in the indexes](super::indexes) has.
    pub(crate) fn indexed_length(&self) -> Option<u32> {
        (self.version.is_some() && !self.header().has_elements()).then_some(self.value.len() as u32)
    }

    /// A hash of the record, by which WATCH notices changes; never 0.
    pub(crate) fn mark(&self) -> u64 {
        xxh3_64(&self.clone().without_namespace().encode()).max(1)
    }

    /// The persisted form, see [`Record::write`].
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.size_bytes());
        self.write(&mut bytes);
        bytes.into()
    }

    /// The number of bytes that [`Record::write`] appends.
    pub fn size_bytes(&self) -> usize {
        self.header().size_bytes()
            + self.version.map_or(0, |_| size_of::<u64>())
            + self.namespace.as_ref().map_or(0, |namespace| size_of::<u32>() + namespace.len())
            + self.value.len()
    }

    /// Appends the persisted form to `out`: twice the number of the data type, less one if the key
    /// has no expiry, else followed by the expiry (8 bytes, big endian); then the version
    /// (likewise), the namespace behind its length (4 bytes), and the value. The first byte also
    /// has the flags.
    pub fn write(&self, out: &mut impl BufMut) {
        let flags = self.version.map_or(0, |_| HAS_VERSION)
            | self.namespace.as_ref().map_or(0, |_| HAS_NAMESPACE);
        self.header().write(flags, out);
        self.version.iter().for_each(|version| out.put_u64(*version));
        if let Some(namespace) = &self.namespace {
            out.put_u32(namespace.len() as u32);
            out.put_slice(namespace);
        }
        out.put_slice(&self.value);
    }

    /// The inverse of [`Record::write`], sharing the memory of `bytes`; `None` for bytes that it
    /// never wrote.
    pub fn parse(bytes: &Bytes) -> Option<Record> {
        let (header @ RecordHeader { kind, expires, layout }, start) = RecordHeader::parse(bytes)?;
        let mut rest = &bytes[header.size_bytes()..start];
        let version = RecordHeader::has_version(bytes).then(|| rest.get_u64());
        let namespace = rest.get(size_of::<u32>()..).map(|namespace| bytes.slice_ref(namespace));
        Some(Record { kind, expires, layout, version, namespace, value: bytes.slice(start..) })
    }

    /// As [`Record::parse`], for a row that `partition` holds.
    pub(crate) fn read(row: &Bytes, partition: PartitionId) -> Result<Record, EngineError> {
        Record::parse(row).ok_or_else(|| unreadable_record(partition))
    }

    /// The size of its elements, which are none for a plain string.
    pub fn extent(&self) -> Extent {
        let decoded = self.header().has_elements().then(|| Extent::decode(self.value.clone()));
        decoded.and_then(Result::ok).map(|(extent, _)| extent).unwrap_or_default()
    }

    /// The bytes of its value and elements. With those of the key, that is what a partition counts.
    pub fn data_bytes(&self) -> u64 {
        self.value.len() as u64 + self.extent().bytes
    }

    /// What its data type keeps behind the extent.
    pub(crate) fn metadata(&self) -> Option<Bytes> {
        Extent::decode(self.value.clone()).ok().map(|(_, metadata)| metadata)
    }

    pub(crate) fn field_expiries(&self) -> Option<FieldExpiries> {
        let has_rows = self.kind == Kind::Hash && self.layout == Layout::Plain;
        if has_rows { FieldExpiries::parse(&self.metadata()?) } else { None }
    }

    /// The expiry that clients have given to the key.
    pub(crate) fn key_expiry(&self) -> Option<Timestamp> {
        self.field_expiries().map_or(self.expires, |expiries| expiries.of_key)
    }
}

/// The error of a record that no build has written, or only a newer one.
pub(crate) fn unreadable_record(partition: PartitionId) -> EngineError {
    EngineError::new(format!("read a record of partition {partition}"), "its form is unknown")
}

/// The size of a collection, kept in its record.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// The number of its elements.
    pub count: u64,
    /// The bytes of their keys within the collection and of their values.
    pub bytes: u64,
    /// The position of a list's first element; the others follow it without a gap. Data types with
    /// metadata of their own keep their version here: the index of the log entry that changed them
    /// last. From format 3 on, a hash or set counts the elements that were removed from its
    /// namespace.
    pub first: u64,
}

impl Extent {
    /// The persisted form: three varints, then the metadata of the data type.
    pub fn encode(self, metadata: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(16 + metadata.len());
        self.append_to(&mut out);
        out.extend_from_slice(metadata);
        Bytes::from(out)
    }

    /// The inverse of [`Extent::encode`].
    ///
    /// # Errors
    /// [`Malformed`] for anything that it does not produce.
    pub fn decode(bytes: Bytes) -> Result<(Extent, Bytes), Malformed> {
        let mut input = Decoder::new(bytes);
        Ok((input.take()?, input.rest()))
    }
}

/// What the record of a hash says about its fields that expire (ADR-0046).
///
/// It follows the version in the metadata of a hash, if any field has an expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FieldExpiries {
    /// How many fields have an expiry. Each of them takes two more elements.
    pub count: u64,
    pub earliest: Timestamp,
    pub latest: Timestamp,
    /// The expiry that clients have given to the key. That of the record is earlier if all fields
    /// expire before it.
    pub of_key: Option<Timestamp>,
}

impl FieldExpiries {
    /// Those in the metadata of a hash.
    pub fn parse(metadata: &Bytes) -> Option<Self> {
        let mut input = Decoder::new(metadata.clone());
        let mut next = || input.varint().ok();
        let _version = next()?;
        let count = next()?;
        let mut time = || next().map(Timestamp);
        Some(FieldExpiries { count, earliest: time()?, latest: time()?, of_key: time() })
    }

    /// Appends the persisted form to a version.
    pub fn put(self, out: &mut Vec<u8>) {
        put_varint(out, self.count);
        let times = [self.earliest, self.latest].into_iter().chain(self.of_key);
        times.for_each(|time| put_varint(out, time.0));
    }

    /// The number of all stored fields.
    pub fn fields(self, extent: Extent) -> u64 {
        extent.count.saturating_sub(self.count.saturating_mul(2))
    }

    /// When the record expires: with the key, or with the last field.
    pub fn of_record(self, extent: Extent) -> Option<Timestamp> {
        let last = (self.fields(extent) <= self.count).then_some(self.latest);
        last.into_iter().chain(self.of_key).min()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn records_round_trip(
            kind in prop::sample::select(Kind::ALL.to_vec()), expires: Option<u64>, value: Vec<u8>,
            layout in prop::sample::select(vec![Layout::Plain, Layout::Blocks]), version: Option<u64>,
            namespace in prop::option::of(any::<Vec<u8>>().prop_map(Bytes::from)),
        ) {
            let record = Record { kind, expires: expires.map(Timestamp), layout, version, namespace, value: value.into() };
            let mut out = Vec::new();
            record.write(&mut out);
            prop_assert_eq!(out.len(), record.size_bytes());
            prop_assert_eq!(Record::parse(&out.into()), Some(record));
        }

        #[test]
        fn any_bytes_parse_or_are_refused(bytes in prop::collection::vec(any::<u8>(), 0..20)) {
            let bytes = Bytes::from(bytes);
            if let Some(record) = Record::parse(&bytes) {
                let mut out = Vec::new();
                record.write(&mut out);
                prop_assert_eq!(out, bytes);
            }
        }
    }
}
