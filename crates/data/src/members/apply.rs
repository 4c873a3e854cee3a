//! Writes of hashes and sets.

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::ApplyContext;
use crate::collection::Elements;
use crate::keys::Kind;
use crate::limits::{KEY_BYTES_MAX, REPLY_BYTES_MAX};
use crate::members::expiry::apply::ExpiringHash;
use crate::members::expiry::layout::RESERVED;
use crate::members::layout::{decode, element_of, encode, value_of};
use crate::members::operation::{MemberPart, MembersWrite};
use crate::members::{random, read};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::string::apply::integer;
use crate::string::float::LongDouble;
use flin_storage::engine::Result;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    kind: Kind,
    write: MembersWrite,
) -> Result<Reply> {
    let now = context.now();
    let Some(collection) = context.collection(key, kind)? else {
        return Ok(Refusal::WrongType.into());
    };
    let mut members = ExpiringHash::new(collection, now);
    let reply = match prepare(&mut members, kind, &write)? {
        Some(refusal) => refusal.into(),
        None => change(&mut members, write)?,
    };
    let has_expired = members.expired > 0;
    members.finish()?;
    if has_expired {
        context.buffer.event_log.record(key, "hexpired");
    }
    context.count_value_bytes(reply.value_bytes());
    Ok(reply)
}

/// Does what has to precede a write if fields expire.
fn prepare(
    hash: &mut ExpiringHash<'_>,
    kind: Kind,
    write: &MembersWrite,
) -> Result<Option<Refusal>> {
    let sets_expiry = matches!(write, MembersWrite::Expire { .. });
    if !sets_expiry && hash.collection.field_expiries.is_none() {
        return Ok(None);
    }
    if kind != Kind::Hash || matches!(write, MembersWrite::Pop { .. }) {
        return Ok(Some(Refusal::WrongType));
    }
    let fields: Vec<Bytes> = write.members().map(|member| element_of(member)).collect();
    if fields.iter().any(|field| field.starts_with(RESERVED)) {
        return Ok(Some(Refusal::ReservedField));
    }
    // More than the write can add, so that expired fields do not pile up.
    hash.remove_due(2 * fields.len())?;
    let keeps_expiry =
        !matches!(write, MembersWrite::Put { if_absent: false, .. } | MembersWrite::Remove { .. });
    fields.into_iter().try_for_each(|field| hash.prepare(field, keeps_expiry))?;
    Ok(None)
}

fn change(hash: &mut ExpiringHash<'_>, write: MembersWrite) -> Result<Reply> {
    let collection = &mut hash.collection;
    match write {
        MembersWrite::Expire { members, at, condition } => hash.expire(&members, at, condition),
        MembersWrite::Persist { members } => members
            .iter()
            .map(|member| hash.persist(member))
            .collect::<Result<_>>()
            .map(Reply::Array),
        MembersWrite::Put { members, if_absent } => {
            let mut new = 0;
            for (member, value) in members {
                let element = element_of(&member);
                if if_absent && collection.get(&element)?.is_some() {
                    continue;
                }
                new += usize::from(collection.put(element, encode(&member, value))?);
            }
            Ok(Reply::of_size(new))
        }
        MembersWrite::Remove { members } => {
            let mut removed = 0;
            for member in members {
                removed += usize::from(collection.remove(element_of(&member))?.is_some());
            }
            Ok(Reply::of_size(removed))
        }
        MembersWrite::Increment { member, by } => {
            let element = element_of(&member);
            let old = value_of(collection, &member)?.map_or(Some(0), |value| integer(&value));
            let Some(old) = old else { return Ok(Refusal::MemberNotAnInteger.into()) };
            let Some(sum) = old.checked_add(by) else { return Ok(Refusal::Overflow.into()) };
            collection.put(element, encode(&member, sum.to_string().into()))?;
            Ok(Reply::Int(sum))
        }
        MembersWrite::IncrementFloat { member, by } => {
            let element = element_of(&member);
            let old = LongDouble::parse(value_of(collection, &member)?.as_deref().unwrap_or(b"0"));
            match old.ok_or(Refusal::MemberNotAFloat).and_then(|old| old.plus(&by)) {
                Ok(sum) => {
                    collection.put(element, encode(&member, sum.clone())).map(|_| Reply::Bytes(sum))
                }
                Err(refusal) => Ok(refusal.into()),
            }
        }
        MembersWrite::Pop { count, dice } => {
            if u64::from(count) >= collection.extent.count {
                let all = read::all(collection, MemberPart::Member)?;
                if let Reply::Array(_) = all {
                    collection.clear();
                }
                return Ok(all);
            }
            pop(collection, count, dice)
        }
    }
}

/// Removes some of the members.
fn pop(collection: &mut Collection<'_>, count: u32, seed: u64) -> Result<Reply> {
    let (mut chosen, mut popped, mut long_bytes) = (Vec::new(), Vec::new(), 0);
    for element in random::distinct(collection, u64::from(count), seed)? {
        let stored = collection.get(&element)?.unwrap_or_default();
        let member = decode(&element, &stored).0.into_owned();
        // Short members do not count, because version 0.1.0 has no limit here.
        long_bytes += member.len().saturating_sub(KEY_BYTES_MAX);
        if long_bytes > REPLY_BYTES_MAX {
            return Ok(Refusal::ReplyTooLarge.into());
        }
        popped.push(Reply::Bytes(member.into()));
        chosen.push((element, stored.len()));
    }
    chosen.into_iter().for_each(|(element, bytes)| collection.remove_existing(element, bytes));
    Ok(Reply::Array(popped))
}
