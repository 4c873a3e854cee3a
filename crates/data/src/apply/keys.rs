//! Writes that work on keys of every data type.

use bytes::Bytes;

use crate::apply::context::ApplyContext;
use crate::apply::expiry::{holds, resolve};
use crate::database::Database;
use crate::database::operation::DatabaseWrite;
use crate::keys::{Kind, Layout, Record};
use crate::queue::state::has_several_shards;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::operation::{ExpireCondition, ExpireTime};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

pub(super) fn delete(context: &mut ApplyContext<'_>, keys: &[Bytes]) -> Result<Reply> {
    let now = context.now();
    for key in keys {
        if context.is_sharded_queue(key)? {
            return Ok(Refusal::SpreadQueue.into());
        }
    }
    let mut deleted = 0;
    for key in keys {
        if context.buffer.entry_without_value(key, now)?.remove() {
            deleted += 1;
            context.buffer.event_log.record(key, "del");
        }
    }
    Ok(Reply::of_size(deleted))
}

pub(super) fn rename(context: &mut ApplyContext<'_>, from: &Bytes, to: &Bytes) -> Result<Reply> {
    let (now, buffer) = (context.now(), &mut context.buffer);
    // A new key of a lower level would share the namespace of the renamed one.
    if !buffer.ledger.is_kept() || buffer.ledger.is_workspace {
        return Ok(Refusal::NotInBatch.into());
    }
    let Some(record) = buffer.entry(from, now)?.record().cloned() else {
        return Ok(Refusal::NoSuchKey.into());
    };
    let kinds = [Some(record.kind), buffer.entry_without_value(to, now)?.kind()];
    if kinds.iter().any(|kind| matches!(kind, Some(Kind::Queue | Kind::Topic))) {
        return Ok(Refusal::WrongType.into());
    }
    if from == to {
        return Ok(Reply::Ok);
    }

    let bytes = record.value.len();
    buffer.entry_without_value(to, now)?.set(record.clone());
    buffer.move_elements(from, to, now)?;

    buffer.event_log.record(from, "rename_from");
    buffer.event_log.record(to, "rename_to");
    context.count_replaced_value(to, bytes);
    if record.kind == Kind::Stream {
        context.note_record(&record);
    }
    Ok(Reply::Ok)
}

pub(super) fn change_databases(
    context: &mut ApplyContext<'_>,
    write: DatabaseWrite,
) -> Result<Reply> {
    match write {
        DatabaseWrite::Flush(only) => {
            let remaining = context.buffer.flush_unless_shared(&Database::selected(only));
            let number = |database: &Database| Reply::Int(database.number().into());
            Ok(Reply::Array(remaining.iter().map(number).collect()))
        }
        DatabaseWrite::CountBytes => {
            if context.buffer.ledger.is_kept() {
                context.buffer.count_bytes()?;
            }
            Ok(Reply::Ok)
        }
        DatabaseWrite::Evict { keys, down_to_bytes, all_keys } => {
            let (now, mut evicted) = (context.now(), 0);
            for key in &keys {
                if context.buffer.ledger.size.total().is_none_or(|bytes| bytes <= down_to_bytes) {
                    break;
                }
                let mut entry = context.buffer.entry_without_value(key, now)?;
                if entry.0.record().is_some_and(|record| record.is_evictable(key, all_keys)) {
                    evicted += usize::from(entry.remove());
                    context.buffer.event_log.record(key, "evicted");
                }
            }
            Ok(Reply::of_size(evicted))
        }
        DatabaseWrite::ResetTime { tolerance_ms } => {
            Ok(Reply::of_count(context.reset_time(tolerance_ms)))
        }
        DatabaseWrite::Remove(keys) => {
            let now = context.now();
            for key in &keys {
                context.buffer.entry_without_value(key, now)?.remove();
            }
            Ok(Reply::Ok)
        }
    }
}

pub(super) fn expire(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    at: ExpireTime,
    condition: ExpireCondition,
) -> Result<Reply> {
    let now = context.now();
    let expires = match resolve(at, now) {
        Ok(expires) => expires,
        Err(refusal) => return Ok(refusal.into()),
    };
    let mut entry = context.buffer.entry(key, now)?;
    let Some(record) = entry.record().cloned() else { return Ok(Reply::Int(0)) };
    // A hash whose fields all expire can be evicted like a key that does.
    let is_eviction = (at, condition) == (ExpireTime::At(0), ExpireCondition::XxLt);
    if !holds(condition, if is_eviction { record.expires } else { record.key_expiry() }, expires) {
        return Ok(Reply::Int(0));
    }
    if has_several_shards(&record)? {
        return Ok(Refusal::SpreadQueue.into());
    }
    if expires > now && record.field_expiries().is_some() {
        return set_hash_expiry(context, key, Some(expires));
    }
    let bytes = counted_bytes(&record);
    if record.expires != Some(expires) {
        entry.set_unless_due(Record { expires: Some(expires), ..record }, now);
    }
    context.count_value_bytes(bytes);
    Ok(Reply::Int(1))
}

pub(super) fn persist(context: &mut ApplyContext<'_>, key: &Bytes) -> Result<Reply> {
    let now = context.now();
    let mut entry = context.buffer.entry(key, now)?;
    let Some(record) = entry.record().filter(|record| record.key_expiry().is_some()).cloned()
    else {
        return Ok(Reply::Int(0));
    };
    if record.field_expiries().is_some() {
        return set_hash_expiry(context, key, None);
    }
    let bytes = counted_bytes(&record);
    entry.set(Record { expires: None, ..record });
    context.count_value_bytes(bytes);
    Ok(Reply::Int(1))
}

/// What a new expiry counts against the limit of a command. A record with blocks is short, and no write of it counts.
fn counted_bytes(record: &Record) -> usize {
    if record.layout == Layout::Blocks { 0 } else { record.value.len() }
}

fn set_hash_expiry(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    expires: Option<Timestamp>,
) -> Result<Reply> {
    if let Some(mut hash) = context.collection(key, Kind::Hash)? {
        hash.key_expiry = expires;
        hash.touch();
    }
    Ok(Reply::Int(1))
}
