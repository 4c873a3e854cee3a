//! The write path, which leads to the log and from there to the engine.
//!
//! Every method that sets or deletes keys builds a [`Batch`]. The batch's log entry, checksums and
//! lookups are prepared before the write lock is taken. A condition is checked under the lock, and
//! only its effect is logged, so a replay never has to read a value from the value log. All other
//! methods run as state machine operations.

use std::mem;

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::keys::{RecordHeader, ValuePointer, user_key_from_data_key};
use flin_data::operation::{Expiry, Read, Refusal, Reply, Write};
use flin_storage::engine::{Engine, Reader};
use flin_storage::ids::LogIndex;
use flin_storage::log::{Entry, EntryKind, INITIAL_TERM, Log, LogEdit};

use super::apply::{LoggedBatch, LoggedWrite};
use super::read::counted_state;
use super::space::MEASURE_INTERVAL_BYTES;
use super::{Database, GROUP, Writer};
use crate::batch::{Batch, KeyWrite, bytes};
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::value_log::ValueDisk;

/// The approximate number of bytes that the log stores per entry in addition to the entry's data.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// A write request that a thread submits and waits for.
pub(super) enum Request {
    Batch(Batch, Condition),
    Operation(Write),
}

/// A precondition on the only key in a batch. If it does not hold, nothing is written.
pub(crate) enum Condition {
    /// No precondition, and the batch may contain several keys. The reply is the same as for a
    /// `Set` or `Delete` of the last key.
    Always,
    /// The key must not exist. The reply is `Ok` on success and `Nil` otherwise.
    Absent,
    /// The key must hold a string. The reply is the previous value on success and `Nil` otherwise.
    String,
    /// The key must have this value. The reply is `Ok` on success and the current value otherwise.
    Equal(Option<Bytes>),
}

impl Request {
    pub fn size_bytes(&self) -> usize {
        match self {
            Request::Batch(batch, _) => batch.command.size_bytes(),
            Request::Operation(write) => write.size_bytes(),
        }
    }

    /// Returns whether this request's outcome can only be decided after the `earlier` write has
    /// been applied.
    fn depends_on(&self, earlier: &LoggedWrite) -> bool {
        match (self, earlier) {
            (Request::Operation(_), _) => false,
            (_, LoggedWrite::Command(command))
                if matches!(command.writes[0], Write::Restore { .. }) =>
            {
                true
            }
            (Request::Batch(_, Condition::Always), _) => false,
            (Request::Batch(batch, _), LoggedWrite::Batch(earlier)) => earlier
                .writes
                .binary_search_by_key(&&batch.writes[0].key, |write| &write.key)
                .is_ok(),
            (Request::Batch(batch, _), LoggedWrite::Command(earlier)) => {
                let is_own = |key: &Bytes| key == user_key_from_data_key(&batch.writes[0].key);
                Write::written_keys(&earlier.writes).is_none_or(|keys| keys.iter().any(is_own))
            }
        }
    }
}

impl<D: ValueDisk> Database<D> {
    /// Sets and deletes keys. When it returns, the batch is as durable as the [`Durability`]
    /// setting guarantees.
    pub fn write_batch(&self, mut batch: Batch, condition: Condition) -> Result<Reply> {
        batch.seal()?;

        let mut values = batch.writes.iter().filter_map(|write| write.value.as_ref());
        let has_values = values.clone().next().is_some();
        let _admission = self.admit(has_values.then(|| batch.command.size_bytes()))?;
        if values.any(|value| value.expiry != Expiry::None) {
            self.follow_system_clock()?;
        }

        // A blind write does not read from disk, so it needs no preload. Looking it up in the index
        // here would contend for the index's locks with the thread that is writing.
        let is_blind = |write: &KeyWrite| {
            write.value.is_some()
                && matches!(condition, Condition::Always)
                && self.engine.has_plain_record_or_none(&write.key)
        };
        self.engine.preload(
            &mut batch.writes.iter().filter(|write| !is_blind(write)).map(|write| &write.key[..]),
        )?;
        self.submit(Request::Batch(batch, condition))
    }

    /// Works like `write_batch`, but executes a state machine operation. The operation must not
    /// need the value of a long string.
    pub fn write(&self, write: Write) -> Result<Reply> {
        write.check()?;
        let _admission = self.admit(write.grows().then(|| write.size_bytes()))?;
        self.follow_system_clock()?;
        Ok(self.submit(Request::Operation(write))?.accepted()?)
    }

    /// Rewrites values. Each item has the engine key of a record, the value's old pointer and the
    /// value, which is rewritten only if the record still contains that pointer. Afterwards, none
    /// of the records contains its old pointer.
    pub fn rewrite(&self, values: &[(Bytes, ValuePointer, Bytes)]) -> Result<()> {
        self.engine.preload(&mut values.iter().map(|(key, ..)| &key[..]))?;

        self.with_writer_for_bytes(values.iter().map(|(.., value)| value.len()).sum(), |writer| {
            let mut batch = Batch::new();
            for (key, pointer, value) in values {
                let record = self
                    .engine
                    .get(key)?
                    .filter(|record| ValuePointer::of(record) == Some(*pointer));
                if let Some((header, _)) = record.as_deref().and_then(RecordHeader::parse) {
                    let expiry =
                        header.expires.map_or(Expiry::None, |at| Expiry::At(at.0.cast_signed()));
                    batch.put(user_key_from_data_key(key), Some(value), expiry);
                }
            }

            if !batch.is_empty() {
                self.commit(writer, Request::Batch(batch, Condition::Always))?;
            }
            Ok(())
        })?;

        values.iter().for_each(|(key, ..)| self.engine.release(key));
        Ok(())
    }

    /// Resets the state machine's key count if the database is empty but some keys were counted
    /// twice. A restore requires the count to be zero.
    pub fn reset_count_if_empty(&self) -> Result<()> {
        self.with_writer(|writer| {
            if writer.state.keys > 0 && self.with_lasting_snapshot(counted_state)?.keys == 0 {
                self.commit(writer, Request::Operation(Write::Flush))?;
            }
            Ok(())
        })
    }

    fn submit(&self, request: Request) -> Result<Reply> {
        match self.durability {
            Durability::Fsync => self.group_commit.write(request.size_bytes(), request, |group| {
                self.with_writer(|writer| self.commit_durably(writer, group))
            }),
            // There is no sync to share, and waiting for another thread would cost more than the
            // write itself.
            Durability::Relaxed => self
                .with_writer_for_bytes(request.size_bytes(), |writer| self.commit(writer, request)),
        }
    }

    pub(super) fn commit(&self, writer: &mut Writer, request: Request) -> Result<Reply> {
        let (logged, reply) = self.log(writer, request, 0)?;
        let applied = logged.map_or(Ok(Reply::Nil), |logged| self.apply(writer, logged))?;
        Ok(reply.unwrap_or(applied))
    }

    /// Logs a group of requests, syncs the log, and applies them. The log is synced only once
    /// unless the requests depend on each other.
    fn commit_durably(
        &self,
        writer: &mut Writer,
        group: Vec<Request>,
    ) -> Result<Vec<Result<Reply>>> {
        let mut replies = Vec::new();
        let mut unsynced = Vec::<(usize, LoggedWrite)>::new();
        let mut group = group.into_iter().peekable();

        while let Some(request) = group.next() {
            let reply = self.log(writer, request, unsynced.len()).map(|(logged, reply)| {
                unsynced.extend(logged.map(|logged| (replies.len(), logged)));
                reply
            });
            if let Err(error @ Error::Stopped(_)) = reply {
                return Err(error);
            }
            replies.push(reply);

            // Sync and apply at the end of the group, or earlier if the next request needs to see
            // the effect of an unapplied write.
            let next = group.peek();
            if unsynced
                .iter()
                .any(|(_, earlier)| next.is_none_or(|following| following.depends_on(earlier)))
            {
                self.sync()?;
                for (at, logged) in mem::take(&mut unsynced) {
                    let applied = self.apply(writer, logged)?;
                    if let Ok(reply) = &mut replies[at] {
                        reply.get_or_insert(applied);
                    }
                }
            }
        }

        Ok(replies
            .into_iter()
            .map(|reply| reply.map(|decided| decided.expect("all are applied")))
            .collect())
    }

    /// Appends the log entry for `request`, if the request has any effect. `unapplied` is the
    /// number of entries that have been logged but not applied yet. Returns the logged write and
    /// the reply from checking the request's condition.
    fn log(
        &self,
        writer: &mut Writer,
        request: Request,
        unapplied: usize,
    ) -> Result<(Option<LoggedWrite>, Option<Reply>)> {
        let stamp = self.clock.now();
        let (data, logged, reply) = match request {
            Request::Operation(write) => {
                let command = Command { stamp, writes: vec![write] };
                (command.encode_embedded(), LoggedWrite::Command(command), None)
            }
            Request::Batch(..) if writer.state.restore.is_running => {
                return Err(Refusal::Restoring.into());
            }
            Request::Batch(batch, condition) => {
                let (holds, reply) = self.check(&batch, condition)?;
                if !holds {
                    return Ok((None, reply));
                }
                let (data, start) = batch.command.finish(stamp);
                let logged = LoggedBatch { writes: batch.writes, data: data.clone(), start, stamp };
                (data, LoggedWrite::Batch(logged), reply)
            }
        };

        if !writer.is_upgraded {
            self.upgrade(writer)?;
        }
        writer.unmeasured_bytes += data.len() + ENTRY_OVERHEAD_BYTES;
        if writer.unmeasured_bytes >= MEASURE_INTERVAL_BYTES {
            writer.unmeasured_bytes = 0;
            self.note_log_growth();
        }

        let index = LogIndex(writer.state.applied.next().0 + unapplied as u64);
        let entries = vec![Entry { index, term: INITIAL_TERM, kind: EntryKind::Command, data }];
        let append = [LogEdit::Append { group: GROUP, entries }];
        self.retry_while_full(|| self.check_log(self.values.log.write(&append)))?;
        Ok((Some(logged), reply))
    }

    /// Returns whether `condition` holds, and the reply that results from checking it.
    fn check(&self, batch: &Batch, condition: Condition) -> Result<(bool, Option<Reply>)> {
        let key = || &batch.writes[0].key;
        let (holds, found) = match &condition {
            Condition::Always => return Ok((true, None)),
            Condition::Absent => {
                let exists = Read::Exists { keys: vec![bytes(user_key_from_data_key(key()))] };
                (self.read_header(&exists)? == Reply::Int(0), None)
            }
            Condition::String => self.get(key()).map(|found| (found.is_some(), found))?,
            Condition::Equal(expected) => {
                self.get(key()).map(|found| (found == *expected, found))?
            }
        };

        let is_ok = holds && !matches!(condition, Condition::String);
        Ok((holds, Some(if is_ok { Reply::Ok } else { found.map_or(Reply::Nil, Reply::Bytes) })))
    }
}
