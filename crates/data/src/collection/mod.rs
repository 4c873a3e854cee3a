//! Collections, which are values made up of many elements, each stored under its own engine key. An
//! element may be a block of values.
//!
//! [`Elements`] is the interface through which lookups see a collection, whether it is being
//! changed by a run of writes or read from the engine.
//!
//! [`Stored`] provides typed access to the data that collections keep in their records and
//! elements.

pub(crate) mod page;

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::codec::{self, Wire};
use crate::keys::{Extent, prefix_end};
use flin_storage::engine::{EngineError, Result, Visit};

/// The elements of one collection, ordered by their keys.
pub(crate) trait Elements {
    /// Returns the size of the collection.
    fn extent(&self) -> Extent;

    /// Returns the value of an element.
    fn get(&self, element: &[u8]) -> Result<Option<Bytes>>;

    /// Visits the elements with `from <= element < to` and their values in ascending order. If `to`
    /// is `None`, there is no upper bound.
    ///
    /// The engine has to skip the tombstones of removed elements one by one, so callers that know
    /// where to stop should pass `to`.
    fn visit_range(&self, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()>;

    /// Visits the elements from `from` to the end.
    fn visit(&self, from: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit_range(from, None, visit)
    }

    /// Visits the elements that start with `prefix`, beginning at `from`, which must also start
    /// with `prefix`.
    fn visit_prefix(&self, prefix: &[u8], from: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit_range(from, prefix_end(prefix).as_deref(), visit)
    }

    /// Returns copies of the elements that start with `prefix`, along with their values.
    fn with_prefix(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        let mut found = Vec::new();
        self.visit_prefix(prefix, prefix, &mut |element, value| {
            found.push((Bytes::copy_from_slice(element), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }
}

/// Applies `convert` to the first `limit` elements with `from <= element < to` and their values,
/// and returns the results.
pub(crate) fn map_range<T>(
    collection: &dyn Elements,
    (from, to): (&[u8], Option<&[u8]>),
    limit: usize,
    convert: impl Fn(&[u8], &[u8]) -> T,
) -> Result<Vec<T>> {
    let mut found = Vec::new();
    if limit > 0 {
        collection.visit_range(from, to, &mut |element, value| {
            found.push(convert(element, value));
            continue_if(found.len() < limit)
        })?;
    }
    Ok(found)
}

/// Continues a scan if the condition holds, and stops it otherwise.
pub(crate) fn continue_if(goes_on: bool) -> ControlFlow<()> {
    if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}

/// Elements that can also be read backwards.
pub(crate) trait ReversibleElements: Elements {
    /// Visits the elements with `from <= element < to` and their values in descending order.
    fn visit_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()>;
}

/// A value that is persisted in a collection's record or in an element.
pub(crate) trait Stored: Wire {
    fn encode(&self) -> Bytes {
        codec::encode(self)
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        codec::decode(bytes).map_err(|error| EngineError::new("read a collection", error))
    }

    /// Decodes the value from a record's `metadata`. Returns `None` if the metadata is empty, which
    /// means that there is no record.
    fn from_metadata(metadata: &Bytes) -> Result<Option<Self>> {
        (!metadata.is_empty()).then(|| Self::decode(metadata.clone())).transpose()
    }
}

impl<T: Wire> Stored for T {}

/// Returns the decoded value of an element, or `None` if the element does not exist.
pub(crate) fn load<S: Stored>(collection: &dyn Elements, element: &[u8]) -> Result<Option<S>> {
    collection.get(element)?.map(S::decode).transpose()
}
