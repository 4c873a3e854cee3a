//! Modifies a collection in the write buffer.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::buffered_key::KeyEntry;
use crate::apply::element_changes::MergedElements;
use crate::apply::write_buffer::PartitionBuffer;
use crate::codec::put_varint;
use crate::collection::{Elements, ReversibleElements};
use crate::keys::{
    Extent, FieldExpiries, Kind, Layout, Record, prefix_end, successor, unreadable_record,
};
use crate::limits::TRANSACTION_BYTES_MAX;
use flin_storage::engine::{Reader, Result, Visit};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};
use flin_storage::merge::Direction;

/// The approximate memory overhead of a changed element, on top of its own bytes.
const CHANGE_BYTES: usize = 96;
/// The minimum number of elements that justifies a range tombstone, which slightly slows down later
/// reads.
const RANGE_ELEMENTS_MIN: u64 = 2_048;

/// The collection at a key. [`Collection::finish`] writes its record.
pub(crate) struct Collection<'o> {
    entry: KeyEntry<'o>,
    reader: &'o dyn Reader,
    partition: PartitionId,
    key: Bytes,
    kind: Kind,
    pub layout: Layout,
    pub extent: Extent,
    /// The type-specific data that follows the extent in the record.
    pub metadata: Bytes,
    /// The expiry time that clients have set on the key.
    pub key_expiry: Option<Timestamp>,
    /// The field expiry times. Only present for a hash with expiring fields.
    pub field_expiries: Option<FieldExpiries>,
    /// The version that a change gives the collection, if it is versioned.
    version: Option<LogIndex>,
    pub is_changed: bool,
}

/// Returns whether the metadata of a collection of this kind starts with the index of the log entry
/// that last changed it. Without that index, `WATCH` would miss changes that leave the extent
/// unchanged.
fn tracks_last_change(kind: Kind) -> bool {
    matches!(kind, Kind::Hash | Kind::Set | Kind::List)
}

impl PartitionBuffer<'_> {
    /// Returns the collection at `key`, which is empty if the key does not exist. Returns `None` if
    /// the key holds another data type.
    pub fn collection(
        &mut self,
        key: &Bytes,
        kind: Kind,
        now: Timestamp,
    ) -> Result<Option<Collection<'_>>> {
        let reader = self.reader;
        let partition = self.partition();
        let version = self.version_of(kind);

        let entry = self.entry(key, now)?;
        let (extent, metadata) = match entry.record() {
            None => Default::default(),
            Some(record) if record.kind != kind => return Ok(None),
            Some(record) => {
                Extent::decode(record.value.clone()).map_err(|_| unreadable_record(partition))?
            }
        };

        Ok(Some(Collection {
            reader,
            partition,
            key: key.clone(),
            kind,
            layout: entry.record().map_or(Layout::Plain, |record| record.layout),
            extent,
            metadata,
            key_expiry: entry.record().and_then(Record::key_expiry),
            field_expiries: entry.record().and_then(Record::field_expiries),
            version,
            is_changed: false,
            entry,
        }))
    }
}

impl Collection<'_> {
    /// Returns the record as it was before the change.
    pub fn record(&self) -> Option<&Record> {
        self.entry.record()
    }

    /// Returns whether the log entry's feature level allows the layouts and algorithms of format 3.
    pub fn allows_format_3(&self) -> bool {
        self.entry.next_version().is_some()
    }

    /// Returns whether the collection is stored in blocks, or is new and will be.
    pub fn uses_blocks(&self) -> bool {
        self.layout == Layout::Blocks || (self.record().is_none() && self.allows_format_3())
    }

    /// Switches the collection to the block layout, and stores the blocks' `metadata` in its
    /// record.
    pub fn set_blocks(&mut self, metadata: impl Into<Bytes>) {
        self.layout = Layout::Blocks;
        self.metadata = metadata.into();
        self.is_changed = true;
    }

    /// Removes all elements one by one, and returns them.
    pub fn take_all(&mut self) -> Result<Vec<(Bytes, Bytes)>> {
        let all = self.with_prefix(&[])?;
        all.iter().for_each(|(element, value)| self.remove_existing(element.clone(), value.len()));
        Ok(all)
    }

    /// Inserts or replaces an element. Returns whether the element is new.
    pub fn put(&mut self, element: Bytes, value: Bytes) -> Result<bool> {
        let old = self.get(&element)?;
        match &old {
            None => self.insert_new(element, value),
            Some(old) => self.replace(element, old.len(), value),
        }
        Ok(old.is_none())
    }

    /// Removes an element and returns its value.
    pub fn remove(&mut self, element: Bytes) -> Result<Option<Bytes>> {
        let Some(old) = self.get(&element)? else { return Ok(None) };
        self.remove_existing(element, old.len());
        Ok(Some(old))
    }

    /// Inserts an element that is known to be absent, without reading it.
    pub fn insert_new(&mut self, element: Bytes, value: Bytes) {
        if self.extent.count == 0 {
            self.entry.begin_elements();
        }
        self.extent.count += 1;
        self.extent.bytes += (element.len() + value.len()) as u64;
        self.change(element, Some(value));
    }

    /// Replaces an element whose value is known to be `old_bytes` long, without reading it.
    pub fn replace(&mut self, element: Bytes, old_bytes: usize, value: Bytes) {
        self.extent.bytes += value.len() as u64;
        self.subtract_bytes(old_bytes);
        self.change(element, Some(value));
    }

    /// Removes an element whose value is known to be `value_bytes` long, without reading it.
    pub fn remove_existing(&mut self, element: Bytes, value_bytes: usize) {
        self.extent.count = self.extent.count.saturating_sub(1);
        if self.kind.has_members() && self.allows_format_3() {
            let tombstones = if self.extent.count == 0 { 0 } else { self.extent.tombstones() + 1 };
            self.extent.set_tombstones(tombstones);
        }
        self.subtract_bytes(element.len() + value_bytes);
        self.change(element, None);
    }

    /// Calls [`Collection::remove_existing`] with each element and length. The elements are sorted
    /// first, because changes in ascending order need no search.
    pub fn remove_all_existing(&mut self, mut elements: Vec<(Bytes, usize)>) {
        elements.sort_by_cached_key(|(element, _)| element.first_chunk::<8>().copied());
        for (element, value_bytes) in elements {
            self.remove_existing(element, value_bytes);
        }
    }

    /// Removes the first elements, beginning at `start`, which must be the same in every call. Each
    /// item in `first` identifies an element and gives the combined size of the element and its
    /// value.
    pub fn remove_first<T: Copy>(
        &mut self,
        start: Bytes,
        first: &[(T, usize)],
        element: impl Fn(T) -> Bytes,
    ) {
        if !self.can_remove_as_range(first.len() as u64) {
            for (element, bytes) in first.iter().map(|(id, bytes)| (element(*id), bytes)) {
                let value_bytes = bytes - element.len();
                self.remove_existing(element, value_bytes);
            }
            return;
        }

        let end = successor(&element(first[first.len() - 1].0));
        let bytes = first.iter().map(|(_, bytes)| bytes).sum();
        self.remove_range(start..end.into(), first.len() as u64, bytes);
    }

    /// Returns whether `count` elements may be [removed as a range](Collection::remove_range). An
    /// optimistic transaction never removes a range, because its `Prepare` lists each element.
    pub fn can_remove_as_range(&self, count: u64) -> bool {
        count >= RANGE_ELEMENTS_MIN && !self.entry.ledger.is_optimistic
    }

    /// Returns whether the changes belong to an optimistic transaction that has become too large.
    /// Such a transaction is aborted when its current operation returns.
    pub fn exceeds_transaction_limit(&self) -> bool {
        self.entry.ledger.is_optimistic && *self.entry.memory_bytes > TRANSACTION_BYTES_MAX
    }

    /// Removes the `count` elements in `range`, which total `bytes` including their values.
    pub fn remove_range(&mut self, range: Range<Bytes>, count: u64, bytes: usize) {
        self.entry.key.element_changes.remove_range(range);
        self.extent.count = self.extent.count.saturating_sub(count);
        self.subtract_bytes(bytes);
        self.is_changed = true;
    }

    /// Removes the elements that start with `prefix`, of which there are about `expected`.
    pub fn remove_prefix(&mut self, prefix: Bytes, expected: u64) -> Result<()> {
        let Some(end) = prefix_end(&prefix).filter(|_| self.can_remove_as_range(expected)) else {
            for (element, value) in self.with_prefix(&prefix)? {
                self.remove_existing(element, value.len());
            }
            return Ok(());
        };

        let mut count = 0;
        let mut bytes = 0;
        self.visit_prefix(&prefix, &prefix, &mut |element, value| {
            count += 1;
            bytes += element.len() + value.len();
            ControlFlow::Continue(())
        })?;
        self.remove_range(prefix..end.into(), count, bytes);
        Ok(())
    }

    /// Removes every element.
    pub fn clear(&mut self) {
        self.entry.key.element_changes.clear();
        self.extent = Extent::default();
        self.field_expiries = None;
        self.is_changed = true;
    }

    fn change(&mut self, element: Bytes, value: Option<Bytes>) {
        let bytes = CHANGE_BYTES + element.len() + value.as_ref().map_or(0, Bytes::len);
        let freed = self.entry.key.element_changes.set(element, value);
        self.entry.add_memory_bytes(bytes.saturating_sub(freed));
        self.is_changed = true;
    }

    fn merged(&self) -> MergedElements<'_> {
        self.entry.key.element_changes.over(self.reader, self.partition, &self.key)
    }

    fn subtract_bytes(&mut self, bytes: usize) {
        self.extent.bytes = self.extent.bytes.saturating_sub(bytes as u64);
    }

    /// Gives the collection a new version.
    pub fn touch(mut self) {
        self.is_changed = true;
        self.finish();
    }

    /// Updates the record. An empty collection is removed unless its data type has metadata to
    /// keep.
    pub fn finish(mut self) {
        let version = self.version.filter(|_| self.is_changed);
        let field_expiries = self
            .field_expiries
            .map(|expiries| FieldExpiries { of_key: self.key_expiry, ..expiries });

        if self.layout == Layout::Blocks {
            // Below feature level 3, the record has no version of its own, but it must still change
            // whenever its blocks do.
            if let Some(version) = version {
                self.extent.set_version(if self.allows_format_3() { 0 } else { version.0 });
            }
        } else if tracks_last_change(self.kind) {
            if self.extent.count == 0 {
                self.metadata = Bytes::new();
            } else if let Some(version) = version {
                let mut metadata = Vec::new();
                put_varint(&mut metadata, version.0);
                field_expiries.iter().for_each(|expiries| expiries.put(&mut metadata));
                self.metadata = metadata.into();
            }
        } else if let Some(version) = version {
            self.extent.set_version(version.0);
        }

        if self.extent.count == 0 && self.metadata.is_empty() {
            // The elements have already been removed, either individually or all together. Set the
            // changes aside, because removing the record would clear the elements again, which
            // costs a scan.
            let changes = std::mem::take(&mut self.entry.key.element_changes);
            self.entry.remove();
            self.entry.key.element_changes = changes;
            return;
        }

        let expires =
            field_expiries.map_or(self.key_expiry, |expiries| expiries.record_expiry(self.extent));
        let value = self.extent.encode(&self.metadata);
        let version = match self.is_changed {
            true => self.entry.next_version(),
            false => self.record().and_then(|record| record.version),
        };

        let Collection { kind, layout, .. } = self;
        let record = Record { kind, expires, layout, version, namespace: None, value };
        if self.entry.record() != Some(&record) {
            self.entry.set(record);
        }
    }
}

impl ReversibleElements for Collection<'_> {
    fn visit_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.merged().visit(from, Some(to), Direction::Descending, visit)
    }
}

impl Elements for Collection<'_> {
    fn extent(&self) -> Extent {
        self.extent
    }

    fn get(&self, element: &[u8]) -> Result<Option<Bytes>> {
        self.merged().get(element)
    }

    fn visit_range(&self, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        self.merged().visit(from, to, Direction::Ascending, visit)
    }
}
