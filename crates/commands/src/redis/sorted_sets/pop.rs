//! Commands that pop members, blocking ones included.

use bytes::Bytes;
use flin_data::operation::{SortedSetWrite, WaitFor, Write};
use flin_resp::Value;
use flin_resp::commands::Command;
use flin_storage::merge::Direction;

use super::access::write;
use super::formats::{nested, one_with_score, with_scores};
use crate::errors::SYNTAX;
use crate::redis::Plan;
use crate::redis::arguments::natural;
use crate::redis::blocking::BlockingReply;
use crate::redis::pops::{self, MultiPop};
use crate::reply::Format;

/// `[count]`
pub(super) fn plan(key: &Bytes, arguments: &[Bytes], direction: Direction) -> Result<Plan, Value> {
    let (count, format): (_, Format) = match arguments {
        [] => (1, one_with_score),
        [count] => (natural(count)?, with_scores),
        _ => return Err(SYNTAX),
    };
    Ok(write(key, SortedSetWrite::Pop { count, direction }, format))
}

/// `numkeys key [key ...] MIN|MAX [COUNT count]`
pub(super) fn many(command: &'static Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let MultiPop { keys, end, count } = MultiPop::parse(arguments, direction)?;
    Ok(pops::first_of(command, keys, WaitFor::Member, pop(count, end), nested))
}

/// `key [key ...] timeout`
pub(super) fn blocking_one(arguments: &[Bytes], direction: Direction) -> Result<Plan, Value> {
    let (seconds, keys) = arguments.split_last().ok_or(SYNTAX)?;
    let (timeout, reply) = (pops::timeout(seconds)?, BlockingReply::FirstFlat);
    Ok(pops::blocking(keys, WaitFor::Member, pop(1, direction), timeout, one_with_score, reply))
}

/// `timeout numkeys key [key ...] MIN|MAX [COUNT count]`
pub(super) fn blocking_many(arguments: &[Bytes]) -> Result<Plan, Value> {
    let MultiPop { keys, end, count } = MultiPop::parse(&arguments[1..], direction)?;
    let (timeout, reply) = (pops::timeout(&arguments[0])?, BlockingReply::FirstWithKey);
    Ok(pops::blocking(keys, WaitFor::Member, pop(count, end), timeout, nested, reply))
}

fn pop(count: u64, direction: Direction) -> impl Fn(&Bytes) -> Write {
    let count = u32::try_from(count).unwrap_or(u32::MAX);
    move |key| Write::SortedSet {
        key: key.clone(),
        write: SortedSetWrite::Pop { count, direction },
    }
}

fn direction(end: &Bytes) -> Result<Direction, Value> {
    match &end.to_ascii_uppercase()[..] {
        b"MIN" => Ok(Direction::Ascending),
        b"MAX" => Ok(Direction::Descending),
        _ => Err(SYNTAX),
    }
}
