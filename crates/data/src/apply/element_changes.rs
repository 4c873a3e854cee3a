//! Changes of a collection's elements that are not in the engine yet, and the elements as those
//! changes leave them.

use std::collections::BTreeMap;
use std::mem;
use std::ops::{Bound, ControlFlow, Range};

use bytes::Bytes;

use crate::keys::{EngineKey, Record, element_of, element_range};
use flin_storage::engine::{Edit, Reader, Result, Visit, WriteBatch};
use flin_storage::ids::PartitionId;
use flin_storage::merge::{Direction, merge};

/// If a removed collection has more elements, they are deleted as one range; every range tombstone
/// slows down later reads a little.
const ELEMENTS_DELETED_MAX: u64 = 64;

/// What a run has changed about the elements of a key.
#[derive(Default)]
pub(crate) struct ElementChanges {
    /// See [`Record::namespace`]; `None`: the user key.
    pub namespace: Option<Bytes>,
    /// How many elements the engine has there for this key.
    stored: u64,
    /// The removals in the namespaces that the key has left in this run.
    left: Vec<ElementChanges>,
    /// Whether the engine's elements are removed.
    cleared: bool,
    /// Those of them that are removed as one range.
    removed: Option<Range<Bytes>>,
    /// Elements that the run has put (`Some`) or removed (`None`).
    changed: BTreeMap<Bytes, Option<Bytes>>,
}

impl ElementChanges {
    /// No changes of the elements of the engine's `record`.
    pub fn new(record: Option<&Record>) -> Self {
        ElementChanges {
            namespace: record.and_then(|record| record.namespace.clone()),
            stored: record.map_or(0, |record| record.extent().count),
            cleared: record.is_none(),
            ..ElementChanges::default()
        }
    }

    /// Goes on in another namespace, which is empty. All elements so far are removed.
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

    /// The same changes, for another key than `key` to hold.
    pub fn detached(self, key: &[u8]) -> Self {
        ElementChanges {
            namespace: self.namespace.or_else(|| Some(Bytes::copy_from_slice(key))),
            ..self
        }
    }

    /// The elements of `key` with these changes.
    pub fn over<'a>(
        &'a self,
        reader: &'a dyn Reader,
        partition: PartitionId,
        key: &'a [u8],
    ) -> MergedElements<'a> {
        let namespace = self.namespace.as_deref().unwrap_or(key);
        let has_stored = self.has_stored();
        let removed = self.removed.as_ref();
        let changed = &self.changed;
        MergedElements { reader, partition, namespace, has_stored, removed, changed }
    }

    fn has_stored(&self) -> bool {
        self.stored > 0 && !self.cleared
    }

    /// How many rows [`ElementChanges::clear`] would remove one by one.
    pub fn rows_to_clear(&self) -> u64 {
        if self.has_stored() && self.stored <= ELEMENTS_DELETED_MAX { self.stored } else { 0 }
    }

    /// Whether the engine's elements are removed.
    pub fn is_cleared(&self) -> bool {
        self.cleared
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        self.cleared = true;
        self.changed.clear();
    }

    /// Puts or removes an element. Returns the length of the value that the run had put, or 0.
    pub fn set(&mut self, element: Bytes, value: Option<Bytes>) -> usize {
        self.changed.insert(element, value).flatten().map_or(0, |old| old.len())
    }

    /// Removes the elements in `range`, which has the same start in all calls.
    pub fn remove_range(&mut self, range: Range<Bytes>) {
        self.changed.retain(|element, _| !range.contains(element));
        let end = self.removed.take().map(|earlier| earlier.end).unwrap_or_default().max(range.end);
        self.removed = Some(range.start..end);
    }

    /// The elements that are put or removed, in a workspace.
    pub fn into_changed(self) -> Vec<(Bytes, Option<Bytes>)> {
        assert!(self.removed.is_none(), "a workspace removes no range");
        self.changed.into_iter().collect()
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
        } else if let Some(range) = self.removed.filter(|_| has_stored) {
            let [from, to] = [range.start, range.end]
                .map(|element| EngineKey::Element(namespace, &element).to_bytes(partition));
            out.edits.push(Edit::DeleteRange { from, to });
        }
        let changed = self.changed.into_iter().filter(|(_, value)| has_stored || value.is_some());
        let edits = changed.map(|(element, value)| {
            Edit::of(EngineKey::Element(namespace, &element).to_bytes(partition), value)
        });
        out.edits.extend(edits);
        Ok(())
    }
}

/// The elements of a key as a run sees them: its changes merged with what the engine holds.
pub(crate) struct MergedElements<'a> {
    reader: &'a dyn Reader,
    partition: PartitionId,
    namespace: &'a [u8],
    /// Whether the engine has elements there that are not removed as a whole.
    has_stored: bool,
    removed: Option<&'a Range<Bytes>>,
    changed: &'a BTreeMap<Bytes, Option<Bytes>>,
}

impl<'a> MergedElements<'a> {
    /// The `count` elements that the engine holds in `namespace`, without changes.
    pub fn stored(
        reader: &'a dyn Reader,
        partition: PartitionId,
        namespace: &'a [u8],
        count: u64,
    ) -> Self {
        static NONE: BTreeMap<Bytes, Option<Bytes>> = BTreeMap::new();
        let has_stored = count > 0;
        MergedElements { reader, partition, namespace, has_stored, removed: None, changed: &NONE }
    }

    fn is_removed(&self, element: &[u8]) -> bool {
        self.removed.is_some_and(|range| range.start[..] <= *element && *element < range.end[..])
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

    /// Visits the elements with `from <= element < to`; without `to`, to the end.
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

        let range = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let changed = direction.order(self.changed.range::<[u8], _>(range));
        let changed = changed.map(|(element, value)| (element, value.as_ref()));
        merge(direction, changed, scan_stored, visit)
    }
}
