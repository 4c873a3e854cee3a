//! The size of a collection, kept in its record.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, Wire, wire};
use crate::keys::Record;

impl Record {
    /// The size of its elements, which are none for a plain string.
    pub(crate) fn extent(&self) -> Extent {
        let decoded = self.header().has_elements().then(|| Extent::decode(self.value.clone()));
        decoded.and_then(Result::ok).map(|(extent, _)| extent).unwrap_or_default()
    }

    /// The bytes of its value and elements. With those of the key, that is what a partition counts.
    pub fn data_bytes(&self) -> u64 {
        self.value.len() as u64 + self.extent().bytes
    }
}

/// The size of a collection.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// The number of its elements.
    pub count: u64,
    /// The bytes of their keys within the collection and of their values.
    pub bytes: u64,
    /// The position of a list's first element; the others follow it without a gap. Data types with metadata of their own keep
    /// their version here: the index of the log entry that changed them last. From format 3 on, a hash or set counts the
    /// elements that were removed from its namespace.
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
