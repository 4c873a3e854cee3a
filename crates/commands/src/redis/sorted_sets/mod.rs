//! Commands on sorted sets.

pub(super) mod access;
mod add;
mod combine;
pub(super) mod formats;
mod pop;
mod ranges;
pub(super) mod scores;

use bytes::Bytes;
use flin_data::operation::{SortedRange, SortedSetRead, SortedSetWrite};
use flin_resp::Value;
use flin_resp::commands::Command;
use flin_storage::merge::Direction::{self, Ascending, Descending};

use self::access::{read, write};
use self::combine::Operator::{Difference, Intersection, Union};
use self::ranges::By;
use super::Plan;
use super::arguments::{Options, integer};
use super::scan::{SCAN_COUNT, ScanOptions, parse_cursor};
use crate::errors::{self, SYNTAX};
use crate::reply::{Format, first, plain};

pub(super) fn plan(command: &'static Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (key, rest) = (&arguments[0], &arguments[1..]);
    let range = |by: By| by.range(&rest[0], &rest[1]);
    let count = |range| Ok(read(key, SortedSetRead::Count { range }, plain));
    let remove = |range| Ok(write(key, SortedSetWrite::RemoveRange { range }, plain));
    let scores = |format| Ok(read(key, SortedSetRead::Scores { members: rest.to_vec() }, format));
    match command.name {
        "bzmpop" => pop::blocking_many(arguments),
        "bzpopmax" => pop::blocking_one(arguments, Descending),
        "bzpopmin" => pop::blocking_one(arguments, Ascending),
        "zadd" => add::plan(key, rest, false),
        "zcard" => count(SortedRange::ALL),
        "zcount" => count(range(By::Score)?),
        "zdiff" => combine::reply(command, Difference, arguments),
        "zdiffstore" => combine::store(command, Difference, key, rest),
        "zincrby" => add::plan(key, rest, true),
        "zinter" => combine::reply(command, Intersection, arguments),
        "zintercard" => combine::count(command, arguments),
        "zinterstore" => combine::store(command, Intersection, key, rest),
        "zlexcount" => count(range(By::Lex)?),
        "zmpop" => pop::many(command, arguments),
        "zmscore" => scores(formats::scores),
        "zpopmax" => pop::plan(key, rest, Descending),
        "zpopmin" => pop::plan(key, rest, Ascending),
        "zrandmember" => random(key, rest),
        "zrange" => ranges::reply(key, rest, None),
        "zrangebylex" => ranges::reply(key, rest, Some((By::Lex, Ascending))),
        "zrangebyscore" => ranges::reply(key, rest, Some((By::Score, Ascending))),
        "zrangestore" => ranges::store(key, &rest[0], &rest[1..]),
        "zrank" => rank(command, key, rest, Ascending),
        "zrem" => Ok(write(key, SortedSetWrite::Remove { members: rest.to_vec() }, plain)),
        "zremrangebylex" => remove(range(By::Lex)?),
        "zremrangebyrank" => remove(range(By::Rank)?),
        "zremrangebyscore" => remove(range(By::Score)?),
        "zrevrange" => ranges::reply(key, rest, Some((By::Rank, Descending))),
        "zrevrangebylex" => ranges::reply(key, rest, Some((By::Lex, Descending))),
        "zrevrangebyscore" => ranges::reply(key, rest, Some((By::Score, Descending))),
        "zrevrank" => rank(command, key, rest, Descending),
        "zscan" => scan(key, rest),
        "zscore" => scores(formats::first_score),
        "zunion" => combine::reply(command, Union, arguments),
        "zunionstore" => combine::store(command, Union, key, rest),
        _ => Err(SYNTAX),
    }
}

/// `member [WITHSCORE]`
fn rank(
    command: &Command,
    key: &Bytes,
    arguments: &[Bytes],
    direction: Direction,
) -> Result<Plan, Value> {
    let format: Format = match &arguments[1..] {
        [] => first,
        [option] if option.eq_ignore_ascii_case(b"withscore") => formats::one_with_score,
        [_] => return Err(SYNTAX),
        _ => return Err(errors::wrong_arity(command, None)),
    };
    Ok(read(key, SortedSetRead::Rank { member: arguments[0].clone(), direction }, format))
}

/// `[count [WITHSCORES]]`
fn random(key: &Bytes, arguments: &[Bytes]) -> Result<Plan, Value> {
    let count = arguments.first().map_or(Ok(1), integer)?;
    let format: Format = match arguments {
        [] => first,
        [_] => formats::members,
        [_, option] if option.eq_ignore_ascii_case(b"withscores") => formats::with_scores,
        _ => return Err(SYNTAX),
    };
    Ok(read(key, SortedSetRead::Random { count, seed: rand::random() }, format))
}

/// `cursor [MATCH pattern] [COUNT count]`
fn scan(key: &Bytes, arguments: &[Bytes]) -> Result<Plan, Value> {
    let position = parse_cursor(&arguments[0])?;
    let mut shared = ScanOptions { count: SCAN_COUNT, pattern: None };
    let mut options = Options::new(&arguments[1..]);
    let mut format: Format = formats::page;
    while let Some(name) = options.name() {
        match name.as_str() {
            "NOSCORES" => format = formats::page_without_scores,
            name => shared.option(name, &mut options)?,
        }
    }
    let ScanOptions { count, pattern } = shared;
    Ok(read(key, SortedSetRead::Scan { position, count, pattern }, format))
}
