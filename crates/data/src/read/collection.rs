//! Provides read-only access to collections.

use bytes::Bytes;

use crate::apply::element_changes::{ElementChanges, MergedElements};
use crate::collection::{Elements, ReversibleElements};
use crate::keys::{Extent, Kind, Layout, Record, unreadable_record};
use crate::read::view::{PartitionView, ReadResult};
use flin_storage::engine::{Reader, Result, Visit};
use flin_storage::ids::PartitionId;
use flin_storage::merge::Direction;

/// A read-only view of the collection at a key.
pub(crate) struct StoredCollection<'a> {
    reader: &'a dyn Reader,
    partition: PartitionId,
    key: &'a [u8],
    namespace: Option<Bytes>,
    /// The buffered element changes, if the current run has used the key.
    buffered: Option<&'a ElementChanges>,
    extent: Extent,
    pub layout: Layout,
    /// The data type's own metadata, which is stored in the record after the extent.
    pub metadata: Bytes,
}

impl PartitionView<'_> {
    /// Opens the collection at `key`. A missing collection is treated as empty.
    pub fn collection<'a>(&'a self, key: &'a [u8], kind: Kind) -> ReadResult<StoredCollection<'a>> {
        Ok(self.collection_of(key, self.record_of_kind(key, kind)?)?)
    }

    /// Opens the collection that `record` describes, which is stored at `key`.
    pub fn collection_of<'a>(
        &'a self,
        key: &'a [u8],
        record: Option<Record>,
    ) -> Result<StoredCollection<'a>> {
        let (namespace, layout) = record
            .as_ref()
            .map(|record| (record.namespace.clone(), record.layout))
            .unwrap_or_default();
        let (extent, metadata) = match record {
            None => Default::default(),
            Some(record) => {
                Extent::decode(record.value).map_err(|_| unreadable_record(self.partition))?
            }
        };

        Ok(StoredCollection {
            reader: self.reader,
            partition: self.partition,
            key,
            buffered: self.buffer.and_then(|buffer| buffer.element_changes(key)),
            namespace,
            layout,
            extent,
            metadata,
        })
    }
}

impl StoredCollection<'_> {
    fn merged(&self) -> MergedElements<'_> {
        let StoredCollection { reader, partition, key, extent, .. } = *self;
        // An expired key is empty, although its elements remain stored until a write removes it.
        if let Some(changes) = self.buffered.filter(|_| extent.count > 0) {
            return changes.over(reader, partition, key);
        }
        let namespace = self.namespace.as_deref().unwrap_or(key);
        MergedElements::stored(reader, partition, namespace, extent.count)
    }
}

impl ReversibleElements for StoredCollection<'_> {
    fn visit_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.merged().visit(from, Some(to), Direction::Descending, visit)
    }
}

impl Elements for StoredCollection<'_> {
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
