//! Replaces a key's record with a record that the caller has built. This is how an embedded
//! database sets and deletes keys (docs/internals/embedded.md).

use bytes::Bytes;

use crate::apply::element_changes::ElementChanges;
use crate::apply::ledger::version_at;
use crate::database::Database;
use crate::keys::{
    EngineKey, PartitionState, Record, RecordHeader, indexes, unreadable_record,
    user_key_from_data_key,
};
use crate::queue::state::has_several_shards;
use crate::refusal::Refusal;
use crate::reply::Reply;
use flin_storage::engine::{Edit, Engine, IndexEntry, Result, WriteBatch};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

/// Advances `state` to the next log entry, which has the timestamp `stamp` and only replaces
/// records.
pub fn begin_replacing(state: &mut PartitionState, stamp: Timestamp) {
    state.separate();
    state.applied = state.applied.next();
    state.last_time = state.last_time.max(stamp);
}

/// Returns the version for the record that the write at `position` in the current entry stores.
pub fn record_version(state: &PartitionState, position: u32) -> u64 {
    version_at(LogIndex(state.applied.0.wrapping_add(state.restore.index_offset)), position)
}

/// Stores the string `record` at the engine key `key`, or deletes the key if `record` is `None`.
/// The effect and the reply are the same as for a `Set` or `Delete` in an
/// [embedded entry](super::Apply::embedded_entry), except for the key count after a blind write.
/// `out` must not contain an edit for this key yet.
///
/// # Errors
/// Returns the engine's errors.
pub fn replace_record(
    engine: &dyn Engine,
    (partition, state): (PartitionId, &mut PartitionState),
    key: Bytes,
    record: Option<Bytes>,
    out: &mut WriteBatch,
) -> Result<Reply> {
    let name = user_key_from_data_key(&key);
    if record.is_some()
        && Database::of(name) == Database::DEFAULT
        && engine.allows_blind_write(&key)
    {
        state.keys += 1;
        out.edits.push(Edit::Record { key, value: record, replaced: IndexEntry::UNKNOWN });
        return Ok(Reply::Ok);
    }

    let old = engine.get(&key)?;
    let mut was_alive = false;
    if let Some(old) = &old {
        let (header, _) = RecordHeader::parse(old).ok_or_else(|| unreadable_record(partition))?;
        was_alive = header.expires.is_none_or(|expires| expires > state.last_time);

        // If the old value has elements, remove them along with its timer.
        if let Some(old) = header.has_elements().then(|| Record::parse(old)).flatten() {
            if was_alive && has_several_shards(&old)? {
                return Ok(Refusal::SpreadQueue.into());
            }
            let timer = old.first_timer().map(|at| EngineKey::Timer(at, name).to_bytes(partition));
            out.edits.extend(timer.map(|key| Edit::Delete { key }));
            let mut elements = ElementChanges::new(Some(&old));
            elements.clear();
            elements.write(name, engine, partition, out)?;
        }
    }

    state.add_keys(Database::of(name), i64::from(record.is_some()) - i64::from(old.is_some()));
    let reply = if record.is_some() { Reply::Ok } else { Reply::Int(was_alive.into()) };
    if old.is_some() || record.is_some() {
        let replaced = indexes::entry_of(old.as_deref());
        out.edits.push(Edit::Record { key, value: record, replaced });
    }
    Ok(reply)
}
