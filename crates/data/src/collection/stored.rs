//! The typed form of what collections keep in their records and elements.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed};
use crate::collection::Elements;
use flin_storage::engine::{EngineError, Result};

/// A value that is persisted in a collection's record or in an element.
pub(crate) trait Stored: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn take(input: &mut Decoder) -> std::result::Result<Self, Malformed>;

    fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(32);
        self.put(&mut out);
        Bytes::from(out)
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        let mut input = Decoder::new(bytes);
        let value = Self::take(&mut input).and_then(|value| input.end().map(|()| value));
        value.map_err(|error| EngineError::new("read a collection", error))
    }
}

/// The decoded value of an element; `None` if there is no such element.
pub(crate) fn load<S: Stored>(collection: &dyn Elements, element: &[u8]) -> Result<Option<S>> {
    collection.get(element)?.map(S::decode).transpose()
}
