//! What the record of a hash says about its fields that expire (ADR-0046).

use bytes::Bytes;

use crate::codec::{Decoder, put_varint};
use crate::keys::{Extent, Kind, Layout, Record};
use flin_storage::ids::Timestamp;

/// It follows the version in the metadata of a hash, if any field has an expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FieldExpiries {
    /// How many fields have an expiry. Each of them takes two more elements.
    pub count: u64,
    pub earliest: Timestamp,
    pub latest: Timestamp,
    /// The expiry that clients have given to the key. That of the record is earlier if all fields expire before it.
    pub of_key: Option<Timestamp>,
}

impl FieldExpiries {
    /// Those in the metadata of a hash.
    pub fn parse(metadata: &Bytes) -> Option<Self> {
        let mut input = Decoder::new(metadata.clone());
        let mut next = || input.varint().ok();
        let (_version, count) = (next()?, next()?);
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

impl Record {
    pub(crate) fn field_expiries(&self) -> Option<FieldExpiries> {
        let value = (self.kind == Kind::Hash && self.layout == Layout::Plain)
            .then(|| self.value.clone())?;
        FieldExpiries::parse(&Extent::decode(value).ok()?.1)
    }

    /// When the first field of a hash expires.
    pub fn first_field_expiry(&self) -> Option<Timestamp> {
        self.field_expiries().map(|expiries| expiries.earliest)
    }

    /// The expiry that clients have given to the key.
    pub(crate) fn key_expiry(&self) -> Option<Timestamp> {
        self.field_expiries().map_or(self.expires, |expiries| expiries.of_key)
    }
}
