//! Keeps a write that changes no value from changing the version of its key.
//!
//! `WATCH` aborts for a new version, and Redis only for a change. Most operations leave a record
//! alone if they have nothing to do. A few give it a new version anyway, and must keep doing so,
//! because followers of older versions and archived logs rely on their rows. So the node that
//! executes such a write first checks for a change, and otherwise neither logs nor applies it.

use bytes::Bytes;

use crate::apply::context::ApplyContext;
use crate::apply::is_locked;
use crate::keys::{Kind, Record};
use crate::operation::{MembersWrite, StreamWrite, StringWrite, Trim, TrimStrategy, Write};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::{stream, string};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

impl ApplyContext<'_> {
    /// Returns the reply of `write` if it must not be applied, because it would change nothing but
    /// a version, or is newer than the command. This changes no row and no count, so followers need
    /// not know of it.
    pub(crate) fn skip_if_unchanged(&mut self, write: &mut Write) -> Result<Option<Reply>> {
        if !self.allows_format_4() && write.is_of_level_4() {
            return Ok(Some(Refusal::NeedsUpgrade.into()));
        }

        // Members of a set have no values. So this form has the same result, and needs no look.
        if let Write::Members { kind: Kind::Set, write, .. } = write
            && let MembersWrite::Put { if_absent, .. } = write
        {
            *if_absent = true;
        }

        match &*write {
            Write::Delete { keys } if keys.is_empty() => Ok(Some(Reply::Int(0))),
            Write::String { key, write: StringWrite::BitFields(actions) } => {
                let Some(record) = self.target(write, key, Kind::String)? else { return Ok(None) };
                string::update::reply_if_unchanged(self, key, record, actions)
            }
            Write::Stream {
                key,
                write: StreamWrite::Trim(Trim { keep: TrimStrategy::From(first), .. }),
            } => {
                let is_unchanged = self.target(write, key, Kind::Stream)?.is_some()
                    && !stream::apply::has_entry_before(self, key, *first)?;
                Ok(is_unchanged.then_some(Reply::Int(0)))
            }
            _ => Ok(None),
        }
    }

    /// Takes the keys that have no record out of a deletion. Job queues delete several such keys
    /// with each job. They then need no room in the buffer or the log, and no look of a follower.
    /// None of the `keys` may be locked.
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

    /// Whether the partition would apply a write of keys that are not locked.
    fn accepts_writes(&self) -> bool {
        self.state.is_writable() && !self.command.has_met_lock
    }

    /// The record at `key` if it is of `kind` and alive, and the partition accepts `write`.
    fn target(&mut self, write: &Write, key: &Bytes, kind: Kind) -> Result<Option<Record>> {
        if !self.accepts_writes() || is_locked(self.state, write) {
            return Ok(None);
        }

        // Only a logged write may remove a record that has expired.
        let now = self.now();
        let entry = self.buffer.entry(key, Timestamp(0))?;
        Ok(entry.record().filter(|record| record.kind == kind && !record.is_due(now)).cloned())
    }
}
