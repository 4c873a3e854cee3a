//! The view of a partition that the reads of all data types share.

use crate::apply::write_buffer::PartitionBuffer;
use crate::keys::removals::{PendingRemovals, Removals, Since};
use crate::keys::{EngineKey, Kind, PartitionState, Record, indexes};
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::{EngineError, Reader};
use flin_storage::ids::{PartitionId, Timestamp};

/// The reason a read did not produce a reply.
#[derive(derive_more::From)]
pub(crate) enum ReadError {
    /// A key has expired according to the reader's clock, but not according to the partition's
    /// time.
    #[from(skip)]
    ExpireFirst,
    Refused(Refusal),
    Engine(EngineError),
}

pub(crate) type ReadResult<T = Reply> = Result<T, ReadError>;

/// A view of a partition at a single point in time.
pub(crate) struct PartitionView<'a> {
    pub reader: &'a dyn Reader,
    /// The buffered changes that are not visible through `reader` yet. Only reads that name their
    /// keys see these changes.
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

    /// Returns a key's record, or `None` if the key is absent or has expired.
    pub fn record(&self, key: &[u8]) -> ReadResult<Option<Record>> {
        self.unless_expired(self.stored_record(key)?)
    }

    fn unless_expired(&self, record: Option<Record>) -> ReadResult<Option<Record>> {
        match record {
            Some(record) if self.has_expired(record.expires)? => Ok(None),
            record => Ok(record),
        }
    }

    /// Works like [`PartitionView::record`], but may omit a long value. The value's length is then
    /// returned along with the record.
    pub fn record_without_value(&self, key: &[u8]) -> ReadResult<Option<(Record, Option<usize>)>> {
        let with_value = |record: Record| (record, None);
        if self.buffer.is_some() {
            return Ok(self.record(key)?.map(with_value));
        }

        let row_key = EngineKey::Data(key).to_bytes(self.partition);
        let Some(entry) = self.reader.entry_if_long(&row_key)? else {
            return Ok(self.unless_expired(self.record_at(&row_key)?)?.map(with_value));
        };

        let record = Record::read(&entry, self.partition)?.without_value();
        Ok((!self.has_expired(record.expires)?).then(|| (record, indexes::record_bytes(&entry))))
    }

    /// Returns a key's version. See [`Read::Version`](crate::operation::Read::Version).
    pub fn mark(&self, key: &[u8]) -> ReadResult<u64> {
        match self.stored_record(key)? {
            Some(record) if !self.has_expired(record.expires)? => Ok(record.mark()),
            expired => Ok(self.removals().absent_mark(key, expired.as_ref())?),
        }
    }

    /// Returns `mark` if the key is unchanged since it had that version, and its version otherwise.
    pub fn mark_since(&self, key: &[u8], mark: u64) -> ReadResult<u64> {
        let expired = match self.stored_record(key)? {
            Some(record) if !self.has_expired(record.expires)? => return Ok(record.mark()),
            expired => expired,
        };

        match self.removals().since(key, expired.as_ref(), mark)? {
            Since::Unchanged => Ok(mark),
            Since::Changed => Ok(self.removals().absent_mark(key, expired.as_ref())?),
            Since::Unknown => Err(Refusal::WatchUnknown.into()),
        }
    }

    fn removals(&self) -> Removals<'_> {
        let pending = self.buffer.map_or(PendingRemovals::NONE, |buffer| &buffer.ledger.removals);
        Removals { reader: self.reader, partition: self.partition, pending }
    }

    fn stored_record(&self, key: &[u8]) -> Result<Option<Record>, EngineError> {
        if let Some(buffer) = self.buffer {
            return buffer.record(key);
        }
        self.record_at(&EngineKey::Data(key).to_bytes(self.partition))
    }

    fn record_at(&self, row_key: &[u8]) -> Result<Option<Record>, EngineError> {
        let row = self.reader.get(row_key)?;
        row.map(|row| Record::read(&row, self.partition)).transpose()
    }

    /// Like [`PartitionView::record`], but fails if the key holds another data type.
    pub fn record_of_kind(&self, key: &[u8], kind: Kind) -> ReadResult<Option<Record>> {
        match self.record(key)? {
            Some(record) if record.kind != kind => Err(Refusal::WrongType.into()),
            record => Ok(record),
        }
    }

    /// Returns whether a record with this expiry has expired and should be treated as absent.
    ///
    /// # Errors
    /// Returns [`ReadError::ExpireFirst`] if the replicas do not agree on the answer yet.
    pub fn has_expired(&self, expires: Option<Timestamp>) -> ReadResult<bool> {
        match expires {
            Some(expires) if expires <= self.state.last_time => Ok(true),
            Some(expires) if expires <= self.now => Err(ReadError::ExpireFirst),
            _ => Ok(false),
        }
    }

    /// Returns the number of milliseconds until `expires`.
    pub fn ttl_ms(&self, expires: Timestamp) -> i64 {
        i64::try_from(expires.0.saturating_sub(self.now.0)).unwrap_or(i64::MAX)
    }
}
