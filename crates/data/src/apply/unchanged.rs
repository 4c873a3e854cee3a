//! Prevents a write that changes no value from changing its key's version.
//!
//! In Flin, `WATCH` aborts when a key gets a new version, whereas Redis aborts only on an actual
//! change. Most operations leave a record alone if they have nothing to do. A few give it a new
//! version anyway, and must keep doing so, because followers on older versions and archived logs
//! rely on the resulting rows. The node that executes such a write therefore checks first whether
//! it changes anything, and neither logs nor applies it if it does not.

use bytes::Bytes;

use crate::apply::context::ApplyContext;
use crate::apply::is_locked;
use crate::keys::{Kind, Record};
use crate::operation::{MembersWrite, StreamWrite, StringWrite, Trim, TrimStrategy, Write};
use crate::refusal::check_level;
use crate::reply::Reply;
use crate::{stream, string};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

impl ApplyContext<'_> {
    /// Returns the reply to `write` if the write must be skipped, either because it would only
    /// change a version or because it needs a higher feature level than the command has. This check
    /// changes no rows or counts, so followers do not need to know about it.
    pub(crate) fn skip_if_unchanged(&mut self, write: &mut Write) -> Result<Option<Reply>> {
        if let Err(refusal) = check_level(self.buffer.ledger.level, write.required_level()) {
            return Ok(Some(refusal.into()));
        }

        // Set members have no values, so `if_absent` gives the same result and needs no check for
        // changes.
        if let Write::Members { kind: Kind::Set, write, .. } = write
            && let MembersWrite::Put { if_absent, .. } = write
        {
            *if_absent = true;
        }

        match &*write {
            Write::Delete { keys } if keys.is_empty() => Ok(Some(Reply::Int(0))),
            Write::String { key, write: StringWrite::BitFields(actions) } => {
                let Some(record) = self.writable_record(write, key, Kind::String)? else {
                    return Ok(None);
                };
                string::update::reply_if_unchanged(self, key, record, actions)
            }
            Write::Stream {
                key,
                write: StreamWrite::Trim(Trim { keep: TrimStrategy::From(first), .. }),
            } => {
                let is_unchanged = self.writable_record(write, key, Kind::Stream)?.is_some()
                    && !stream::apply::has_entry_before(self, key, *first)?;
                Ok(is_unchanged.then_some(Reply::Int(0)))
            }
            _ => Ok(None),
        }
    }

    /// Drops the keys that have no record from the list of keys to delete. Job queues delete
    /// several such keys for every job. Dropping them saves space in the buffer and the log, and
    /// saves followers a lookup. None of the `keys` may be locked.
    pub(crate) fn drop_absent_keys(&mut self, keys: &mut Vec<Bytes>) -> Result<()> {
        if !self.accepts_writes() {
            return Ok(());
        }

        let mut kept = 0;
        for position in 0..keys.len() {
            if self.buffer.has_record(&keys[position])? {
                keys.swap(kept, position);
                kept += 1;
            }
        }
        keys.truncate(kept);
        Ok(())
    }

    /// Returns whether the partition would apply a write to unlocked keys.
    fn accepts_writes(&self) -> bool {
        self.state.is_writable() && !self.command.has_hit_lock
    }

    /// Returns the record at `key` if it has type `kind` and has not expired, and the partition
    /// accepts `write`.
    fn writable_record(
        &mut self,
        write: &Write,
        key: &Bytes,
        kind: Kind,
    ) -> Result<Option<Record>> {
        if !self.accepts_writes() || is_locked(self.state, write) {
            return Ok(None);
        }

        // Look up the key at time 0, because only a logged write may remove an expired record.
        let now = self.now();
        let entry = self.buffer.entry(key, Timestamp(0))?;
        Ok(entry.record().filter(|record| record.kind == kind && !record.is_due(now)).cloned())
    }
}
