//! Determines which keys a request uses, and how it uses them.

use bytes::Bytes;

use crate::acl::catalog::CommandInfo;
use crate::{CommandCategory, Flag};

/// How a command uses a key, expressed as the flags of Redis's key specifications.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyUse(pub &'static [&'static str]);

/// The command reveals only the value's existence, type or size.
const INSPECT: KeyUse = KeyUse(&["RO"]);
const READ: KeyUse = KeyUse(&["RO", "access"]);
const CREATE: KeyUse = KeyUse(&["OW", "insert"]);
const OVERWRITE: KeyUse = KeyUse(&["OW", "update"]);
const REMOVE: KeyUse = KeyUse(&["RM", "delete"]);
const INSERT: KeyUse = KeyUse(&["RW", "insert"]);
const UPDATE: KeyUse = KeyUse(&["RW", "update"]);
const DELETE: KeyUse = KeyUse(&["RW", "delete"]);
const READ_INSERT: KeyUse = KeyUse(&["RW", "access", "insert"]);
const READ_UPDATE: KeyUse = KeyUse(&["RW", "access", "update"]);
const READ_DELETE: KeyUse = KeyUse(&["RW", "access", "delete"]);

impl KeyUse {
    pub(super) fn reads(self) -> bool {
        self.0.contains(&"access")
    }

    /// Returns whether the command may modify the key.
    pub fn writes(self) -> bool {
        !self.0.contains(&"RO")
    }
}

/// Returns the position of each key in `request`, along with how `command` uses that key.
pub fn keys_of(command: &CommandInfo, request: &[Bytes]) -> impl Iterator<Item = (usize, KeyUse)> {
    let (first, others) = key_uses(command, request);
    let outermost = command.container.unwrap_or(command.command);

    // The command table lists shard channels as keys so that they can be routed. Skip them.
    let listed =
        outermost.key_positions(request).filter(|_| outermost.category != CommandCategory::PubSub);
    let destinations = key_options(command, request)
        .filter(|(name, _)| name.starts_with("store"))
        .map(|(_, position)| (position, OVERWRITE));

    listed.zip([first].into_iter().chain(std::iter::repeat(others))).chain(destinations)
}

/// Returns whether the reply contains values, even though Redis lists the command as write-only.
pub(super) fn returns_values(command: &CommandInfo, request: &[Bytes]) -> bool {
    match command.name.as_str() {
        "xautoclaim" | "xclaim" => {
            !request.iter().skip(6).any(|word| word.eq_ignore_ascii_case(b"justid"))
        }
        "zadd" => {
            let option = |word: &Bytes| match_name(&["nx", "xx", "gt", "lt", "ch", "incr"], word);
            request.iter().skip(2).map_while(option).any(|name| name == "incr")
        }
        _ => false,
    }
}

/// Returns the position of a `SORT` command's `BY` or `GET` pattern. Such a pattern can read any
/// key.
pub(super) fn lookup_pattern(command: &CommandInfo, request: &[Bytes]) -> Option<usize> {
    let mut lookups =
        key_options(command, request).filter(|(name, _)| matches!(*name, "by" | "get"));
    lookups.find_map(|(_, position)| request[position].contains(&b'*').then_some(position))
}

/// Returns the options in `request` that name keys, each with the position of its value.
fn key_options(
    command: &CommandInfo,
    request: &[Bytes],
) -> impl Iterator<Item = (&'static str, usize)> {
    let (first, names): (usize, &[&str]) = match command.name.as_str() {
        "sort" => (2, &["by", "get", "store"]),
        "sort_ro" => (2, &["by", "get"]),
        "georadius" | "georadiusbymember" => (5, &["store", "storedist"]),
        _ => (request.len(), &[]),
    };

    let mut positions = first..request.len();
    std::iter::from_fn(move || {
        let name = positions.find_map(|position| match_name(names, &request[position]))?;
        Some((name, positions.next()?))
    })
}

fn match_name(names: &[&'static str], word: &[u8]) -> Option<&'static str> {
    names.iter().copied().find(|name| word.eq_ignore_ascii_case(name.as_bytes()))
}

/// Returns how the command uses its first key, and how it uses its remaining keys.
fn key_uses(command: &CommandInfo, request: &[Bytes]) -> (KeyUse, KeyUse) {
    match command.name.as_str() {
        "bitop" | "geosearchstore" | "sdiffstore" | "sinterstore" | "sunionstore"
        | "zdiffstore" | "zinterstore" | "zrangestore" | "zunionstore" => (OVERWRITE, READ),
        "blmove" | "brpoplpush" | "lmove" | "rpoplpush" | "smove" => (READ_DELETE, INSERT),
        "copy" => (READ, OVERWRITE),
        "pfmerge" => (READ_INSERT, READ),
        "rename" => (READ_DELETE, OVERWRITE),
        "renamenx" => (READ_DELETE, CREATE),
        _ => [uniform_key_use(command, request); 2].into(),
    }
}

/// Returns the key use of a command that treats all its keys alike. A write command that is not
/// listed here requires both read and write permission, so that a new command is never granted too
/// much by default.
fn uniform_key_use(command: &CommandInfo, request: &[Bytes]) -> KeyUse {
    let has_option =
        |first, names| request.iter().skip(first).any(|word| match_name(names, word).is_some());
    match command.name.as_str() {
        "set" if !has_option(3, &["get", "ifeq", "ifne", "ifdeq", "ifdne"]) => OVERWRITE,
        "delex" if request.len() == 2 => REMOVE,
        "bitfield" if !has_option(2, &["set", "incrby"]) => READ,
        "exists" | "hexists" | "hlen" | "hstrlen" | "llen" | "memory|usage" | "object|encoding"
        | "object|freq" | "object|idletime" | "object|refcount" | "q.len" | "scard"
        | "sismember" | "strlen" | "t.info" | "t.shards" | "touch" | "type" | "watch" | "xlen"
        | "zcard" => INSPECT,
        "georadius" | "georadiusbymember" | "sort" | "xreadgroup" => READ,
        // `REPLACE` removes another job, but reveals nothing about it.
        "q.add" => UPDATE,
        "msetnx" | "setnx" | "t.create" => CREATE,
        "mset" | "msetex" | "psetex" | "restore" | "setex" => OVERWRITE,
        "del" | "q.delete" | "t.delete" | "unlink" => REMOVE,
        "append"
        | "hsetnx"
        | "linsert"
        | "lpush"
        | "lpushx"
        | "pfadd"
        | "q.push"
        | "rpush"
        | "rpushx"
        | "sadd"
        | "t.batch"
        | "t.mpublish"
        | "t.publish"
        | "xgroup|create"
        | "xgroup|createconsumer" => INSERT,
        "expire" | "expireat" | "geoadd" | "hexpire" | "hexpireat" | "hmset" | "hpersist"
        | "hpexpire" | "hpexpireat" | "hset" | "lset" | "persist" | "pexpire" | "pexpireat"
        | "q.config" | "setrange" | "t.config" | "xack" | "xadd" | "xclaim" | "xgroup|setid"
        | "xsetid" | "zadd" | "hsetex" | "xackdel" => UPDATE,
        "hdel" | "lrem" | "ltrim" | "q.purge" | "q.remove" | "srem" | "xautoclaim" | "xdel"
        | "xgroup|delconsumer" | "xgroup|destroy" | "xdelex" | "xtrim" | "zrem"
        | "zremrangebylex" | "zremrangebyrank" | "zremrangebyscore" => DELETE,
        "blmpop" | "blpop" | "brpop" | "bzmpop" | "bzpopmax" | "bzpopmin" | "getdel" | "lmpop"
        | "lpop" | "q.pop" | "rpop" | "spop" | "zmpop" | "zpopmax" | "zpopmin" | "delex"
        | "hgetdel" => READ_DELETE,
        _ if command.command.has(Flag::ReadOnly) => READ,
        _ => READ_UPDATE,
    }
}
