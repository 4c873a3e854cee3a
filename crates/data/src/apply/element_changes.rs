//! Buffered changes to a collection's elements, and a view that merges those changes with the
//! elements in the engine.

use std::mem;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::element_map::ElementMap;
use crate::keys::{EngineKey, Record, element_of, element_range};
use flin_storage::engine::{Edit, Reader, Result, Visit, WriteBatch};
use flin_storage::ids::PartitionId;
use flin_storage::merge::{Direction, IteratorCursor, merge};

/// If a removed collection has more elements than this, they are deleted as one range. Smaller
/// collections are deleted row by row, because every range tombstone slightly slows down later
/// reads.
const ELEMENTS_DELETED_MAX: u64 = 64;

/// A run's changes to the elements of one key.
#[derive(Default)]
pub(crate) struct ElementChanges {
    /// The elements' namespace, or `None` if it is the user key. See [`Record::namespace`].
    pub namespace: Option<Bytes>,
    /// The number of elements that the engine stores for this key in that namespace.
    stored: u64,
    /// The pending removals in namespaces that the key has moved out of during this run.
    left: Vec<ElementChanges>,
    /// Whether all elements in the engine are removed.
    cleared: bool,
    /// The ranges of elements in the engine that are removed with range deletions.
    removed: Vec<Range<Bytes>>,
    /// Elements that the run has put (`Some`) or removed (`None`).
    changed: ElementMap,
}

impl ElementChanges {
    /// Creates an empty set of changes for the elements of the stored `record`.
    pub fn new(record: Option<&Record>) -> Self {
        ElementChanges {
            namespace: record.and_then(|record| record.namespace.clone()),
            stored: record.map_or(0, |record| record.extent().count),
            cleared: record.is_none(),
            ..ElementChanges::default()
        }
    }

    /// Switches to another, empty namespace. All existing elements are removed.
    pub fn move_to(&mut self, key: &[u8], namespace: Option<Bytes>) {
        if namespace != self.namespace {
            let mut old =
                mem::replace(self, ElementChanges { namespace, ..ElementChanges::new(None) });
            self.left = mem::take(&mut old.left);
            if old.stored > 0 {
                self.left.push(old.detached(key));
            }
        }
    }

    /// Returns the same changes with an explicit namespace, so that a key other than `key` can hold
    /// them.
    pub fn detached(self, key: &[u8]) -> Self {
        ElementChanges {
            namespace: self.namespace.or_else(|| Some(Bytes::copy_from_slice(key))),
            ..self
        }
    }

    /// Returns a view of the elements of `key` with these changes applied.
    pub fn over<'a>(
        &'a self,
        reader: &'a dyn Reader,
        partition: PartitionId,
        key: &'a [u8],
    ) -> MergedElements<'a> {
        let namespace = self.namespace.as_deref().unwrap_or(key);
        let has_stored = self.has_stored();
        let removed = &self.removed;
        let changed = &self.changed;
        MergedElements { reader, partition, namespace, has_stored, removed, changed }
    }

    fn has_stored(&self) -> bool {
        self.stored > 0 && !self.cleared
    }

    /// Returns the number of rows that [`ElementChanges::clear`] would remove individually.
    pub fn rows_to_clear(&self) -> u64 {
        if self.has_stored() && self.stored <= ELEMENTS_DELETED_MAX { self.stored } else { 0 }
    }

    /// Returns whether all elements in the engine are removed.
    pub fn is_cleared(&self) -> bool {
        self.cleared
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        self.cleared = true;
        self.changed = ElementMap::new();
    }

    /// Puts or removes an element. Returns the length of the value that the run had previously put
    /// for it, or 0.
    pub fn set(&mut self, element: Bytes, value: Option<Bytes>) -> usize {
        self.changed.insert(element, value).flatten().map_or(0, |old| old.len())
    }

    /// Removes the elements in `range`. Ranges with the same start become one range deletion.
    pub fn remove_range(&mut self, range: Range<Bytes>) {
        self.changed.remove_range(&range);
        match self.removed.iter_mut().find(|earlier| earlier.start == range.start) {
            Some(earlier) => earlier.end = range.end.max(earlier.end.clone()),
            None => self.removed.push(range),
        }
    }

    /// Returns the elements that an optimistic transaction has put or removed.
    pub fn into_changed(self) -> Vec<(Bytes, Option<Bytes>)> {
        assert!(self.removed.is_empty(), "an optimistic transaction never removes a range");
        self.changed.into_sorted().collect()
    }

    /// Adds the edits that bring the engine up to date.
    pub fn write(
        self,
        key: &[u8],
        reader: &dyn Reader,
        partition: PartitionId,
        out: &mut WriteBatch,
    ) -> Result<()> {
        let namespace = self.namespace.as_deref().unwrap_or(key);
        let has_stored = self.has_stored();
        self.left.into_iter().try_for_each(|left| left.write(key, reader, partition, out))?;

        if self.cleared && self.stored > ELEMENTS_DELETED_MAX {
            out.edits.push(Edit::delete_range(element_range(partition, namespace)));
        } else if self.cleared && self.stored > 0 {
            let (from, to) = element_range(partition, namespace);
            reader.scan(&from, &to, &mut |engine_key, _| {
                out.edits.push(Edit::Delete { key: Bytes::copy_from_slice(engine_key) });
                ControlFlow::Continue(())
            })?;
        } else if has_stored {
            for range in self.removed {
                let [from, to] = [range.start, range.end]
                    .map(|element| EngineKey::Element(namespace, &element).to_bytes(partition));
                out.edits.push(Edit::DeleteRange { from, to });
            }
        }

        // Skip deletions if the engine has no elements left to delete.
        let changed = self.changed.into_sorted().filter(|(_, value)| has_stored || value.is_some());
        let edits = changed.map(|(element, value)| {
            Edit::of(EngineKey::Element(namespace, &element).to_bytes(partition), value)
        });
        out.edits.extend(edits);
        Ok(())
    }
}

/// A key's elements as a run sees them: the run's changes merged with the elements in the engine.
pub(crate) struct MergedElements<'a> {
    reader: &'a dyn Reader,
    partition: PartitionId,
    namespace: &'a [u8],
    /// Whether the engine has elements in the namespace that have not been cleared.
    has_stored: bool,
    removed: &'a [Range<Bytes>],
    changed: &'a ElementMap,
}

impl<'a> MergedElements<'a> {
    /// Returns a view of the `count` elements that the engine stores in `namespace`, without any
    /// changes.
    pub fn stored(
        reader: &'a dyn Reader,
        partition: PartitionId,
        namespace: &'a [u8],
        count: u64,
    ) -> Self {
        static NONE: ElementMap = ElementMap::new();
        let has_stored = count > 0;
        MergedElements { reader, partition, namespace, has_stored, removed: &[], changed: &NONE }
    }

    fn is_removed(&self, element: &[u8]) -> bool {
        self.removed.iter().any(|range| range.start[..] <= *element && *element < range.end[..])
    }

    fn engine_key(&self, element: &[u8]) -> Bytes {
        EngineKey::Element(self.namespace, element).to_bytes(self.partition)
    }

    pub fn get(&self, element: &[u8]) -> Result<Option<Bytes>> {
        match self.changed.get(element) {
            Some(changed) => Ok(changed.clone()),
            None if !self.has_stored || self.is_removed(element) => Ok(None),
            None => self.reader.get(&self.engine_key(element)),
        }
    }

    /// Visits the elements with `from <= element < to`. If `to` is `None`, there is no upper bound.
    pub fn visit(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        direction: Direction,
        visit: Visit<'_>,
    ) -> Result<()> {
        if to.is_some_and(|to| to <= from) {
            return Ok(());
        }

        let scan_stored = |visit: Visit<'_>| {
            if !self.has_stored {
                return Ok(());
            }
            let end = || Bytes::from(element_range(self.partition, self.namespace).1);
            let from = self.engine_key(from);
            let to = to.map_or_else(end, |to| self.engine_key(to));
            direction.scan(self.reader, &from, &to, &mut |key, value| {
                let element = element_of(key, self.namespace);
                if self.is_removed(element) {
                    ControlFlow::Continue(())
                } else {
                    visit(element, value)
                }
            })
        };
        if self.changed.is_empty() {
            return scan_stored(visit);
        }

        let changed = IteratorCursor::new(direction.order(self.changed.range(from, to)));
        merge(direction, changed, scan_stored, visit)
    }
}
