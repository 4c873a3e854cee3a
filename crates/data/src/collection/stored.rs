//! The typed form of what collections keep in their records and elements.

use bytes::Bytes;

use crate::codec::{self, Wire};
use crate::collection::Elements;
use flin_storage::engine::{EngineError, Result};

/// A value that is persisted in a collection's record or in an element.
pub(crate) trait Stored: Wire {
    fn encode(&self) -> Bytes {
        codec::encode(self)
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        codec::decode(bytes).map_err(|error| EngineError::new("read a collection", error))
    }
}

impl<T: Wire> Stored for T {}

/// The decoded value of an element; `None` if there is no such element.
pub(crate) fn load<S: Stored>(collection: &dyn Elements, element: &[u8]) -> Result<Option<S>> {
    collection.get(element)?.map(S::decode).transpose()
}
