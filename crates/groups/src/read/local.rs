//! What reads on the threads of connections need: the engine, and permits to wait for its disk.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::operation::VALUE_BYTES_MAX;
use flin_storage::blocking::Blocking;
use flin_storage::engine::{Engine, EngineError, Reader, Result as EngineResult, Visit};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Semaphore;

use crate::clock::Clock;
use crate::routing::cluster_view::ClusterView;
use crate::routing::in_flight::InFlightBytes;

/// Reads of more keys are left to the executor, since they would block the connection's thread for long.
pub(super) const KEYS_MAX: usize = 256;

/// What reads on any thread need.
pub(crate) struct LocalReader {
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) clock: Arc<dyn Clock>,
    /// The bytes of values that were read and not sent to clients yet.
    pub(crate) unsent_replies: InFlightBytes,
    /// Runs reads that may wait for a disk.
    pub(crate) blocking: Blocking,
    /// One permit for each read that may wait for a disk at a time, see [`disk_read_permits`].
    pub(crate) disk_reads: Semaphore,
    /// Whether keys are evicted. A leader spares those that were read, so it has to see the reads.
    pub(crate) evicts: bool,
    /// Counts the linearizable reads that followers answer.
    pub(crate) follower_reads: Counter,
}

/// The permits for reads that wait for a disk. A value may have the greatest size allowed, and is in memory
/// twice before it counts as an unsent reply; so there are as many permits as `answer_bytes_max` has room for.
/// Reads without a permit are left to the executor.
pub(crate) fn disk_read_permits(answer_bytes_max: u64) -> Semaphore {
    let permits = answer_bytes_max / (2 * VALUE_BYTES_MAX as u64);
    Semaphore::new(permits.clamp(1, 64) as usize)
}

/// Reads single records, and only those that the engine has in memory.
pub(super) struct MemoryReader<'a>(pub(super) &'a dyn Engine);

impl Reader for MemoryReader<'_> {
    fn get(&self, key: &[u8]) -> EngineResult<Option<Bytes>> {
        self.0.peek(key).ok_or_else(not_in_memory)
    }

    fn scan(&self, _from: &[u8], _to: &[u8], _: Visit<'_>) -> EngineResult<()> {
        Err(not_in_memory())
    }

    fn scan_back(&self, _from: &[u8], _to: &[u8], _: Visit<'_>) -> EngineResult<()> {
        Err(not_in_memory())
    }
}

pub(super) fn not_in_memory() -> EngineError {
    EngineError::new("read from memory", "the record is not there")
}
