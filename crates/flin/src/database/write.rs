//! The path of a write: to the log, and from there to the engine.
//!
//! Every method that sets or deletes keys makes a [`Batch`]. Its entry, its checksums and its
//! lookups come before the writers' lock. A condition is checked under the lock, and only its
//! effect is logged, so a replay never needs a value in the log. All other methods are operations
//! of the state machine.

use std::mem;

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::keys::{RecordHeader, ValuePointer, user_key_of_data};
use flin_data::operation::{Expiry, Read, Refusal, Reply, Write};
use flin_storage::engine::{Engine, Reader};
use flin_storage::ids::{FeatureLevel, LogIndex};
use flin_storage::log::{Entry, EntryKind, INITIAL_TERM, Log, LogEdit};

use super::apply::{LoggedBatch, LoggedWrite};
use super::read::counted_state;
use super::space::MEASURE_INTERVAL_BYTES;
use super::{Database, GROUP, Writer};
use crate::batch::{Batch, KeyWrite, bytes};
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::value_log::ValueDisk;

/// About what the log stores for an entry in addition to its data.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// What a thread waits for.
pub(super) enum Request {
    Batch(Batch, Condition),
    Operation(Write),
}

/// What the only key of a batch has to be, or else nothing is written.
pub(crate) enum Condition {
    /// Anything, and the batch may have more keys. The reply is that of a `Set` or a `Delete` of
    /// the last one.
    Always,
    /// The reply is `Ok`, or else `Nil`.
    Absent,
    /// The reply is its value, or else `Nil`.
    String,
    /// The reply is `Ok`, or else its value.
    Equal(Option<Bytes>),
}

impl Request {
    pub fn size_bytes(&self) -> usize {
        match self {
            Request::Batch(batch, _) => batch.command.size_bytes(),
            Request::Operation(write) => write.size_bytes(),
        }
    }

    /// Whether its outcome has to be decided after that of the `earlier` write is known.
    fn depends_on(&self, earlier: &LoggedWrite) -> bool {
        match (self, earlier) {
            (Request::Operation(_), _) => false,
            (_, LoggedWrite::Command(it)) if matches!(it.writes[0], Write::Restore { .. }) => true,
            (Request::Batch(_, Condition::Always), _) => false,
            (Request::Batch(batch, _), LoggedWrite::Batch(earlier)) => {
                earlier.writes.binary_search_by_key(&&batch.writes[0].key, |it| &it.key).is_ok()
            }
            (Request::Batch(batch, _), LoggedWrite::Command(earlier)) => {
                let is_own = |key: &Bytes| key == user_key_of_data(&batch.writes[0].key);
                Write::written_keys(&earlier.writes).is_none_or(|keys| keys.iter().any(is_own))
            }
        }
    }
}

impl<D: ValueDisk> Database<D> {
    /// Sets and deletes keys. On return that is as durable as [`Durability`] says.
    pub fn write_batch(&self, mut batch: Batch, condition: Condition) -> Result<Reply> {
        batch.seal()?;

        let mut values = batch.writes.iter().filter_map(|write| write.value.as_ref());
        let _admission = match values.clone().next() {
            Some(_) => self.admit(batch.command.size_bytes())?,
            None => self.admit_deletion()?,
        };
        if values.any(|value| value.expiry != Expiry::None) {
            self.follow_system_clock()?;
        }

        // Such a write needs no disk. A look into the index here would take its locks from the
        // thread that writes.
        let is_blind = |write: &KeyWrite| {
            write.value.is_some()
                && matches!(condition, Condition::Always)
                && self.engine.has_plain_record_or_none(&write.key)
        };
        self.engine
            .preload(&mut batch.writes.iter().filter(|it| !is_blind(it)).map(|it| &it.key[..]))?;
        self.submit(Request::Batch(batch, condition))
    }

    /// The same for an operation of the state machine. It must not need the value of a long string.
    pub fn write(&self, write: Write) -> Result<Reply> {
        write.check()?;
        let _admission =
            if write.grows() { self.admit(write.size_bytes())? } else { self.admit_deletion()? };
        self.follow_system_clock()?;
        Ok(self.submit(Request::Operation(write))?.accepted()?)
    }

    /// Sets each value again whose record, at that engine key, still has that pointer. None of the
    /// records has it afterwards.
    pub fn rewrite(&self, values: &[(Bytes, ValuePointer, Bytes)]) -> Result<()> {
        self.engine.preload(&mut values.iter().map(|(key, ..)| &key[..]))?;
        self.with_writer_of(values.iter().map(|(.., value)| value.len()).sum(), |writer| {
            let mut batch = Batch::new();
            for (key, pointer, value) in values {
                let record =
                    self.engine.get(key)?.filter(|it| ValuePointer::of(it) == Some(*pointer));
                if let Some((header, _)) = record.as_deref().and_then(RecordHeader::parse) {
                    let expiry =
                        header.expires.map_or(Expiry::None, |at| Expiry::At(at.0.cast_signed()));
                    batch.put(user_key_of_data(key), Some(value), expiry);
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

    /// Lets the state machine know if the database is empty although it has counted some keys
    /// twice. A restore needs that.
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
            // There is no sync to share, and a thread that waits for another one costs more than
            // its write.
            Durability::Relaxed => {
                self.with_writer_of(request.size_bytes(), |writer| self.commit(writer, request))
            }
        }
    }

    pub(super) fn commit(&self, writer: &mut Writer, request: Request) -> Result<Reply> {
        let (logged, reply) = self.log(writer, request, 0)?;
        let applied = logged.map_or(Ok(Reply::Nil), |logged| self.apply(writer, logged))?;
        Ok(reply.unwrap_or(applied))
    }

    /// Logs requests, syncs the log once unless they depend on each other, and applies them.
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

            let next = group.peek();
            if unsynced.iter().any(|(_, earlier)| next.is_none_or(|it| it.depends_on(earlier))) {
                self.sync()?;
                for (at, logged) in mem::take(&mut unsynced) {
                    let applied = self.apply(writer, logged)?;
                    if let Ok(reply) = &mut replies[at] {
                        reply.get_or_insert(applied);
                    }
                }
            }
        }
        Ok(replies.into_iter().map(|reply| reply.map(|it| it.expect("all are applied"))).collect())
    }

    /// Appends the entry of `request`, if it has an effect, after so many `unapplied` ones. Also
    /// returns the reply of its condition.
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
                (command.encode(), LoggedWrite::Command(command), None)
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
            self.upgrade(writer, FeatureLevel::FIRST)?;
        }
        writer.unmeasured_bytes += data.len() + ENTRY_OVERHEAD_BYTES;
        if writer.unmeasured_bytes >= MEASURE_INTERVAL_BYTES {
            writer.unmeasured_bytes = 0;
            self.note_log_growth();
        }

        let index = LogIndex(writer.state.applied.next().0 + unapplied as u64);
        let entries = vec![Entry { index, term: INITIAL_TERM, kind: EntryKind::Command, data }];
        self.check_log(self.values.log.write(&[LogEdit::Append { group: GROUP, entries }]))?;
        Ok((Some(logged), reply))
    }

    /// Whether `condition` holds, and its reply.
    fn check(&self, batch: &Batch, condition: Condition) -> Result<(bool, Option<Reply>)> {
        let key = || &batch.writes[0].key;
        let (holds, found) = match &condition {
            Condition::Always => return Ok((true, None)),
            Condition::Absent => {
                let exists = Read::Exists { keys: vec![bytes(user_key_of_data(key()))] };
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
