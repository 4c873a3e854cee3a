//! Set commands.

mod combine;

use bytes::Bytes;
use flin_data::operation::{Kind, MemberPart, MembersRead, MembersWrite, Read, Reply, Write};
use flin_resp::Value;

use self::combine::{Members, Purpose, difference, intersection, union};
use super::hashes::{count, has, random, remove, scan};
use crate::arguments::{integer, parse_count};
use crate::errors::{SYNTAX, static_error};
use crate::reply::{first, set, to_resp};
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("sadd", -3, &[Write, DenyOom, Fast], Set)
            .handler(sadd)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key member [member ...]", "Adds members and returns the number of new members."),
        command("scard", 2, &[ReadOnly, Fast], Set)
            .handler(|tx, args| count(tx, args, Kind::Set))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the number of members."),
        command("sdiff", -2, &[ReadOnly], Set)
            .handler(|tx, args| combine(tx, args, difference))
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs(
                "key [key ...]",
                "Returns the members of the first set that are in none of the other sets.",
            ),
        command("sdiffstore", -3, &[Write, DenyOom], Set)
            .handler(|tx, args| store(tx, args, difference))
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs(
                "destination key [key ...]",
                "Stores the result of `SDIFF` and returns its size.",
            ),
        command("sinter", -2, &[ReadOnly], Set)
            .handler(|tx, args| combine(tx, args, intersection))
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs("key [key ...]", "Returns the intersection of the sets."),
        command("sintercard", -3, &[ReadOnly, MovableKeys], Set)
            .handler(sintercard)
            .key_spec(Keys::Counted { at: 1, destination: false }, Scope::Partition)
            .docs(
                "numkeys key [key ...] [LIMIT limit]",
                "Returns the size of the intersection of the sets.",
            ),
        command("sinterstore", -3, &[Write, DenyOom], Set)
            .handler(|tx, args| store(tx, args, intersection))
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs(
                "destination key [key ...]",
                "Stores the result of `SINTER` and returns its size.",
            ),
        command("sismember", 3, &[ReadOnly, Fast], Set)
            .handler(|tx, args| has(tx, args, Kind::Set).map(first))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key member", "Returns 1 if the member is in the set, and 0 otherwise."),
        command("smembers", 2, &[ReadOnly], Set)
            .handler(smembers)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns all members."),
        command("smismember", -3, &[ReadOnly, Fast], Set)
            .handler(|tx, args| has(tx, args, Kind::Set).map(to_resp))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key member [member ...]", "Like `SISMEMBER`, but for several members."),
        command("smove", 4, &[Write, Fast], Set)
            .handler(smove)
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "source destination member",
                "Moves a member to another set. Returns 1 if it was moved, and 0 otherwise.",
            ),
        command("spop", -2, &[Write, Fast], Set)
            .handler(spop)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [count]", "Removes and returns random members."),
        command("srandmember", -2, &[ReadOnly], Set)
            .handler(|tx, args| random(tx, args, Kind::Set))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [count]",
                "Returns random members. With a negative count, a member may be repeated.",
            ),
        command("srem", -3, &[Write, Fast], Set)
            .handler(|tx, args| remove(tx, args, Kind::Set))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key member [member ...]",
                "Removes members and returns how many of them existed. Removing the last member \
                 deletes the set.",
            ),
        command("sscan", -3, &[ReadOnly], Set)
            .handler(|tx, args| scan(tx, args, Kind::Set))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key cursor [MATCH pattern] [COUNT count]",
                "Iterates over the members. A member that exists for the whole iteration is \
                 returned at least once.",
            ),
        command("sunion", -2, &[ReadOnly], Set)
            .handler(|tx, args| combine(tx, args, union))
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs("key [key ...]", "Returns the union of the sets."),
        command("sunionstore", -3, &[Write, DenyOom], Set)
            .handler(|tx, args| store(tx, args, union))
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs(
                "destination key [key ...]",
                "Stores the result of `SUNION` and returns its size.",
            ),
    ]
};

/// A function that computes the difference, intersection or union of the sets at the given keys.
type Operator = fn(&mut Tx, &[Bytes], Purpose) -> Result<Members>;

fn sadd(tx: &mut Tx, args: &mut Args) -> Result {
    tx.add_to_set(args.value()?, args.rest().iter().cloned()).map(to_resp)
}

fn smembers(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_set(args.value()?, MembersRead::All { part: MemberPart::Member }).map(set)
}

fn spop(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let dice = rand::random();
    match args.rest() {
        [] => tx.write_set(key, MembersWrite::Pop { count: 1, dice }).map(first),
        [count] => {
            tx.write_set(key, MembersWrite::Pop { count: parse_count(count)?, dice }).map(set)
        }
        _ => Ok(SYNTAX),
    }
}

fn smove(tx: &mut Tx, args: &mut Args) -> Result {
    let source = args.value()?;
    let destination = args.value()?;
    let member = args.value()?;

    tx.begin()?;
    if tx.set_size(source)? == 0 {
        return Ok(Value::Integer(0));
    }
    // Reject a destination of the wrong type before anything is removed.
    tx.set_size(destination)?;

    let exists = tx.set_has(source, vec![member.clone()])? == [true];
    if exists && source != destination {
        tx.write_set(source, MembersWrite::Remove { members: vec![member.clone()] })?;
        tx.add_to_set(destination, [member.clone()])?;
    }
    Ok(Value::Integer(exists.into()))
}

fn combine(tx: &mut Tx, args: &mut Args, operator: Operator) -> Result {
    tx.begin()?;
    let members = operator(tx, args.rest(), Purpose::Reply)?;
    Ok(Value::Set(members.into_pages().flatten().map(Value::Bulk).collect()))
}

fn store(tx: &mut Tx, args: &mut Args, operator: Operator) -> Result {
    let destination = args.value()?;

    tx.begin()?;
    let members = operator(tx, args.rest(), Purpose::Store)?;
    let count = members.len() as i64;
    tx.write(Write::Delete { keys: vec![destination.clone()] })?;
    for page in members.into_pages() {
        tx.release(page.iter().map(|member| size_of::<Bytes>() + member.len()).sum())?;
        tx.add_to_set(destination, page).map_err(|stop| stop.rollback_if_changed(true))?;
    }
    Ok(Value::Integer(count))
}

fn sintercard(tx: &mut Tx, args: &mut Args) -> Result {
    let Ok(count @ 1..) = args.parse::<i64>() else {
        return Ok(static_error("ERR numkeys should be greater than 0"));
    };
    let Some(keys) = args.values(count as usize) else {
        return Ok(static_error("ERR Number of keys can't be greater than number of args"));
    };
    let limit = count_limit(args)?;

    tx.begin()?;
    let members = intersection(tx, keys, Purpose::Count(limit))?;
    Ok(Value::Integer(limit.min(members.len()) as i64))
}

impl Tx<'_, '_> {
    fn read_set(&mut self, key: &Bytes, read: MembersRead) -> Result<Reply> {
        self.read(Read::Members { key: key.clone(), kind: Kind::Set, read })
    }

    fn write_set(&mut self, key: &Bytes, write: MembersWrite) -> Result<Reply> {
        self.write(Write::Members { key: key.clone(), kind: Kind::Set, write })
    }

    fn add_to_set(
        &mut self,
        key: &Bytes,
        members: impl IntoIterator<Item = Bytes>,
    ) -> Result<Reply> {
        let members = members.into_iter().map(|member| (member, Bytes::new())).collect();
        self.write_set(key, MembersWrite::Put { members, if_absent: false })
    }

    pub(super) fn set_size(&mut self, key: &Bytes) -> Result<usize> {
        Ok(self.read_set(key, MembersRead::Count)?.to_integer().unwrap_or(0) as usize)
    }

    /// Returns, for each of `members`, whether the set contains it.
    pub(super) fn set_has(&mut self, key: &Bytes, members: Vec<Bytes>) -> Result<Vec<bool>> {
        let replies = self.read_set(key, MembersRead::Has { members })?.into_array();
        Ok(replies.unwrap_or_default().into_iter().map(|has| has == Reply::Int(1)).collect())
    }
}

/// Parses the `[LIMIT limit]` option of `SINTERCARD` and `ZINTERCARD`, for which 0 means no limit.
pub(super) fn count_limit(args: &mut Args) -> Result<usize, Value> {
    let mut limit = usize::MAX;
    while let Some(name) = args.option() {
        limit = match (name.as_str(), integer(args.value()?)) {
            ("LIMIT", Ok(0)) => usize::MAX,
            ("LIMIT", Ok(limit @ 1..)) => limit as usize,
            ("LIMIT", _) => return Err(static_error("ERR LIMIT can't be negative")),
            _ => return Err(SYNTAX),
        };
    }
    Ok(limit)
}
