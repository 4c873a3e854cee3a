//! Reads of keys on the thread of the client's connection, straight from the engine.
//!
//! Whether this node *may* answer is for the caller to know ([`lease`](crate::read::lease),
//! [`freshness`](crate::read::freshness)). Here is how: from memory if the engine has the records there, else from
//! disk. Everything that is not a read of a few keys is left to the executor.

use std::sync::Arc;

use bytes::Bytes;
use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply, VALUE_BYTES_MAX};
use flin_data::read::{ReadOutcome, read_all};
use flin_data::transaction::is_locked;
use flin_storage::engine::{Engine, EngineError, Reader, Result as EngineResult, Visit};
use flin_storage::ids::{LogIndex, PartitionId};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Semaphore;

use crate::clock::Clock;
use crate::dependencies::Blocking;
use crate::routing::cluster_view::ClusterView;
use crate::routing::in_flight::InFlightBytes;
use crate::routing::requests::RequestError;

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

impl LocalReader {
    /// Answers reads of keys, from disk if need be. `None` if they are for the executor. Without a `state` the partition's record
    /// is read with them.
    pub(crate) fn read(
        &self,
        partition: PartitionId,
        state: Option<&PartitionState>,
        reads: &[Read],
    ) -> Option<Result<Vec<Reply>, RequestError>> {
        let keys = count_keys(reads).filter(|keys| *keys <= KEYS_MAX)?;
        let now = self.clock.now();
        let state = state.filter(|_| {
            !reads.iter().any(|read| matches!(read, Read::Transaction(_) | Read::Changes(_)))
        });
        let mut outcome = None;
        let mut read = |reader: &dyn Reader| -> EngineResult<()> {
            let stored =
                if state.is_none() { PartitionState::load(reader, partition)? } else { None };
            let state = state
                .or(stored.as_ref())
                .filter(|state| !is_locked(&state.transactions, reads, LogIndex(u64::MAX)));
            outcome =
                state.map(|state| read_all(reader, partition, state, now, reads)).transpose()?;
            Ok(())
        };
        // Several keys have to be read as of one moment, which takes a consistent view of the engine.
        let mut is_done =
            (keys == 1 && state.is_some() && read(&MemoryReader(&*self.engine)).is_ok())
                || self.engine.with_memory(&mut read).is_ok_and(|complete| complete);
        let mut permit = None;
        if !is_done {
            permit = Some(self.disk_reads.try_acquire().ok()?);
            (self.blocking)(&mut || is_done = self.engine.with_snapshot(&mut read).is_ok());
        }
        // The rest is for the executor: it waits for locks, removes expired keys with a command, and stops the node when the
        // engine fails.
        let Some(ReadOutcome::Reply(replies)) = outcome.filter(|_| is_done) else { return None };
        let answer = self.unsent_replies.track_replies(replies);
        drop(permit);
        Some(answer)
    }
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

/// Whether `reads` concern a few keys and nothing else.
pub(crate) fn are_few_keys(reads: &[Read]) -> bool {
    reads.iter().all(Read::names_its_keys) && count_keys(reads).is_some_and(|keys| keys <= KEYS_MAX)
}

/// How many keys are read; `None` if anything but keys is.
fn count_keys(reads: &[Read]) -> Option<usize> {
    reads.iter().try_fold(0, |sum, read| match read {
        Read::Await { ms: 0, .. } | Read::Transaction(_) | Read::Changes(_) => {
            Some(sum + read.keys().len())
        }
        read => read.names_its_keys().then(|| sum + read.keys().len()),
    })
}
