//! The effects of a transaction, as rows. They depend neither on time nor on chance, so making them cannot fail.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_bytes, put_optional, put_varint};
use crate::keys::{Extent, Record};

/// What a transaction does to one key.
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
    /// How many elements have to be [staged](super::staging) for it. That is so if it replaces all elements and brings none,
    /// although its record counts some.
    pub(crate) fn staged_elements(&self) -> Option<u64> {
        let record = self.record.as_ref().filter(|_| self.clears && self.elements.is_empty())?;
        Some(record.extent().count).filter(|count| *count > 0)
    }

    pub(crate) fn size_bytes(&self) -> usize {
        let element = |(element, value): &(Bytes, Option<Bytes>)| {
            8 + element.len() + value.as_ref().map_or(0, Bytes::len)
        };
        16 + self.key.len()
            + self.record.as_ref().map_or(0, Record::size_bytes)
            + self.elements.iter().map(element).sum::<usize>()
    }

    pub(super) fn put_all(out: &mut Vec<u8>, changes: &[KeyChange]) {
        put_varint(out, changes.len() as u64);
        for KeyChange { key, record, clears, elements } in changes {
            put_bytes(out, key);
            put_optional(out, record.as_ref().map(Record::encode).as_ref());
            out.push(u8::from(*clears));
            put_varint(out, elements.len() as u64);
            for (element, value) in elements {
                put_bytes(out, element);
                put_optional(out, value.as_ref());
            }
        }
    }

    pub(super) fn take_all(input: &mut Decoder) -> Result<Vec<KeyChange>, Malformed> {
        input.items(|input| {
            Ok(KeyChange {
                key: input.bytes()?,
                record: take_record(input)?,
                clears: input.flag()?,
                elements: input.items(|input| Ok((input.bytes()?, input.optional()?)))?,
            })
        })
    }
}

fn take_record(input: &mut Decoder) -> Result<Option<Record>, Malformed> {
    let error = input.expected("record");
    let Some(bytes) = input.optional()? else { return Ok(None) };
    let record = Record::parse(&bytes).ok_or(error)?;
    if record.header().has_elements() {
        Extent::decode(record.value.clone()).map_err(|_| error)?;
    }
    Ok(Some(record))
}
