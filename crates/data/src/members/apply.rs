//! Applies writes to hashes and sets.

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::{ApplyContext, WriteResult, result_to_reply};
use crate::apply::expiry::{holds, resolve};
use crate::collection::Elements;
use crate::keys::Kind;
use crate::legacy;
use crate::limits::{KEY_BYTES_MAX, REPLY_BYTES_MAX};
use crate::members::expiry::apply::ExpiringHash;
use crate::members::expiry::layout::{EXPIRY_MAX, RESERVED};
use crate::members::layout::{decode, element_of};
use crate::members::operation::{MemberPart, MembersWrite, NO_EXPIRY, NO_FIELD};
use crate::members::random::Sampler;
use crate::members::read;
use crate::members::table::MemberTable;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::apply::integer;
use crate::string::float::LongDouble;
use crate::string::operation::{ExpireCondition, ExpireTime};
use flin_storage::engine::Result;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    kind: Kind,
    write: MembersWrite,
) -> WriteResult {
    let now = context.now();
    let collection = context.collection(key, kind)?.ok_or(Refusal::WrongType)?;
    let mut members = MemberTable::open(collection, now)?;
    let prepared = prepare(&mut members.rows, kind, &write);
    let reply = result_to_reply(prepared.and_then(|()| apply_write(&mut members, write)))?;
    if members.finish()? > 0 {
        context.buffer.event_log.record(key, "hexpired");
    }
    Ok(reply)
}

/// Prepares a hash for a write if any of its fields expire or are about to be given an expiry.
fn prepare(hash: &mut ExpiringHash<'_>, kind: Kind, write: &MembersWrite) -> WriteResult<()> {
    let sets_expiry = matches!(write, MembersWrite::Expire { .. });
    if !sets_expiry && hash.collection.field_expiries.is_none() {
        return Ok(());
    }
    if kind != Kind::Hash || matches!(write, MembersWrite::Pop { .. }) {
        return Err(Refusal::WrongType.into());
    }

    let fields: Vec<Bytes> = write.members().map(|member| element_of(member)).collect();
    if fields.iter().any(|field| field.starts_with(RESERVED)) {
        return Err(Refusal::ReservedField.into());
    }

    // Remove more expired fields than the write can add, so that they do not pile up.
    hash.remove_due(2 * fields.len())?;
    let keeps_expiry =
        !matches!(write, MembersWrite::Put { if_absent: false, .. } | MembersWrite::Remove { .. });
    Ok(fields.into_iter().try_for_each(|field| hash.prepare(field, keeps_expiry))?)
}

fn apply_write(table: &mut MemberTable<'_>, write: MembersWrite) -> WriteResult {
    Ok(match write {
        MembersWrite::Expire { members, at, condition } => expire(table, &members, at, condition)?,
        MembersWrite::Persist { members } => {
            let persist = |member: &Bytes| match &table.packed {
                Some(packed) => Ok(packed.get(member).map_or(NO_FIELD, |_| NO_EXPIRY)),
                None => table.rows.persist(member),
            };
            Reply::Array(members.iter().map(persist).collect::<Result<_>>()?)
        }
        MembersWrite::Put { members, if_absent } => {
            let mut new = 0;
            for (member, value) in members {
                new += usize::from(match if_absent {
                    true => table.put_if_absent(&member, value)?,
                    false => table.put(&member, value)?,
                });
            }
            Reply::from_size(new)
        }
        MembersWrite::Remove { members } => {
            let removed = members.iter().map(|member| table.remove(member).map(usize::from));
            Reply::from_size(removed.sum::<Result<_>>()?)
        }
        MembersWrite::Increment { member, by } => {
            let old = table.get(&member)?.map_or(Some(0), |value| integer(&value));
            let old = old.ok_or(Refusal::MemberNotAnInteger)?;
            let sum = old.checked_add(by).ok_or(Refusal::Overflow)?;
            table.put(&member, sum.to_string().into())?;
            Reply::Int(sum)
        }
        MembersWrite::IncrementFloat { member, by } => {
            let old = LongDouble::parse(table.get(&member)?.as_deref().unwrap_or(b"0"));
            let sum = old.ok_or(Refusal::MemberNotAFloat)?.plus(&by)?;
            table.put(&member, sum.clone())?;
            Reply::Bytes(sum)
        }
        MembersWrite::Pop { count, dice } => {
            let draws = Sampler { count: count.into(), may_repeat: false, seed: dice };
            let Some(packed) = &table.packed else {
                return pop_rows(&mut table.rows.collection, draws);
            };
            let chosen = draws.among(packed.pairs().map(|(member, _)| member).collect());
            let chosen: Vec<_> = chosen.into_iter().map(Bytes::copy_from_slice).collect();
            let pop = |member: Bytes| table.remove(&member).map(|_| Reply::Bytes(member));
            Reply::Array(chosen.into_iter().map(pop).collect::<Result<_>>()?)
        }
    })
}

/// Sets the expiry time of `fields`. Only fields that are stored as rows can expire, so a packed
/// hash is unpacked when it gets its first expiry.
fn expire(
    table: &mut MemberTable<'_>,
    fields: &[Bytes],
    at: ExpireTime,
    condition: ExpireCondition,
) -> WriteResult {
    let expires = resolve(at, table.rows.now).ok().filter(|at| *at <= EXPIRY_MAX);
    let expires = expires.ok_or(Refusal::InvalidExpire)?;

    // Keep the hash packed if none of the fields would change.
    if let Some(packed) = &table.packed {
        let unchanged = |field: &Bytes| match packed.get(field) {
            None => Some(NO_FIELD),
            Some(_) => (!holds(condition, None, expires)).then_some(Reply::Int(0)),
        };
        if let Some(replies) = fields.iter().map(unchanged).collect() {
            return Ok(Reply::Array(replies));
        }
    }

    table.unpack();
    table.rows.expire(fields, expires, condition)
}

fn pop_rows(collection: &mut Collection<'_>, draws: Sampler) -> WriteResult {
    if draws.count >= collection.extent.count {
        let all = read::all(collection, MemberPart::Member)?.accepted()?;
        collection.clear();
        return Ok(all);
    }

    let mut rows = Vec::new();
    if collection.allows_format_3() {
        rows = draws.draw_for_pop(collection)?;
    } else {
        for element in legacy::random::distinct_members(collection, draws.count, draws.seed)? {
            let stored = collection.get(&element)?.unwrap_or_default();
            rows.push((element, stored));
        }
    }

    let mut chosen = Vec::new();
    let mut popped = Vec::new();
    let mut long_bytes = 0;
    for (element, stored) in rows {
        let member = decode(&element, &stored).0.into_owned();
        // Short members do not count towards the limit, because version 0.1.0 has no limit here.
        long_bytes += member.len().saturating_sub(KEY_BYTES_MAX);
        if long_bytes > REPLY_BYTES_MAX {
            return Err(Refusal::ReplyTooLarge.into());
        }
        popped.push(Reply::Bytes(member.into()));
        chosen.push((element, stored.len()));
    }

    collection.remove_all_existing(chosen);
    Ok(Reply::Array(popped))
}
