//! The effects of a transaction, expressed as rows. They do not depend on time or randomness, so
//! applying them cannot fail.

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::keys::{Extent, Record};

/// The change that a transaction makes to one key.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The key to change.
    pub key: Bytes,
    /// The key's new record, or `None` to remove the key.
    pub record: Option<Record>,
    /// Whether all existing elements are removed first.
    pub(crate) clears: bool,
    /// The elements to write (`Some`) or remove (`None`).
    pub(crate) elements: Vec<(Bytes, Option<Bytes>)>,
}

impl KeyChange {
    /// Returns the number of elements that must be [staged](super::staging) for this change.
    /// Staging is required if the change replaces all elements and contains none itself, although
    /// its record has a nonzero element count.
    pub(crate) fn staged_elements(&self) -> Option<u64> {
        let record = self.record.as_ref().filter(|_| self.clears && self.elements.is_empty())?;
        Some(record.extent().count).filter(|count| *count > 0)
    }

    /// Estimates the memory that the change's rows use in a write buffer.
    pub(crate) fn size_bytes(&self) -> usize {
        let element = |(element, value): &(Bytes, Option<Bytes>)| {
            8 + element.len() + value.as_ref().map_or(0, Bytes::len)
        };
        16 + self.key.len()
            + self.record.as_ref().map_or(0, Record::size_bytes)
            + self.elements.iter().map(element).sum::<usize>()
    }
}

/// Within a change, a record is encoded as a byte string that contains its persisted form.
impl Wire for Record {
    fn put(&self, out: &mut impl Encoder) {
        out.byte_string(self.size_bytes(), |bytes| self.write(bytes));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.take_as("record", |bytes: Bytes| {
            let record = Record::parse(&bytes)?;
            if record.header().has_elements() {
                Extent::decode(record.value.clone()).ok()?;
            }
            Some(record)
        })
    }
}
