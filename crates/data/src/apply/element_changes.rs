//! Changes of a collection's elements that are not in the engine yet, and the elements as those changes leave them.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use crate::keys::{EngineKey, element_of, element_range};
use flin_storage::engine::{Edit, Reader, Result, Visit, WriteBatch};
use flin_storage::ids::PartitionId;
use flin_storage::merge::{Direction, merge};

/// If a removed collection has more elements, they are deleted as one range; every range tombstone slows down later reads a little.
const ELEMENTS_DELETED_MAX: usize = 64;

/// What a run has changed about the elements of a key.
#[derive(Default)]
pub(crate) struct ElementChanges {
    /// Whether the engine's elements are removed.
    cleared: bool,
    /// Elements that the run has put (`Some`) or removed (`None`).
    changed: BTreeMap<Bytes, Option<Bytes>>,
}

impl ElementChanges {
    /// Whether the engine's elements are removed.
    pub fn is_cleared(&self) -> bool {
        self.cleared
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        *self = ElementChanges { cleared: true, changed: BTreeMap::new() };
    }

    /// The length of the value that the run has put for an element, or 0.
    pub fn value_bytes(&self, element: &[u8]) -> usize {
        self.changed.get(element).and_then(Option::as_ref).map_or(0, Bytes::len)
    }

    /// Puts or removes an element.
    pub fn set(&mut self, element: Bytes, value: Option<Bytes>) {
        self.changed.insert(element, value);
    }

    /// The elements that are put or removed.
    pub fn into_changed(self) -> Vec<(Bytes, Option<Bytes>)> {
        self.changed.into_iter().collect()
    }

    /// Adds the edits that bring the engine up to date; it has `stored` elements at `key`, if that is known.
    pub fn write(
        self,
        key: &[u8],
        stored: Option<u64>,
        reader: &dyn Reader,
        partition: PartitionId,
        out: &mut WriteBatch,
    ) -> Result<()> {
        match stored {
            _ if !self.cleared => {}
            Some(0) => {}
            Some(count) if count > ELEMENTS_DELETED_MAX as u64 => {
                out.edits.push(Edit::delete_range(element_range(partition, key)))
            }
            _ => delete_all(key, reader, partition, out)?,
        }
        let edits = self.changed.into_iter().map(|(element, value)| {
            Edit::of(EngineKey::Element(key, &element).to_bytes(partition), value)
        });
        out.edits.extend(edits);
        Ok(())
    }
}

/// Adds the edits that remove every element that the engine holds of the collection at `key`.
fn delete_all(
    key: &[u8],
    reader: &dyn Reader,
    partition: PartitionId,
    out: &mut WriteBatch,
) -> Result<()> {
    let (from, to) = element_range(partition, key);
    let mut found = Vec::new();
    reader.scan(&from, &to, &mut |engine_key, _| {
        found.push(Edit::Delete { key: Bytes::copy_from_slice(engine_key) });
        let few = found.len() <= ELEMENTS_DELETED_MAX;
        if few { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    if found.len() > ELEMENTS_DELETED_MAX {
        found = vec![Edit::DeleteRange { from: from.into(), to: to.into() }];
    }
    out.edits.append(&mut found);
    Ok(())
}

/// The elements of a key as a run sees them: its changes merged with what the engine holds.
pub(crate) struct MergedElements<'a> {
    pub reader: &'a dyn Reader,
    pub partition: PartitionId,
    pub key: &'a [u8],
    /// The changes of the run, if it has any of the key.
    pub changes: Option<&'a ElementChanges>,
    /// Whether everything that the engine holds is removed.
    pub cleared: bool,
}

impl MergedElements<'_> {
    pub fn get(&self, element: &[u8]) -> Result<Option<Bytes>> {
        match self.changes.and_then(|changes| changes.changed.get(element)) {
            Some(changed) => Ok(changed.clone()),
            None if self.cleared => Ok(None),
            None => {
                self.reader.get(&EngineKey::Element(self.key, element).to_bytes(self.partition))
            }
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
        let range = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let changed = self.changes.map(|changes| changes.changed.range::<[u8], _>(range));
        let changed = direction.order(changed.into_iter().flatten());
        let scan_stored = |visit: Visit<'_>| {
            if self.cleared {
                return Ok(());
            }
            let engine_key =
                |element| EngineKey::Element(self.key, element).to_bytes(self.partition);
            let end = || Bytes::from(element_range(self.partition, self.key).1);
            let (from, to) = (engine_key(from), to.map_or_else(end, engine_key));
            direction.scan(self.reader, &from, &to, &mut |key, value| {
                visit(element_of(key, self.key), value)
            })
        };
        merge(
            direction,
            changed.map(|(element, value)| (element, value.as_ref())),
            scan_stored,
            visit,
        )
    }
}
