//! The record of a user key, which stores its data type, expiry time and value.

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use strum::{FromRepr, IntoStaticStr, VariantArray};
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Decoder, Malformed, Wire, put_varint, wire};
use crate::database::Database;
use flin_storage::engine::EngineError;
use flin_storage::ids::{PartitionId, Timestamp};

/// The data type of a user key's value. The discriminants are persisted.
#[wire]
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, FromRepr, IntoStaticStr, VariantArray,
)]
#[strum(serialize_all = "lowercase")]
#[repr(u8)]
pub enum Kind {
    /// A byte string, which may be a counter.
    String = 1,
    /// A map from fields to values.
    Hash = 2,
    /// A set of unique members.
    Set = 3,
    /// An ordered sequence of values.
    List = 4,
    /// A queue of messages that are leased and acknowledged.
    Queue = 5,
    /// A sequence of entries in insertion order.
    Stream = 6,
    /// Several streams and the consumer groups that read them.
    Topic = 7,
    /// A set of members ordered by score.
    #[strum(serialize = "zset")]
    SortedSet = 8,
    /// A JSON document. The number 9 marks a [pointer](Layout::Pointer) in a record.
    #[strum(serialize = "ReJSON-RL")]
    Json = 10,
}

impl Kind {
    /// All data types, in order of their discriminants.
    pub const ALL: [Kind; Self::VARIANTS.len()] =
        *Self::VARIANTS.first_chunk().expect("the lengths are equal");

    /// Returns the type's name as it appears in the reply to `TYPE`.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Returns whether this is a collection of members, meaning a hash or a set.
    pub(crate) fn has_members(self) -> bool {
        matches!(self, Kind::Hash | Kind::Set)
    }

    /// Returns whether every change to a value of this type also changes its record. For the other
    /// types, this only holds after the partition's first transaction, because version 0.1.0 stores
    /// them without a version.
    pub(crate) fn is_always_versioned(self) -> bool {
        !matches!(self, Kind::Queue | Kind::Stream | Kind::Topic)
    }

    /// Returns whether the value consists of elements that each have their own engine key.
    pub fn is_collection(self) -> bool {
        !matches!(self, Kind::String | Kind::Json)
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
    /// The layout available in all formats. A string is stored in its record, and each element of a
    /// collection has its own row.
    #[default]
    Plain,
    /// Blocks of limited size, available from format 3. A hash or set is stored in its record, a
    /// list in a tree, and a string in chunks.
    Blocks,
    /// A string whose record contains a [pointer](super::ValuePointer) instead of its value. Nodes
    /// never store such records.
    Pointer,
}

/// The flags in the first byte of a record, used from format 3.
const HAS_VERSION: u8 = 0x80;
const HAS_BLOCKS: u8 = 0x40;
const HAS_NAMESPACE: u8 = 0x20;
/// The number that replaces the data type in a record with [`Layout::Pointer`].
const POINTER_KIND: u8 = 9;

/// The record of a user key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The data type of the value.
    pub kind: Kind,
    /// The key's expiry time. The key is absent from this millisecond onwards.
    pub expires: Option<Timestamp>,
    /// How the value is stored.
    pub layout: Layout,
    /// The version that identifies the last write to the key, if that write was at feature level 3
    /// or later.
    pub version: Option<u64>,
    /// The name that replaces the user key in the engine keys of the elements, from format 3. It
    /// never leaves the partition: transactions and backups see all elements under their user keys.
    pub namespace: Option<Bytes>,
    /// The value of a plain string, the text of a JSON document, or the [`Extent`](super::Extent)
    /// of any other value.
    pub value: Bytes,
}

/// A record without its version, namespace and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// The data type of the value.
    pub kind: Kind,
    /// The key's expiry time.
    pub expires: Option<Timestamp>,
    /// How the value is stored.
    pub layout: Layout,
}

impl RecordHeader {
    /// Returns whether the value starts with an [`Extent`](super::Extent) and may have rows in
    /// addition to the record.
    pub fn has_elements(self) -> bool {
        self.kind.is_collection() || self.layout == Layout::Blocks
    }

    /// Returns the encoded size of the header.
    pub(crate) fn size_bytes(self) -> usize {
        if self.expires.is_some() { 9 } else { 1 }
    }

    /// Returns whether a stored record has a version.
    pub(crate) fn has_version(record: &[u8]) -> bool {
        record.first().is_some_and(|tag| tag & HAS_VERSION != 0)
    }

    /// Appends the encoded header to `out`, with the additional `flags` set.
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

    /// Returns the encoded header and `version`, with spare capacity for a value of size
    /// `value_bytes`.
    pub fn begin_record(self, version: Option<u64>, value_bytes: usize) -> Vec<u8> {
        let version_bytes = version.map_or(0, |_| size_of::<u64>());
        let mut record = Vec::with_capacity(self.size_bytes() + version_bytes + value_bytes);
        self.write(version.map_or(0, |_| HAS_VERSION), &mut record);
        if let Some(version) = version {
            record.put_u64(version);
        }
        record
    }

    /// Returns the version of the stored `record` from which this header was parsed.
    pub fn version_in(self, record: &[u8]) -> Option<u64> {
        RecordHeader::has_version(record).then(|| (&record[self.size_bytes()..]).get_u64())
    }

    /// Parses a record's header and returns it with the offset of the value. Returns `None` for
    /// bytes that no build would write.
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
    /// Creates the record of a plain string.
    pub fn string(expires: Option<Timestamp>, value: impl Into<Bytes>) -> Record {
        let kind = Kind::String;
        let layout = Layout::Plain;
        Record { kind, expires, layout, version: None, namespace: None, value: value.into() }
    }

    /// Returns whether the record has expired at `now`.
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|moment| moment <= now)
    }

    /// Returns whether this record of `key` may be evicted when the cluster is used as a cache and
    /// is full. A key without an expiry can only be evicted under an `all_keys` policy, and even
    /// that policy spares queues, streams and topics. Receipts are never evicted, and other
    /// internal data only if it has an expiry.
    pub fn is_evictable(&self, key: &[u8], all_keys: bool) -> bool {
        let has_messages = matches!(self.kind, Kind::Queue | Kind::Stream | Kind::Topic);
        let is_internal = Database::is_receipt_key(key)
            || (self.expires.is_none() && Database::of(key) == Database::SYSTEM);
        !is_internal && (self.expires.is_some() || (all_keys && !has_messages))
    }

    /// Returns the record's header.
    pub fn header(&self) -> RecordHeader {
        RecordHeader { kind: self.kind, expires: self.expires, layout: self.layout }
    }

    /// Returns a record that contains only this record's header.
    pub fn without_value(&self) -> Record {
        Record { version: None, namespace: None, value: Bytes::new(), ..*self }
    }

    /// Returns the record as it is seen outside its partition.
    pub(crate) fn without_namespace(self) -> Record {
        Record { namespace: None, ..self }
    }

    /// Returns the length that the record's [index entry](super::indexes) stores.
    pub(crate) fn indexed_length(&self) -> Option<u32> {
        (self.version.is_some() && !self.header().has_elements()).then_some(self.value.len() as u32)
    }

    /// Returns a hash of the record, which `WATCH` uses to detect changes. It is never 0.
    pub(crate) fn mark(&self) -> u64 {
        xxh3_64(&self.clone().without_namespace().encode()).max(1)
    }

    /// Encodes the record for storage. See [`Record::write`].
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.size_bytes());
        self.write(&mut bytes);
        bytes.into()
    }

    /// Returns the number of bytes that [`Record::write`] appends.
    pub fn size_bytes(&self) -> usize {
        self.header().size_bytes()
            + self.version.map_or(0, |_| size_of::<u64>())
            + self.namespace.as_ref().map_or(0, |namespace| size_of::<u32>() + namespace.len())
            + self.value.len()
    }

    /// Appends the encoded record to `out`. It consists of:
    ///
    /// - a tag byte, which is twice the data type's number, minus one if the key has no expiry,
    ///   combined with the flags;
    /// - the expiry time, if any (8 bytes, big endian);
    /// - the version, if any (8 bytes, big endian);
    /// - the namespace, if any, preceded by its length (4 bytes);
    /// - the value.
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

    /// Parses the output of [`Record::write`], sharing memory with `bytes`. Returns `None` for
    /// bytes that the encoder would never write.
    pub fn parse(bytes: &Bytes) -> Option<Record> {
        let (header @ RecordHeader { kind, expires, layout }, start) = RecordHeader::parse(bytes)?;
        let mut rest = &bytes[header.size_bytes()..start];
        let version = RecordHeader::has_version(bytes).then(|| rest.get_u64());
        let namespace = rest.get(size_of::<u32>()..).map(|namespace| bytes.slice_ref(namespace));
        Some(Record { kind, expires, layout, version, namespace, value: bytes.slice(start..) })
    }

    /// Works like [`Record::parse`] for a row stored in `partition`, but returns an error if the
    /// row is unreadable.
    pub(crate) fn read(row: &Bytes, partition: PartitionId) -> Result<Record, EngineError> {
        Record::parse(row).ok_or_else(|| unreadable_record(partition))
    }

    /// Returns the number and size of the record's elements. A plain string has no elements.
    pub fn extent(&self) -> Extent {
        let decoded = self.header().has_elements().then(|| Extent::decode(self.value.clone()));
        decoded.and_then(Result::ok).map(|(extent, _)| extent).unwrap_or_default()
    }

    /// Returns whether the record is all there is to its key, so that it can be copied to another
    /// partition on its own. Messages never qualify, because they have ids and timers.
    pub fn is_self_contained(&self) -> bool {
        !matches!(self.kind, Kind::Queue | Kind::Stream | Kind::Topic)
            && self.layout != Layout::Pointer
            && self.extent().count == 0
    }

    /// Returns the size of the value and its elements. A partition's size counts these bytes plus
    /// the length of the key.
    pub fn data_bytes(&self) -> u64 {
        self.value.len() as u64 + self.extent().bytes
    }

    /// Returns the type-specific data that follows the extent.
    pub(crate) fn metadata(&self) -> Option<Bytes> {
        Extent::decode(self.value.clone()).ok().map(|(_, metadata)| metadata)
    }

    pub(crate) fn field_expiries(&self) -> Option<FieldExpiries> {
        let has_rows = self.kind == Kind::Hash && self.layout == Layout::Plain;
        if has_rows { FieldExpiries::parse(&self.metadata()?) } else { None }
    }

    /// Returns the expiry time that clients have set on the key.
    pub(crate) fn key_expiry(&self) -> Option<Timestamp> {
        self.field_expiries().map_or(self.expires, |expiries| expiries.of_key)
    }
}

/// Returns the error for a record that is corrupted or was written by a newer build.
pub(crate) fn unreadable_record(partition: PartitionId) -> EngineError {
    EngineError::new(format!("read a record of partition {partition}"), "unknown record format")
}

/// The size of a collection, which is stored in its record.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// The number of elements.
    pub count: u64,
    /// The total size of the elements' keys within the collection and of their values.
    pub bytes: u64,
    /// A number whose meaning depends on the data type. Each meaning has its own methods.
    pub(crate) auxiliary: u64,
}

impl Extent {
    /// Returns the position of a legacy list's first element. The others follow it without gaps.
    pub(crate) fn first_position(self) -> u64 {
        self.auxiliary
    }

    pub(crate) fn set_first_position(&mut self, position: u64) {
        self.auxiliary = position;
    }

    /// Returns the number of elements that were removed from the namespace of a hash or set. They
    /// are counted from format 3.
    pub(crate) fn tombstones(self) -> u64 {
        self.auxiliary
    }

    pub(crate) fn set_tombstones(&mut self, count: u64) {
        self.auxiliary = count;
    }

    /// Sets the version of a data type that has its own metadata. The version is the index of the
    /// log entry that last changed the value.
    pub(crate) fn set_version(&mut self, version: u64) {
        self.auxiliary = version;
    }

    /// Encodes the extent for storage, as three varints followed by the data type's metadata.
    pub fn encode(self, metadata: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(16 + metadata.len());
        self.append_to(&mut out);
        out.extend_from_slice(metadata);
        Bytes::from(out)
    }

    /// Decodes the output of [`Extent::encode`].
    ///
    /// # Errors
    /// Returns [`Malformed`] for any input that the encoder does not produce.
    pub fn decode(bytes: Bytes) -> Result<(Extent, Bytes), Malformed> {
        let mut input = Decoder::new(bytes);
        Ok((input.take()?, input.rest()))
    }
}

/// The summary of a hash's expiring fields that is kept in its record (docs/internals/storage.md).
///
/// It follows the version in the hash's metadata if any field has an expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FieldExpiries {
    /// The number of fields that have an expiry. Each such field uses two additional elements.
    pub count: u64,
    pub earliest: Timestamp,
    pub latest: Timestamp,
    /// The expiry time that clients have set on the key. The record's own expiry time is earlier if
    /// all fields expire before the key does.
    pub of_key: Option<Timestamp>,
}

impl FieldExpiries {
    /// Parses the field expiries from a hash's metadata.
    pub fn parse(metadata: &Bytes) -> Option<Self> {
        let mut input = Decoder::new(metadata.clone());
        let mut next = || input.varint().ok();
        let _version = next()?;
        let count = next()?;
        let mut time = || next().map(Timestamp);
        Some(FieldExpiries { count, earliest: time()?, latest: time()?, of_key: time() })
    }

    /// Appends the encoded field expiries to `out`, which must already contain the version.
    pub fn put(self, out: &mut Vec<u8>) {
        put_varint(out, self.count);
        let times = [self.earliest, self.latest].into_iter().chain(self.of_key);
        times.for_each(|time| put_varint(out, time.0));
    }

    /// Returns the total number of stored fields.
    pub fn fields(self, extent: Extent) -> u64 {
        extent.count.saturating_sub(self.count.saturating_mul(2))
    }

    /// Returns when the record expires, which is when the key or its last field expires, whichever
    /// comes first.
    pub fn record_expiry(self, extent: Extent) -> Option<Timestamp> {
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
            layout in prop::sample::select(vec![Layout::Plain, Layout::Blocks]),
            version: Option<u64>,
            namespace in prop::option::of(any::<Vec<u8>>().prop_map(Bytes::from)),
        ) {
            let record = Record {
                kind,
                expires: expires.map(Timestamp),
                layout,
                version,
                namespace,
                value: value.into(),
            };
            let mut out = Vec::new();
            record.write(&mut out);
            prop_assert_eq!(out.len(), record.size_bytes());
            prop_assert_eq!(Record::parse(&out.into()), Some(record));
        }

        #[test]
        fn any_bytes_parse_or_are_rejected(bytes in prop::collection::vec(any::<u8>(), 0..20)) {
            let bytes = Bytes::from(bytes);
            if let Some(record) = Record::parse(&bytes) {
                let mut out = Vec::new();
                record.write(&mut out);
                prop_assert_eq!(out, bytes);
            }
        }
    }
}
