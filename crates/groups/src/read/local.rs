//! Support for reads that run on an event loop: the shared state that they need, and restricted
//! readers over the engine.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use flin_data::keys::{indexes, is_user_record};
use flin_storage::engine::{Engine, EngineError, Reader, Result, Visit};
use flin_storage::merge::Direction;
use prometheus_client::metrics::counter::Counter;

use crate::clock::Clock;
use crate::read::disk::Disk;
use crate::routing::cluster_view::ClusterView;
use crate::routing::in_flight::{InFlightBytes, LARGE_BYTES};

/// The maximum number of keys in a read on an event loop. A larger read would block the loop for
/// too long.
pub(super) const KEYS_MAX: usize = 256;

/// The maximum number of bytes that a read on an event loop may process. Each row is charged an
/// extra `ROW_BYTES`, so that the limit corresponds to several milliseconds of work regardless of
/// row size.
const LOOP_BYTES_MAX: usize = 2 << 20;
const ROW_BYTES: usize = 128;
/// The number of bytes, charged in the same way, that are scanned in the time of a quick lookup.
const BYTES_PER_LOOKUP: usize = 32 << 10;

/// The dependencies of reads, usable from any thread.
pub(crate) struct LocalReader {
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) clock: Arc<dyn Clock>,
    /// The total size of the values that have been read but not yet sent to clients.
    pub(crate) unsent_replies: InFlightBytes,
    pub(crate) disk: Arc<Disk>,
    /// Whether eviction is enabled. The leader avoids evicting keys that were read, so it has to
    /// see all reads.
    pub(crate) evicts: bool,
    /// Counts the linearizable reads that followers answer.
    pub(crate) follower_reads: Counter,
    /// Counts the rounds of term queries.
    pub(crate) confirmation_rounds: Counter,
    /// See [`Dependencies::lease_reads`](crate::Dependencies::lease_reads).
    pub(crate) lease_reads: bool,
}

/// Reads individual records without a snapshot, from memory, or from disk if the disk is currently
/// fast.
pub(super) struct RecordReader<'a>(pub(super) &'a LocalReader);

impl Reader for RecordReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let LocalReader { engine, disk, .. } = self.0;
        match engine.peek(key) {
            Some(record) => Ok(record),
            None if is_user_record(key) && disk.is_fast() => {
                disk.timed(&Cell::new(1), || engine.get(key))
            }
            None => Err(view_insufficient_error()),
        }
    }

    fn entry_if_long(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let LocalReader { engine, disk, .. } = self.0;
        if !engine.has_large_values() || !disk.is_fast() || engine.peek(key).is_some() {
            return Ok(None);
        }

        let mut index_key = Vec::new();
        indexes::write_key(key, None, &mut index_key);
        let entry = disk.timed(&Cell::new(1), || engine.get(&index_key))?;
        Ok(entry.filter(|entry| indexes::record_bytes(entry) >= Some(LARGE_BYTES)))
    }

    fn scan(&self, _from: &[u8], _to: &[u8], _: Visit<'_>) -> Result<()> {
        Err(view_insufficient_error())
    }

    fn scan_back(&self, _from: &[u8], _to: &[u8], _: Visit<'_>) -> Result<()> {
        Err(view_insufficient_error())
    }
}

/// Wraps a view and counts the data that is read. On an event loop, it fails once it has read more
/// data than the loop has time for.
pub(super) struct BudgetedReader<'a> {
    view: &'a dyn Reader,
    bytes: Cell<usize>,
    bytes_max: usize,
}

impl<'a> BudgetedReader<'a> {
    pub(super) fn new(view: &'a dyn Reader, is_on_loop: bool) -> Self {
        let bytes_max = if is_on_loop { LOOP_BYTES_MAX } else { usize::MAX };
        BudgetedReader { view, bytes: Cell::new(0), bytes_max }
    }

    /// Returns the number of lookups that may take as long as the reads so far. Without this
    /// allowance, a long scan of rows in memory would make the disk look slow.
    pub(super) fn equivalent_lookups(&self) -> usize {
        self.bytes.get() / BYTES_PER_LOOKUP
    }

    fn count(&self, key: &[u8], value: &[u8]) {
        self.bytes.set(self.bytes.get() + ROW_BYTES + key.len() + value.len());
    }

    fn is_exceeded(&self) -> bool {
        self.bytes.get() > self.bytes_max
    }

    fn check(&self) -> Result<()> {
        if self.is_exceeded() { Err(view_insufficient_error()) } else { Ok(()) }
    }

    fn visit(&self, direction: Direction, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        direction.scan(self.view, from, to, &mut |key, value| {
            self.count(key, value);
            if self.is_exceeded() { ControlFlow::Break(()) } else { visit(key, value) }
        })?;
        self.check()
    }
}

impl Reader for BudgetedReader<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.check()?;
        self.view.get(key).inspect(|value| self.count(key, value.as_deref().unwrap_or_default()))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(Direction::Ascending, from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.visit(Direction::Descending, from, to, visit)
    }
}

pub(super) fn view_insufficient_error() -> EngineError {
    EngineError::new("read on an event loop", "the request needs another view")
}
