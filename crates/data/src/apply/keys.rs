//! Writes that apply to keys of any data type.

use bytes::Bytes;

use crate::apply::context::{ApplyContext, WriteResult};
use crate::apply::expiry::{holds, resolve};
use crate::database::Database;
use crate::database::operation::DatabaseWrite;
use crate::keys::{Kind, Layout, Record};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::chunks;
use crate::string::operation::{ExpireCondition, ExpireTime};
use crate::transaction::change::KeyChange;
use flin_storage::ids::Timestamp;

impl ApplyContext<'_> {
    pub(super) fn delete(&mut self, keys: &[Bytes]) -> WriteResult {
        keys.iter().try_for_each(|key| self.check_removable(key))?;
        let mut deleted = 0;
        for key in keys {
            if self.entry_without_value(key)?.remove() {
                deleted += 1;
                self.buffer.event_log.record(key, "del");
            }
        }
        Ok(Reply::from_size(deleted))
    }

    pub(super) fn rename(&mut self, from: &Bytes, to: &Bytes) -> WriteResult {
        let now = self.now();
        let buffer = &mut self.buffer;
        // Below feature level 3, a new key with the old name would share its namespace with the
        // renamed key.
        if !buffer.ledger.is_enabled() || buffer.ledger.is_optimistic {
            return Err(Refusal::NotInBatch.into());
        }

        let record = buffer.entry(from, now)?.record().cloned().ok_or(Refusal::NoSuchKey)?;
        let kinds = [Some(record.kind), buffer.entry_without_value(to, now)?.kind()];
        if kinds.iter().any(|kind| matches!(kind, Some(Kind::Queue | Kind::Topic))) {
            return Err(Refusal::WrongType.into());
        }
        if from == to {
            return Ok(Reply::Ok);
        }

        let mut target = buffer.entry_without_value(to, now)?;
        if record.kind == Kind::Stream && target.kind() == Some(Kind::Stream) {
            target.0.note_deleted_stream();
        }
        target.set(record.clone());
        buffer.move_elements(from, to, now)?;

        buffer.event_log.record(from, "rename_from");
        buffer.event_log.record(to, "rename_to");
        self.count_replaced_value(to, record.value.len());
        if record.kind == Kind::Stream {
            self.note_record(&record);
        }
        Ok(Reply::Ok)
    }

    pub(super) fn put_record(&mut self, key: Bytes, record: Record) -> WriteResult {
        self.check_removable(&key)?;
        self.note_record(&record);
        self.count_replaced_value(&key, record.value.len());

        let change = KeyChange { key, record: Some(record), clears: true, elements: Vec::new() };
        self.buffer.install(change, self.state.last_time)?;
        Ok(Reply::Ok)
    }

    pub(super) fn change_databases(&mut self, write: DatabaseWrite) -> WriteResult {
        match write {
            DatabaseWrite::Flush(only) => {
                let remaining = self.buffer.flush_if_all_selected(&Database::selected(only));
                let number = |database: &Database| Reply::Int(database.number().into());
                Ok(Reply::Array(remaining.iter().map(number).collect()))
            }
            DatabaseWrite::CountBytes => {
                if self.buffer.ledger.is_enabled() {
                    self.buffer.backfill_size()?;
                }
                Ok(Reply::Ok)
            }
            DatabaseWrite::Evict { keys, down_to_bytes, all_keys } => {
                let mut evicted = 0;
                for key in &keys {
                    if self.buffer.ledger.size.total().is_none_or(|bytes| bytes <= down_to_bytes) {
                        break;
                    }
                    let mut entry = self.entry_without_value(key)?;
                    if entry.0.record().is_some_and(|record| record.is_evictable(key, all_keys)) {
                        evicted += usize::from(entry.remove());
                        self.buffer.event_log.record(key, "evicted");
                    }
                }
                Ok(Reply::from_size(evicted))
            }
            DatabaseWrite::ResetTime { tolerance_ms } => {
                Ok(Reply::from_count(self.reset_time(tolerance_ms)))
            }
            DatabaseWrite::Remove(keys) => {
                for key in &keys {
                    self.entry_without_value(key)?.remove();
                }
                Ok(Reply::Ok)
            }
        }
    }

    pub(super) fn expire(
        &mut self,
        key: &Bytes,
        at: ExpireTime,
        condition: ExpireCondition,
    ) -> WriteResult {
        let now = self.now();
        let expires = resolve(at, now)?;
        let may_split = self.may_rebuild_values();
        let mut entry = self.entry(key)?;
        let Some(mut record) = entry.record().cloned() else { return Ok(Reply::Int(0)) };

        // A hash whose fields all expire can be evicted in the same way as a key that expires.
        let is_eviction = (at, condition) == (ExpireTime::At(0), ExpireCondition::XxLt);
        let old = if is_eviction { record.expires } else { record.key_expiry() };
        if !holds(condition, old, expires) {
            return Ok(Reply::Int(0));
        }

        if matches!(record.kind, Kind::Queue | Kind::Topic) {
            self.check_removable(key)?;
            entry = self.entry(key)?;
        } else if may_split && chunks::is_worth_splitting(&record, expires, now) {
            record = chunks::split(self, key)?;
            entry = self.entry(key)?;
        }

        if expires > now && record.field_expiries().is_some() {
            return self.set_hash_expiry(key, Some(expires));
        }

        let bytes = counted_bytes(&record);
        if record.expires != Some(expires) {
            entry.set_unless_expired(Record { expires: Some(expires), ..record }, now);
        }
        self.count_value_bytes(bytes);
        Ok(Reply::Int(1))
    }

    pub(super) fn persist(&mut self, key: &Bytes) -> WriteResult {
        let mut entry = self.entry(key)?;
        let expiring = entry.record().filter(|record| record.key_expiry().is_some());
        let Some(record) = expiring.cloned() else { return Ok(Reply::Int(0)) };
        if record.field_expiries().is_some() {
            return self.set_hash_expiry(key, None);
        }
        let bytes = counted_bytes(&record);
        entry.set(Record { expires: None, ..record });
        self.count_value_bytes(bytes);
        Ok(Reply::Int(1))
    }

    fn set_hash_expiry(&mut self, key: &Bytes, expires: Option<Timestamp>) -> WriteResult {
        if let Some(mut hash) = self.collection(key, Kind::Hash)? {
            hash.key_expiry = expires;
            hash.touch();
        }
        Ok(Reply::Int(1))
    }
}

/// Returns how many bytes count towards the command's limit when a record's expiry is changed. A
/// record in the block layout is short, so writes to it never count.
fn counted_bytes(record: &Record) -> usize {
    if record.layout == Layout::Blocks { 0 } else { record.value.len() }
}
