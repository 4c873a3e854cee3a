//! Commands on hashes, and what they share with those on sets: both are members under one key.

use bytes::Bytes;
use flin_data::operation::{
    Kind, MemberPart, MembersRead, MembersWrite, Read, SCAN_COUNT_MAX, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::{Options, integer};
use super::field_expiry::{expire, fields, seconds};
use super::scan::{SCAN_COUNT, ScanOptions, parse_cursor};
use super::{Plan, field_updates};
use crate::errors::{self, SYNTAX};
use crate::operation::Operation;
use crate::reply::{Format, first, map, ok, page, pairs, plain};

pub(super) fn read_members(kind: Kind, key: &Bytes, read: MembersRead, format: Format) -> Plan {
    Plan::One(Operation::Read(Read::Members { key: key.clone(), kind, read }), format)
}

pub(super) fn write_members(kind: Kind, key: &Bytes, write: MembersWrite, format: Format) -> Plan {
    Plan::One(Operation::Write(Write::Members { key: key.clone(), kind, write }), format)
}

pub(super) fn plan(command: &'static Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (key, rest) = (&arguments[0], &arguments[1..]);
    let read = |read, format| Ok(read_members(Kind::Hash, key, read, format));
    let write = |write, format| Ok(write_members(Kind::Hash, key, write, format));
    let field = || rest[0].clone();
    match command.name {
        "hdel" => write(MembersWrite::Remove { members: rest.to_vec() }, plain),
        "hexists" => read(MembersRead::Has { members: rest.to_vec() }, first),
        "hexpire" | "hexpireat" | "hpexpire" | "hpexpireat" => {
            write(expire(command.name, rest)?, plain)
        }
        "hexpiretime" | "hpexpiretime" | "hpttl" | "httl" => {
            let (members, absolute) = (fields(rest)?, command.name.ends_with("time"));
            read(
                MembersRead::Ttl { members, absolute },
                if command.name.starts_with("hp") { plain } else { seconds },
            )
        }
        "hget" => read(MembersRead::Get { member: field() }, plain),
        "hgetall" => read(MembersRead::All { part: MemberPart::Both }, map),
        "hgetdel" => Ok(field_updates::get_and_delete(command, key.clone(), fields(rest)?)),
        "hgetex" => field_updates::get_and_expire(command, key.clone(), rest),
        "hincrby" => {
            let by = integer(&rest[1])?;
            write(MembersWrite::Increment { member: field(), by }, plain)
        }
        "hincrbyfloat" => {
            write(MembersWrite::IncrementFloat { member: field(), by: rest[1].clone() }, plain)
        }
        "hkeys" => read(MembersRead::All { part: MemberPart::Member }, plain),
        "hlen" => read(MembersRead::Count, plain),
        "hmget" => read(MembersRead::GetMany { members: rest.to_vec() }, plain),
        "hmset" | "hset" => {
            let (pairs, []) = rest.as_chunks::<2>() else {
                return Err(errors::wrong_arity(command, None));
            };
            let members = pairs.iter().map(|[field, value]| (field.clone(), value.clone()));
            let format = if command.name == "hset" { plain } else { ok };
            write(MembersWrite::Put { members: members.collect(), if_absent: false }, format)
        }
        "hpersist" => write(MembersWrite::Persist { members: fields(rest)? }, plain),
        "hrandfield" => {
            let part = match rest.get(1) {
                None => MemberPart::Member,
                Some(option) if option.eq_ignore_ascii_case(b"withvalues") && rest.len() == 2 => {
                    MemberPart::Both
                }
                Some(_) => return Err(SYNTAX),
            };
            let pairs = if part == MemberPart::Both { pairs } else { plain };
            let (count, format) = one_or_count(rest.first(), pairs)?;
            read(MembersRead::Random { count, dice: rand::random(), part }, format)
        }
        "hscan" => scan(Kind::Hash, key, rest, MemberPart::Both),
        "hsetex" => field_updates::set_and_expire(command, key.clone(), rest),
        "hsetnx" => {
            let members = vec![(field(), rest[1].clone())];
            write(MembersWrite::Put { members, if_absent: true }, plain)
        }
        "hstrlen" => read(MembersRead::Length { member: field() }, plain),
        "hvals" => read(MembersRead::All { part: MemberPart::Value }, plain),
        _ => Err(SYNTAX),
    }
}

/// The number of members to return, and their format: a single member without an array if no number is given.
pub(super) fn one_or_count(count: Option<&Bytes>, several: Format) -> Result<(i64, Format), Value> {
    match count {
        None => Ok((1, first)),
        Some(count) => Ok((integer(count)?, several)),
    }
}

/// `cursor [MATCH pattern] [COUNT count] [NOVALUES]`
pub(super) fn scan(
    kind: Kind,
    key: &Bytes,
    arguments: &[Bytes],
    mut part: MemberPart,
) -> Result<Plan, Value> {
    let position = parse_cursor(&arguments[0])?;
    let mut shared = ScanOptions { count: SCAN_COUNT, pattern: None };
    let mut options = Options::new(&arguments[1..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "NOVALUES" if kind == Kind::Hash => part = MemberPart::Member,
            "NOVALUES" => {
                return Err(errors::constant("ERR NOVALUES option can only be used in HSCAN"));
            }
            name => shared.option(name, &mut options)?,
        }
    }
    let ScanOptions { count, pattern } = shared;
    let count = count.clamp(1, SCAN_COUNT_MAX);
    Ok(read_members(kind, key, MembersRead::Scan { position, count, pattern, part }, page))
}
