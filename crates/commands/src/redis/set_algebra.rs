//! Commands on several sets.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::operation::{
    Kind, MemberPart, MembersRead, MembersWrite, REPLY_BYTES_MAX, Read, Refusal, Reply, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::{Options, integer};
use super::{Plan, atomic};
use crate::errors::{self, SYNTAX};
use crate::transaction::atomic::{Atomic, Stop};

/// About how many members can be read in a row for the cost of looking up one.
const MEMBERS_PER_LOOKUP: usize = 16;

type Members = BTreeSet<Bytes>;
type Operator = fn(&mut Atomic<'_, '_>, &[Bytes]) -> Result<Members, Stop>;

pub(super) fn plan(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let arguments = arguments.to_vec();
    let operator: Operator = match command.name {
        "sdiff" | "sdiffstore" => difference,
        "sinter" | "sinterstore" => intersection,
        "sunion" | "sunionstore" => union,
        "sintercard" => return count_intersection(&arguments),
        "smove" => return Ok(atomic(move |atomic| move_member(atomic, &arguments))),
        _ => return Err(SYNTAX),
    };
    Ok(if command.name.ends_with("store") {
        atomic(move |atomic| {
            let members = operator(atomic, &arguments[1..])?;
            let count = members.len() as i64;
            atomic.write(Write::Delete { keys: arguments[..1].to_vec() })?;
            add(atomic, &arguments[0], members)?;
            Ok(Value::Integer(count))
        })
    } else {
        atomic(move |atomic| {
            Ok(Value::Set(operator(atomic, &arguments)?.into_iter().map(Value::Bulk).collect()))
        })
    })
}

/// `numkeys key [key ...] [LIMIT limit]`
fn count_intersection(arguments: &[Bytes]) -> Result<Plan, Value> {
    let Ok(count @ 1..) = integer(&arguments[0]) else {
        return Err(errors::constant("ERR numkeys should be greater than 0"));
    };
    let Some((keys, options)) = arguments[1..].split_at_checked(count as usize) else {
        return Err(errors::constant("ERR Number of keys can't be greater than number of args"));
    };
    let (keys, mut options, mut limit) = (keys.to_vec(), Options::new(options), i64::MAX);
    while let Some(name) = options.name() {
        limit = match (name.as_str(), integer(options.value()?)) {
            ("LIMIT", Ok(0)) => i64::MAX,
            ("LIMIT", Ok(limit @ 1..)) => limit,
            ("LIMIT", _) => return Err(errors::constant("ERR LIMIT can't be negative")),
            _ => return Err(SYNTAX),
        };
    }
    Ok(atomic(move |atomic| {
        Ok(Value::Integer(limit.min(intersection(atomic, &keys)?.len() as i64)))
    }))
}

/// `source destination member`
fn move_member(atomic: &mut Atomic<'_, '_>, arguments: &[Bytes]) -> Result<Value, Stop> {
    let [source, destination, member] = arguments else { return Err(SYNTAX.into()) };
    if size(atomic, source)? == 0 {
        return Ok(Value::Integer(0));
    }
    // Refuses another data type before anything is removed.
    size(atomic, destination)?;
    let moved = common(atomic, source, &Members::from([member.clone()]))?;
    let exists = !moved.is_empty();
    if exists && source != destination {
        let write = MembersWrite::Remove { members: vec![member.clone()] };
        atomic.write(Write::Members { key: source.clone(), kind: Kind::Set, write })?;
        add(atomic, destination, moved)?;
    }
    Ok(Value::Integer(exists.into()))
}

fn intersection(atomic: &mut Atomic<'_, '_>, keys: &[Bytes]) -> Result<Members, Stop> {
    let sizes = keys.iter().map(|key| Ok((size(atomic, key)?, key)));
    let mut by_size = sizes.collect::<Result<BTreeSet<_>, Stop>>()?.into_iter();
    let Some((_, smallest)) = by_size.next() else { return Ok(Members::new()) };
    let members = all(atomic, smallest)?;
    by_size.try_fold(members, |members, (_, key)| common(atomic, key, &members))
}

fn difference(atomic: &mut Atomic<'_, '_>, keys: &[Bytes]) -> Result<Members, Stop> {
    let mut members = all(atomic, &keys[0])?;
    for key in &keys[1..] {
        for member in common(atomic, key, &members)? {
            members.remove(&member);
        }
    }
    Ok(members)
}

fn union(atomic: &mut Atomic<'_, '_>, keys: &[Bytes]) -> Result<Members, Stop> {
    let (mut members, mut bytes) = (Members::new(), 0);
    for key in keys {
        for member in all(atomic, key)? {
            let length = member.len();
            bytes += if members.insert(member) { length } else { 0 };
        }
        if bytes > REPLY_BYTES_MAX {
            return Err(Refusal::ReplyTooLarge.into());
        }
    }
    Ok(members)
}

/// The `candidates` that the set at `key` has. The work depends on their number, however large the set is.
fn common(atomic: &mut Atomic<'_, '_>, key: &Bytes, candidates: &Members) -> Result<Members, Stop> {
    if size(atomic, key)? < candidates.len() * MEMBERS_PER_LOOKUP {
        match all(atomic, key) {
            Err(Stop::Refused(Refusal::ReplyTooLarge)) => {}
            members => return Ok(&members? & candidates),
        }
    }
    let has = MembersRead::Has { members: candidates.iter().cloned().collect() };
    let replies = read(atomic, key, has)?.into_array().unwrap_or_default();
    let found = candidates.iter().zip(replies).filter(|(_, reply)| *reply == Reply::Int(1));
    Ok(found.map(|(member, _)| member.clone()).collect())
}

fn all(atomic: &mut Atomic<'_, '_>, key: &Bytes) -> Result<Members, Stop> {
    let reply = read(atomic, key, MembersRead::All { part: MemberPart::Member })?;
    let member = |reply| if let Reply::Bytes(member) = reply { Some(member) } else { None };
    Ok(reply.into_array().unwrap_or_default().into_iter().filter_map(member).collect())
}

fn size(atomic: &mut Atomic<'_, '_>, key: &Bytes) -> Result<usize, Stop> {
    Ok(read(atomic, key, MembersRead::Count)?.to_integer().unwrap_or_default() as usize)
}

fn read(atomic: &mut Atomic<'_, '_>, key: &Bytes, read: MembersRead) -> Result<Reply, Stop> {
    atomic.read(Read::Members { key: key.clone(), kind: Kind::Set, read })
}

fn add(atomic: &mut Atomic<'_, '_>, key: &Bytes, members: Members) -> Result<Reply, Stop> {
    let members = members.into_iter().map(|member| (member, Bytes::new())).collect();
    let write = MembersWrite::Put { members, if_absent: true };
    atomic.write(Write::Members { key: key.clone(), kind: Kind::Set, write })
}
