//! What the reads of every data type get to see of a partition.

use std::collections::BTreeMap;

use crate::apply::write_buffer::PartitionBuffer;
use crate::keys::removals::absent_mark;
use crate::keys::{EngineKey, Kind, PartitionState, Record};
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::{EngineError, Reader};
use flin_storage::ids::{PartitionId, Timestamp};

/// Why a read has no reply yet.
#[derive(derive_more::From)]
pub(crate) enum ReadError {
    /// A key has expired by the reader's clock, but not by the partition's time.
    #[from(skip)]
    ExpireFirst,
    Refused(Refusal),
    Engine(EngineError),
}

pub(crate) type ReadResult<T = Reply> = Result<T, ReadError>;

/// A partition at one moment.
pub(crate) struct PartitionView<'a> {
    pub reader: &'a dyn Reader,
    /// The changes that `reader` does not have yet. Only reads that name their keys see them.
    pub buffer: Option<&'a PartitionBuffer<'a>>,
    pub partition: PartitionId,
    pub state: &'a PartitionState,
    /// The reader's clock, or the partition's time if that is later.
    pub now: Timestamp,
}

impl<'a> PartitionView<'a> {
    pub fn new(
        reader: &'a dyn Reader,
        partition: PartitionId,
        state: &'a PartitionState,
        now: Timestamp,
    ) -> Self {
        PartitionView { reader, buffer: None, partition, state, now: now.max(state.last_time) }
    }

    /// The record of a key; `None` if there is none or it has expired.
    pub fn record(&self, key: &[u8]) -> ReadResult<Option<Record>> {
        match self.stored(key)? {
            Some(record) if self.has_expired(record.expires)? => Ok(None),
            record => Ok(record),
        }
    }

    /// See [`Read::Mark`](crate::operation::Read::Mark).
    pub fn mark(&self, key: &[u8]) -> ReadResult<u64> {
        match self.stored(key)? {
            Some(record) if !self.has_expired(record.expires)? => Ok(record.mark()),
            expired => {
                let none = BTreeMap::new();
                let buffered = self.buffer.map_or(&none, |buffer| &buffer.ledger.removals);
                Ok(absent_mark(self.reader, buffered, self.partition, key, expired.as_ref())?)
            }
        }
    }

    fn stored(&self, key: &[u8]) -> Result<Option<Record>, EngineError> {
        if let Some(buffer) = self.buffer {
            return buffer.record(key);
        }
        let row = self.reader.get(&EngineKey::Data(key).to_bytes(self.partition))?;
        row.map(|row| Record::read(&row, self.partition)).transpose()
    }

    /// As [`PartitionView::record`], but refuses a key that holds another data type.
    pub fn record_of_kind(&self, key: &[u8], kind: Kind) -> ReadResult<Option<Record>> {
        match self.record(key)? {
            Some(record) if record.kind != kind => Err(Refusal::WrongType.into()),
            record => Ok(record),
        }
    }

    /// Whether a record with this expiry is absent.
    ///
    /// # Errors
    /// [`ReadError::ExpireFirst`] if the replicas do not agree on that yet.
    pub fn has_expired(&self, expires: Option<Timestamp>) -> ReadResult<bool> {
        match expires {
            Some(expires) if expires <= self.state.last_time => Ok(true),
            Some(expires) if expires <= self.now => Err(ReadError::ExpireFirst),
            _ => Ok(false),
        }
    }

    /// The milliseconds until `expires`.
    pub fn ttl_ms(&self, expires: Timestamp) -> i64 {
        i64::try_from(expires.0.saturating_sub(self.now.0)).unwrap_or(i64::MAX)
    }
}
