//! The effects of a transaction, as rows. They depend neither on time nor on chance, so making them
//! cannot fail.

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::keys::{Extent, Record};

/// What a transaction does to one key.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The key.
    pub key: Bytes,
    /// Its new record; `None` removes it.
    pub record: Option<Record>,
    /// Whether all elements are removed first.
    pub(crate) clears: bool,
    /// Elements that are put (`Some`) or removed (`None`).
    pub(crate) elements: Vec<(Bytes, Option<Bytes>)>,
}

impl KeyChange {
    /// How many elements have to be [staged](super::staging) for it. That is so if it replaces all
    /// elements and brings none, although its record counts some.
    pub(crate) fn staged_elements(&self) -> Option<u64> {
        let record = self.record.as_ref().filter(|_| self.clears && self.elements.is_empty())?;
        Some(record.extent().count).filter(|count| *count > 0)
    }

    /// About how much memory its rows take in a write buffer.
    pub(crate) fn size_bytes(&self) -> usize {
        let element = |(element, value): &(Bytes, Option<Bytes>)| {
            8 + element.len() + value.as_ref().map_or(0, Bytes::len)
        };
        16 + self.key.len()
            + self.record.as_ref().map_or(0, Record::size_bytes)
            + self.elements.iter().map(element).sum::<usize>()
    }
}

/// In a change, a record is a byte string with its persisted form.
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
