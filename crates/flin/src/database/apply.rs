//! Applies log entries: new entries, and entries that the engine lost in a crash.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use flin_data::apply::{Apply, begin_replacing, record_version, replace_record, resolve_expiry};
use flin_data::command::{Command, Committed, Content};
use flin_data::keys::{
    Kind, Layout, PartitionState, RecordHeader, Space, ValuePointer, space_range,
};
use flin_data::operation::Reply;
use flin_storage::engine::{self, Edit, Engine, IndexEntry, Reader, WriteBatch};
use flin_storage::ids::{FeatureLevel, Timestamp};
use flin_storage::log::{INITIAL_TERM, Log, LogEdit};

use super::{Database, GROUP, Writer};
use crate::batch::{KeyWrite, NewValue, PARTITION};
use crate::error::{Error, Result};
use crate::hash_rows::WithHashRows;
use crate::options::Durability;
use crate::value_log::ValueDisk;

/// The number of bytes of log entries to read at a time during recovery.
const PAGE_BYTES: u64 = 1 << 20;

/// The minimum size of a value that stays in the log. Shorter values are stored in their records,
/// because a pointer would save little and cost a second read.
const LOGGED_VALUE_BYTES_MIN: usize = 256;
/// Values below this size are also stored in their records, provided that writers wait for a sync
/// anyway and [all keys fit](super::Dependencies::cached_keys_max) in the cache. Such values can
/// then be read from the cache without a copy.
const CACHED_VALUE_BYTES_MAX: usize = 4 << 10;

/// An entry that has been appended to the log.
pub(super) enum LoggedWrite {
    Batch(LoggedBatch),
    Command(Command),
}

pub(super) struct LoggedBatch {
    /// The writes, at most one per key.
    pub writes: Vec<KeyWrite>,
    /// The encoded entry. The value ranges in `writes` use offsets in which the entry's first byte
    /// is at `start`.
    pub data: Bytes,
    pub start: usize,
    pub stamp: Timestamp,
}

impl<D: ValueDisk> Database<D> {
    /// Replays the entries that the engine is missing, each at the level at which it was written.
    /// Their values are stored in the engine, not as pointers.
    pub(super) fn recover(&self, writer: &mut Writer) -> Result<()> {
        let log = &self.values.log;
        let PartitionState { applied, applied_term: term, .. } = writer.state.clone();
        let first = log.first_index(GROUP);
        let last = log.last_index(GROUP);

        if applied.next() < first {
            return Err(Error::unusable(format!(
                "the state ends at write {applied}, and the log begins at {first}: some of the \
                 data was removed or is damaged; restore the directory"
            )));
        }

        if applied > last {
            // In versions up to 0.3.0, a power failure with relaxed durability could lose the end
            // of the log after the engine had been flushed.
            let reset = log.write(&[LogEdit::Reset { group: GROUP, index: applied, term }]);
            reset.and_then(|()| log.sync()).map_err(Error::from_open_error)?;
        }

        if applied < last {
            self.upgrade(writer)?;
        }
        while writer.state.applied < last {
            let page = log.entries(GROUP, writer.state.applied.next(), last.next(), PAGE_BYTES);
            for entry in page.map_err(Error::from_open_error)? {
                let (level, command) = Command::decode_embedded(entry.data).map_err(|error| {
                    let index = entry.index;
                    Error::unusable(format!("write {index} in the log cannot be decoded: {error}"))
                })?;
                self.apply_command(&mut writer.state, level, command)
                    .map_err(Error::from_engine_open_error)?;
            }
        }

        self.clock.advance_to(writer.state.last_time);
        Ok(())
    }

    /// Prevents older versions from opening the directory, and removes the hash index that they
    /// maintained. Must run before the first new record is written.
    pub(super) fn upgrade(&self, writer: &mut Writer) -> Result<()> {
        if let Some(directory) = &self.directory {
            directory.raise_format().map_err(Error::try_later)?;
        }

        for range in [Space::Hash, Space::DatabaseHash].map(|space| space_range(PARTITION, space)) {
            if self.engine.has_any(&range.0, &range.1)? {
                self.engine.write(WriteBatch { edits: vec![Edit::delete_range(range)] })?;
            }
        }
        writer.is_upgraded = true;
        Ok(())
    }

    /// Applies the next entry, and returns the reply to its last write.
    pub(super) fn apply(&self, writer: &mut Writer, logged: LoggedWrite) -> Result<Reply> {
        Ok(match logged {
            LoggedWrite::Batch(batch) => self.apply_batch(&mut writer.state, batch)?,
            LoggedWrite::Command(command) => {
                self.apply_command(&mut writer.state, FeatureLevel::NEWEST_DATA_LEVEL, command)?
            }
        })
    }

    fn apply_command(
        &self,
        state: &mut PartitionState,
        level: FeatureLevel,
        command: Command,
    ) -> engine::Result<Reply> {
        let reader = WithHashRows(&self.engine);
        let mut rows = WriteBatch::default();
        let content = Content::Command(command);
        let entry = Committed { index: state.applied.next(), term: INITIAL_TERM, content };

        let mut run = Apply::begin(&reader, PARTITION, state.clone());
        let reply = run.embedded_entry(PARTITION, level, entry)?.pop();
        run.finish(&mut rows, |_, after| *state = after)?;
        self.engine.write_with_state(rows, (PARTITION, state))?;

        // Readers share the flag's cache line, so only a change is stored.
        if self.is_restoring.load(Ordering::Relaxed) != state.restore.is_running {
            self.is_restoring.store(state.restore.is_running, Ordering::Release);
        }
        Ok(reply.unwrap_or(Reply::Nil))
    }

    fn apply_batch(&self, state: &mut PartitionState, batch: LoggedBatch) -> engine::Result<Reply> {
        let LoggedBatch { writes, data, start, stamp } = batch;
        begin_replacing(state, stamp);
        let index = state.applied;
        let now = state.last_time;

        let is_cached = self.durability == Durability::Fsync && state.keys < self.cached_keys_max;
        let logged_bytes_min =
            if is_cached { CACHED_VALUE_BYTES_MAX } else { LOGGED_VALUE_BYTES_MIN };

        let mut place = None;
        let mut record = |NewValue { range, expiry, checksum, .. }, version| {
            let expires = resolve_expiry(expiry, None, now).expect("a batch has valid times");
            let value = &data[range.start - start..range.end - start];
            let is_long = value.len() >= logged_bytes_min;
            let place =
                is_long.then(|| *place.get_or_insert_with(|| self.values.keep(GROUP, index)));
            let pointer = place.flatten().map(|(segment, offset)| {
                let offset = offset + (range.start - start) as u32;
                let length = value.len() as u32;
                ValuePointer { segment, offset, length, checksum }.encode()
            });
            expires.is_none_or(|expires| expires > now).then(|| match pointer {
                Some(pointer) => string_record(Layout::Pointer, expires, version, &pointer),
                None => string_record(Layout::Plain, expires, version, value),
            })
        };

        // Prefetch for the lookups below. The row cache prefetches too, but only once it receives
        // the rows.
        if writes.len() > 1 {
            self.engine.prefetch(&mut writes.iter().map(|write| &write.key[..]));
        }

        let mut rows = WriteBatch { edits: Vec::with_capacity(writes.len()) };
        let mut reply = Reply::Nil;
        for KeyWrite { key, value } in writes {
            let record = value.and_then(|value| {
                let version = record_version(state, value.position);
                record(value, version)
            });
            reply = replace_record(&self.engine, (PARTITION, state), key, record, &mut rows)?;
        }

        let is_blind =
            |edit: &Edit| matches!(edit, Edit::Record { replaced: IndexEntry::UNKNOWN, .. });
        if rows.edits.iter().any(is_blind) {
            self.may_overcount.store(true, Ordering::SeqCst);
        }
        self.engine.write_with_state(rows, (PARTITION, state)).map(|()| reply)
    }
}

fn string_record(layout: Layout, expires: Option<Timestamp>, version: u64, value: &[u8]) -> Bytes {
    let header = RecordHeader { kind: Kind::String, expires, layout };
    let mut record = header.begin_record(Some(version), value.len());
    record.extend_from_slice(value);
    record.into()
}
