//! Commands on sets.

use bytes::Bytes;
use flin_data::operation::{Kind, MemberPart, MembersRead, MembersWrite};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::natural;
use super::hashes::{one_or_count, read_members, scan, write_members};
use super::{Plan, set_algebra};
use crate::errors::SYNTAX;
use crate::reply::{Format, first, plain, set};

pub(super) fn plan(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (key, rest) = (&arguments[0], &arguments[1..]);
    let read = |read, format| Ok(read_members(Kind::Set, key, read, format));
    let write = |write, format| Ok(write_members(Kind::Set, key, write, format));
    match command.name {
        "sadd" => {
            let members = rest.iter().map(|member| (member.clone(), Bytes::new())).collect();
            write(MembersWrite::Put { members, if_absent: false }, plain)
        }
        "scard" => read(MembersRead::Count, plain),
        "sismember" => read(MembersRead::Has { members: rest.to_vec() }, first),
        "smembers" => read(MembersRead::All { part: MemberPart::Member }, set),
        "smismember" => read(MembersRead::Has { members: rest.to_vec() }, plain),
        "spop" => {
            let (count, format): (_, Format) = match rest {
                [] => (1, first),
                [count] => (natural(count)?, set),
                _ => return Err(SYNTAX),
            };
            write(MembersWrite::Pop { count, dice: rand::random() }, format)
        }
        "srandmember" => {
            if rest.len() > 1 {
                return Err(SYNTAX);
            }
            let (count, format) = one_or_count(rest.first(), plain)?;
            read(
                MembersRead::Random { count, dice: rand::random(), part: MemberPart::Member },
                format,
            )
        }
        "srem" => write(MembersWrite::Remove { members: rest.to_vec() }, plain),
        "sscan" => scan(Kind::Set, key, rest, MemberPart::Member),
        _ => set_algebra::plan(command, arguments),
    }
}
