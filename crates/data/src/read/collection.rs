//! Collections as the engine holds them.

use bytes::Bytes;

use crate::collection::Elements;
use crate::keys::{
    EngineKey, Extent, Kind, Layout, Record, element_of, element_range, unreadable_record,
};
use crate::read::view::{PartitionView, ReadResult};
use flin_storage::engine::{Reader, Result, Visit};
use flin_storage::ids::PartitionId;

/// The collection at a key, to be read.
pub(crate) struct StoredCollection<'a> {
    reader: &'a dyn Reader,
    partition: PartitionId,
    key: &'a [u8],
    namespace: Option<Bytes>,
    extent: Extent,
    pub layout: Layout,
    /// What the data type keeps in the record, behind the extent.
    pub metadata: Bytes,
}

impl PartitionView<'_> {
    /// The collection at `key`, empty if there is none.
    pub fn collection<'a>(&'a self, key: &'a [u8], kind: Kind) -> ReadResult<StoredCollection<'a>> {
        Ok(self.collection_of(key, self.record_of_kind(key, kind)?)?)
    }

    /// The collection of the `record` at `key`.
    pub fn collection_of<'a>(
        &'a self,
        key: &'a [u8],
        record: Option<Record>,
    ) -> Result<StoredCollection<'a>> {
        let (namespace, layout) =
            record.as_ref().map(|it| (it.namespace.clone(), it.layout)).unwrap_or_default();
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
            namespace,
            layout,
            extent,
            metadata,
        })
    }
}

impl StoredCollection<'_> {
    fn namespace(&self) -> &[u8] {
        self.namespace.as_deref().unwrap_or(self.key)
    }

    /// Visits the elements with `from <= element <= to` and their values in descending order.
    pub fn visit_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        if self.extent.count == 0 {
            return Ok(());
        }
        let key = |element| EngineKey::Element(self.namespace(), element).to_bytes(self.partition);
        let end = [&key(to)[..], b"\0"].concat();
        self.reader.scan_back(&key(from), &end, &mut |key, value| {
            visit(element_of(key, self.namespace()), value)
        })
    }
}

impl Elements for StoredCollection<'_> {
    fn extent(&self) -> Extent {
        self.extent
    }

    fn get(&self, element: &[u8]) -> Result<Option<Bytes>> {
        if self.extent.count == 0 {
            return Ok(None);
        }
        self.reader.get(&EngineKey::Element(self.namespace(), element).to_bytes(self.partition))
    }

    fn visit_range(&self, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<()> {
        if self.extent.count == 0 {
            return Ok(());
        }
        let engine_key =
            |element| EngineKey::Element(self.namespace(), element).to_bytes(self.partition);
        let end = || Bytes::from(element_range(self.partition, self.namespace()).1);
        let (from, to) = (engine_key(from), to.map_or_else(end, engine_key));
        self.reader
            .scan(&from, &to, &mut |key, value| visit(element_of(key, self.namespace()), value))
    }
}
