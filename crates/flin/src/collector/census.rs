//! The census, which is the result of counting the live data. It is persisted so that opening a
//! database does not require a scan.

use bytes::Bytes;
use flin_data::keys::{Record, RecordHeader, ValuePointer};
use flin_storage::engine::{Edit, Engine, Reader, WriteBatch};

use crate::error::Result;

/// The key of the row that stores the census. In a row that version 0.4.0 wrote, only the first
/// number is present.
const KEY: &[u8] = b"\0\0V";

/// The overhead of a queue or stream element on top of its data: its key prefix and index rows.
const ELEMENT_BYTES: u64 = 32;
/// Scanning a record takes about as long as reading this number of bytes.
const RECORD_COST_BYTES: u64 = 128;

/// A summary of a database's live data at one point in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Census {
    /// The size of the live data, against which the size of the value files is compared.
    pub live_bytes: u64,
    /// The uncompressed size of the live data in RocksDB.
    pub engine_bytes: u64,
    /// The number of bytes that the scan read.
    pub scanned_bytes: u64,
    pub keys: u64,
    /// The log's active segment at the time of the census. The active segment advances each time
    /// the database is opened.
    pub segment: u64,
    /// The size of RocksDB after the last compaction if that compaction freed nothing, or zero
    /// otherwise.
    pub futile_disk_bytes: u64,
    /// The value of `engine_bytes` at the time of the last compaction.
    pub futile_engine_bytes: u64,
}

impl Census {
    /// Reads the stored census. Missing fields default to zero.
    pub fn load(engine: &dyn Reader) -> Result<Census> {
        let row = engine.get(KEY)?.unwrap_or_default();
        let mut numbers = row.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        let mut next = || numbers.next().unwrap_or(0);
        Ok(Census {
            live_bytes: next(),
            engine_bytes: next(),
            scanned_bytes: next(),
            keys: next(),
            segment: next(),
            futile_disk_bytes: next(),
            futile_engine_bytes: next(),
        })
    }

    /// Stores the census. It becomes durable with the next flush.
    pub fn store(self, engine: &dyn Engine) -> Result<()> {
        let numbers = [
            self.live_bytes,
            self.engine_bytes,
            self.scanned_bytes,
            self.keys,
            self.segment,
            self.futile_disk_bytes,
            self.futile_engine_bytes,
        ];
        let row: Vec<u8> = numbers.into_iter().flat_map(u64::to_be_bytes).collect();

        let edits = vec![Edit::Put { key: KEY.into(), value: row.into() }];
        Ok(engine.write(WriteBatch { edits })?)
    }

    /// Adds a stored `record` to the census.
    pub fn add(&mut self, key: &[u8], record: &[u8]) {
        let row_bytes = (key.len() + record.len()) as u64;
        self.keys += 1;
        self.scanned_bytes += row_bytes;
        self.engine_bytes += row_bytes + element_bytes(record);

        // Records without a pointer make a census slower. They are therefore counted too, which
        // makes censuses less frequent.
        self.live_bytes += match ValuePointer::of(record) {
            Some(pointer) => key.len() as u64 + u64::from(pointer.length),
            None => row_bytes / 2,
        };
    }

    /// Estimates the live data after the number of keys has dropped to `keys`, assuming that the
    /// deleted keys were of average size.
    pub fn scaled_down_to(self, keys: u64) -> Census {
        if keys >= self.keys {
            return self;
        }

        let scale = |bytes: u64| (bytes as f64 * keys as f64 / self.keys as f64) as u64;
        Census {
            live_bytes: scale(self.live_bytes),
            engine_bytes: scale(self.engine_bytes),
            scanned_bytes: scale(self.scanned_bytes),
            keys,
            ..self
        }
    }

    /// Estimates the cost of counting `keys` keys again, in bytes read.
    pub fn recount_cost(self, keys: u64) -> u64 {
        self.scanned_bytes.max(keys.saturating_mul(RECORD_COST_BYTES))
    }
}

/// Returns the size of the element rows that belong to `record`, or 0 if it has no elements.
fn element_bytes(record: &[u8]) -> u64 {
    if !RecordHeader::parse(record).is_some_and(|(header, _)| header.has_elements()) {
        return 0;
    }

    let record = Record::parse(&Bytes::copy_from_slice(record));
    let extent = record.map(|record| record.extent()).unwrap_or_default();
    extent.bytes + extent.count * ELEMENT_BYTES
}
