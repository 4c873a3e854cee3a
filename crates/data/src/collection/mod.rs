//! Collections: values of many elements, each with an engine key of its own. An element may be a
//! block of values.
//!
//! [`Elements`] is how lookups see a collection, whether it is being changed by a run of writes or
//! read from the engine.
//!
//! [`Stored`] is the typed form of what collections keep in their records and elements.

pub(crate) mod page;

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::codec::{self, Wire};
use crate::keys::{Extent, prefix_end};
use flin_storage::engine::{EngineError, Result, Visit};

/// The elements of one collection, ordered by their keys.
pub(crate) trait Elements {
    /// The size of the collection.
    fn extent(&self) -> Extent;

    /// The value of an element.
    fn get(&self, element: &[u8]) -> Result<Option<Bytes>>;

    /// Visits the elements with `from <= element < to` and their values in ascending order; without
    /// `to`, to the end.
    ///
    /// An engine skips the tombstones of everything that was removed in between, one by one. So
    /// callers that know where to stop pass `to`.
    fn visit_range(&self, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()>;

    /// Visits the elements from `from` to the end.
    fn visit(&self, from: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit_range(from, None, visit)
    }

    /// Visits the elements from `from` on that begin with `prefix`, as `from` does.
    fn visit_prefix(&self, prefix: &[u8], from: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit_range(from, prefix_end(prefix).as_deref(), visit)
    }

    /// Copies of the elements that begin with `prefix`, with their values.
    fn with_prefix(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        let mut found = Vec::new();
        self.visit_prefix(prefix, prefix, &mut |element, value| {
            found.push((Bytes::copy_from_slice(element), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }
}

/// What `convert` makes of the first `limit` elements with `from <= element < to`, and their
/// values.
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

/// Lets a scan go on, or ends it.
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

    /// The value in the `metadata` of a record, which are empty if there is no record.
    fn of_metadata(metadata: &Bytes) -> Result<Option<Self>> {
        (!metadata.is_empty()).then(|| Self::decode(metadata.clone())).transpose()
    }
}

impl<T: Wire> Stored for T {}

/// The decoded value of an element; `None` if there is no such element.
pub(crate) fn load<S: Stored>(collection: &dyn Elements, element: &[u8]) -> Result<Option<S>> {
    collection.get(element)?.map(S::decode).transpose()
}
