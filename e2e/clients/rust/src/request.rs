//! Builds commands with the `redis` crate's own methods, where such methods exist.

use redis::{Cmd, Direction, cmd};
use serde_json::Value as Json;

use crate::neutral::Kept;

/// Builds a command with the crate's method of the same name. A command that has options, or has no
/// such method, is sent verbatim.
pub(crate) fn request(command: &[Json], kept: &Kept) -> Cmd {
    if command.iter().any(Json::is_object) {
        return raw(command, kept);
    }

    let all: Vec<Vec<u8>> = command[1..].iter().map(|argument| kept.bytes(argument)).collect();
    let number = |index: usize| command[index + 1].as_i64().unwrap_or_default();
    let place = |index| number(index) as isize;

    match (command[0].as_str().unwrap_or_default(), &all[..]) {
        ("GET", [key]) => Cmd::get(&key[..]),
        ("SET", [key, value]) => Cmd::set(&key[..], &value[..]),
        ("SETNX", [key, value]) => Cmd::set_nx(&key[..], &value[..]),
        ("SETEX", [key, _, value]) if number(1) > 0 => {
            Cmd::set_ex(&key[..], &value[..], number(1) as u64)
        }
        ("PSETEX", [key, _, value]) => Cmd::pset_ex(&key[..], &value[..], number(1) as u64),
        ("GETSET", [key, value]) => Cmd::getset(&key[..], &value[..]),
        ("GETDEL", [key]) => Cmd::get_del(&key[..]),
        ("APPEND", [key, value]) => Cmd::append(&key[..], &value[..]),
        ("STRLEN", [key]) => Cmd::strlen(&key[..]),
        ("GETRANGE", [key, _, _]) => Cmd::getrange(&key[..], place(1), place(2)),
        ("SETRANGE", [key, _, value]) => Cmd::setrange(&key[..], place(1), &value[..]),
        ("INCRBY", [key, _]) => Cmd::incr(&key[..], number(1)),
        ("DECRBY", [key, _]) => Cmd::decr(&key[..], number(1)),
        ("MSET", all) => Cmd::mset(&pairs(all)),
        ("MGET", keys) => Cmd::mget(keys),
        ("DEL", keys) => Cmd::del(keys),
        ("UNLINK", keys) => Cmd::unlink(keys),
        ("EXISTS", keys) => Cmd::exists(keys),
        ("TYPE", [key]) => Cmd::key_type(&key[..]),
        ("TTL", [key]) => Cmd::ttl(&key[..]),
        ("PTTL", [key]) => Cmd::pttl(&key[..]),
        ("EXPIRE", [key, _]) => Cmd::expire(&key[..], number(1)),
        ("PEXPIRE", [key, _]) => Cmd::pexpire(&key[..], number(1)),
        ("EXPIREAT", [key, _]) => Cmd::expire_at(&key[..], number(1)),
        ("PEXPIREAT", [key, _]) => Cmd::pexpire_at(&key[..], number(1)),
        ("EXPIRETIME", [key]) => Cmd::expire_time(&key[..]),
        ("PEXPIRETIME", [key]) => Cmd::pexpire_time(&key[..]),
        ("PERSIST", [key]) => Cmd::persist(&key[..]),
        ("HSET", [key, field, value]) => Cmd::hset(&key[..], &field[..], &value[..]),
        ("HMSET", [key, fields @ ..]) => Cmd::hset_multiple(&key[..], &pairs(fields)),
        ("HSETNX", [key, field, value]) => Cmd::hset_nx(&key[..], &field[..], &value[..]),
        ("HGET", [key, field]) => Cmd::hget(&key[..], &field[..]),
        ("HMGET", [key, fields @ ..]) => Cmd::hmget(&key[..], fields),
        ("HGETALL", [key]) => Cmd::hgetall(&key[..]),
        ("HKEYS", [key]) => Cmd::hkeys(&key[..]),
        ("HVALS", [key]) => Cmd::hvals(&key[..]),
        ("HLEN", [key]) => Cmd::hlen(&key[..]),
        ("HEXISTS", [key, field]) => Cmd::hexists(&key[..], &field[..]),
        ("HINCRBY", [key, field, _]) => Cmd::hincr(&key[..], &field[..], number(2)),
        ("HDEL", [key, fields @ ..]) => Cmd::hdel(&key[..], fields),
        ("SADD", [key, members @ ..]) => Cmd::sadd(&key[..], members),
        ("SREM", [key, members @ ..]) => Cmd::srem(&key[..], members),
        ("SCARD", [key]) => Cmd::scard(&key[..]),
        ("SMEMBERS", [key]) => Cmd::smembers(&key[..]),
        ("SISMEMBER", [key, member]) => Cmd::sismember(&key[..], &member[..]),
        ("SMISMEMBER", [key, members @ ..]) => Cmd::smismember(&key[..], members),
        ("SRANDMEMBER", [key, _]) => Cmd::srandmember_multiple(&key[..], place(1)),
        ("LPUSH", [key, values @ ..]) => Cmd::lpush(&key[..], values),
        ("RPUSH", [key, values @ ..]) => Cmd::rpush(&key[..], values),
        ("LPUSHX", [key, values @ ..]) => Cmd::lpush_exists(&key[..], values),
        ("RPUSHX", [key, values @ ..]) => Cmd::rpush_exists(&key[..], values),
        ("LRANGE", [key, _, _]) => Cmd::lrange(&key[..], place(1), place(2)),
        ("LLEN", [key]) => Cmd::llen(&key[..]),
        ("LINDEX", [key, _]) => Cmd::lindex(&key[..], place(1)),
        ("LSET", [key, _, value]) => Cmd::lset(&key[..], place(1), &value[..]),
        ("LREM", [key, _, value]) => Cmd::lrem(&key[..], place(1), &value[..]),
        ("LTRIM", [key, _, _]) => Cmd::ltrim(&key[..], place(1), place(2)),
        ("LMOVE", [from, to, _, _]) => {
            Cmd::lmove(&from[..], &to[..], side(&command[3]), side(&command[4]))
        }
        ("RPOPLPUSH", [from, to]) => Cmd::rpoplpush(&from[..], &to[..]),
        ("BLPOP", [keys @ .., _]) => Cmd::blpop(keys, number(keys.len()) as f64),
        ("BRPOP", [keys @ .., _]) => Cmd::brpop(keys, number(keys.len()) as f64),
        ("BLMOVE", [from, to, _, _, _]) => {
            let [out, into] = [&command[3], &command[4]].map(side);
            Cmd::blmove(&from[..], &to[..], out, into, number(4) as f64)
        }
        _ => raw(command, kept),
    }
}

/// Builds a command verbatim from its name and arguments.
pub(crate) fn raw(command: &[Json], kept: &Kept) -> Cmd {
    let mut names = command[0].as_str().unwrap_or_default().split(' ');
    let mut request = cmd(names.next().unwrap_or_default());
    for name in names {
        request.arg(name);
    }

    for argument in &command[1..] {
        let Some(options) = argument.as_object() else {
            request.arg(kept.bytes(argument));
            continue;
        };
        for (name, value) in options {
            request.arg(name);
            if *value != Json::Bool(true) {
                request.arg(kept.bytes(value));
            }
        }
    }
    request
}

fn pairs(all: &[Vec<u8>]) -> Vec<(&[u8], &[u8])> {
    all.chunks_exact(2).map(|pair| (&pair[0][..], &pair[1][..])).collect()
}

fn side(name: &Json) -> Direction {
    if name == "LEFT" { Direction::Left } else { Direction::Right }
}
