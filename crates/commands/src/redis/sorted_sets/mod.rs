//! Sorted set commands.

mod access;
mod combine;
mod ranges;
pub(super) mod scores;

use bytes::Bytes;
use flin_data::operation::{
    AddCondition, Reply, Score, SortedSetRead, SortedSetWrite, WaitFor, Write, scored_members,
};
use flin_resp::{Value, format_double};
use flin_storage::merge::Direction::{self, Ascending, Descending};

use self::combine::Operator::{Difference, Intersection, Union};
use self::combine::{combine, store, zintercard};
use self::ranges::{RangeKind, zcard, zcount, zrange, zrangestore, zremrange};
use self::scores::{changed_count, list, one_with_score, pair, parse_score, parts, score};
use super::pops::{self, PopEnd};
use super::scan::{SCAN_COUNT, ScanOptions, parse_cursor};
use crate::arguments::parse_count;
use crate::errors::{SYNTAX, static_error};
use crate::reply::{first, scan_page, to_resp};
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    const INPUTS: Keys = Keys::Counted { at: 1, destination: false };
    const DESTINATION_AND_INPUTS: Keys = Keys::Counted { at: 2, destination: true };
    &[
        command("bzmpop", -5, &[Write, Blocking, MovableKeys], SortedSet)
            .handler(pops::blocking_multi_pop::<Direction>)
            .key_spec(Keys::Counted { at: 2, destination: false }, Scope::Key)
            .docs(
                "timeout numkeys key [key ...] MIN|MAX [COUNT count]",
                "Like `ZMPOP`, but waits up to `timeout` seconds for a member. A timeout of 0 \
                 waits indefinitely.",
            ),
        command("bzpopmax", -3, &[Write, Blocking, Fast], SortedSet)
            .handler(|tx, args| blocking_pop(tx, args, Descending))
            .key_spec(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key)
            .docs(
                "key [key ...] timeout",
                "Like `BZPOPMIN`, but pops the member with the highest score.",
            ),
        command("bzpopmin", -3, &[Write, Blocking, Fast], SortedSet)
            .handler(|tx, args| blocking_pop(tx, args, Ascending))
            .key_spec(Keys::Range { first: 1, last: -2, step: 1 }, Scope::Key)
            .docs(
                "key [key ...] timeout",
                "Pops the lowest-scored member of the first non-empty sorted set, waiting up to \
                 `timeout` seconds if all are empty. A timeout of 0 waits indefinitely.",
            ),
        command("zadd", -4, &[Write, DenyOom, Fast], SortedSet)
            .handler(|tx, args| zadd(tx, args, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]",
                "Sets the scores of members and returns the number of new members.",
            ),
        command("zcard", 2, &[ReadOnly, Fast], SortedSet)
            .handler(zcard)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key", "Returns the number of members."),
        command("zcount", 4, &[ReadOnly, Fast], SortedSet)
            .handler(|tx, args| zcount(tx, args, RangeKind::Score))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key min max", "Counts the members whose scores are within a range."),
        command("zdiff", -3, &[ReadOnly, MovableKeys], SortedSet)
            .handler(|tx, args| combine(tx, args, Difference))
            .key_spec(INPUTS, Scope::Partition)
            .docs(
                "numkeys key [key ...] [WITHSCORES]",
                "Returns the members of the first key that are in none of the other keys.",
            ),
        command("zdiffstore", -4, &[Write, DenyOom, MovableKeys], SortedSet)
            .handler(|tx, args| store(tx, args, Difference))
            .key_spec(DESTINATION_AND_INPUTS, Scope::Partition)
            .docs("destination numkeys key [key ...]", "Stores the result of `ZDIFF`."),
        command("zincrby", 4, &[Write, DenyOom, Fast], SortedSet)
            .handler(|tx, args| zadd(tx, args, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key increment member", "Increments a member's score and returns the new score."),
        command("zinter", -3, &[ReadOnly, MovableKeys], SortedSet)
            .handler(|tx, args| combine(tx, args, Intersection))
            .key_spec(INPUTS, Scope::Partition)
            .docs(
                "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] \
                 [WITHSCORES]",
                "Returns the intersection of sorted sets and sets.",
            ),
        command("zintercard", -3, &[ReadOnly, MovableKeys], SortedSet)
            .handler(zintercard)
            .key_spec(INPUTS, Scope::Partition)
            .docs("numkeys key [key ...] [LIMIT limit]", "Returns the size of an intersection."),
        command("zinterstore", -4, &[Write, DenyOom, MovableKeys], SortedSet)
            .handler(|tx, args| store(tx, args, Intersection))
            .key_spec(DESTINATION_AND_INPUTS, Scope::Partition)
            .docs(
                "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE \
                 SUM|MIN|MAX|COUNT]",
                "Stores the result of `ZINTER`.",
            ),
        command("zlexcount", 4, &[ReadOnly, Fast], SortedSet)
            .handler(|tx, args| zcount(tx, args, RangeKind::Lex))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key min max",
                "Counts the members in a lexicographic range. All scores must be equal.",
            ),
        command("zmpop", -4, &[Write, MovableKeys], SortedSet)
            .handler(pops::multi_pop::<Direction>)
            .key_spec(INPUTS, Scope::Partition)
            .docs(
                "numkeys key [key ...] MIN|MAX [COUNT count]",
                "Pops members from the first non-empty sorted set.",
            ),
        command("zmscore", -3, &[ReadOnly, Fast], SortedSet)
            .handler(zmscore)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key member [member ...]", "Returns the scores of members."),
        command("zpopmax", -2, &[Write, Fast], SortedSet)
            .handler(|tx, args| pop(tx, args, Descending))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [count]",
                "Removes and returns one or more members with the highest scores.",
            ),
        command("zpopmin", -2, &[Write, Fast], SortedSet)
            .handler(|tx, args| pop(tx, args, Ascending))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [count]", "Removes and returns one or more members with the lowest scores."),
        command("zrandmember", -2, &[ReadOnly], SortedSet)
            .handler(zrandmember)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [count [WITHSCORES]]",
                "Returns random members. A negative count, down to -10000, allows duplicates.",
            ),
        command("zrange", -4, &[ReadOnly], SortedSet)
            .handler(|tx, args| zrange(tx, args, None))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
                "Returns a range of members by rank, by score or in lexicographic order.",
            ),
        command("zrangebylex", -4, &[ReadOnly], SortedSet)
            .handler(|tx, args| zrange(tx, args, Some((RangeKind::Lex, Ascending))))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key min max [LIMIT offset count]", "Equivalent to `ZRANGE` with `BYLEX`."),
        command("zrangebyscore", -4, &[ReadOnly], SortedSet)
            .handler(|tx, args| zrange(tx, args, Some((RangeKind::Score, Ascending))))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key min max [WITHSCORES] [LIMIT offset count]",
                "Equivalent to `ZRANGE` with `BYSCORE`.",
            ),
        command("zrangestore", -5, &[Write, DenyOom], SortedSet)
            .handler(zrangestore)
            .key_spec(TWO_KEYS, Scope::Partition)
            .docs(
                "destination source start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]",
                "Stores the result of `ZRANGE`.",
            ),
        command("zrank", -3, &[ReadOnly, Fast], SortedSet)
            .handler(|tx, args| zrank(tx, args, Ascending))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key member [WITHSCORE]",
                "Returns a member's rank, where the lowest score has rank 0.",
            ),
        command("zrem", -3, &[Write, Fast], SortedSet)
            .handler(zrem)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key member [member ...]", "Removes members and returns how many existed."),
        command("zremrangebylex", 4, &[Write], SortedSet)
            .handler(|tx, args| zremrange(tx, args, RangeKind::Lex))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key min max",
                "Removes the members in a lexicographic range. All scores must be equal.",
            ),
        command("zremrangebyrank", 4, &[Write], SortedSet)
            .handler(|tx, args| zremrange(tx, args, RangeKind::Rank))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key start stop", "Removes the members in a range of ranks."),
        command("zremrangebyscore", 4, &[Write], SortedSet)
            .handler(|tx, args| zremrange(tx, args, RangeKind::Score))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key min max", "Removes the members in a range of scores."),
        command("zrevrange", -4, &[ReadOnly], SortedSet)
            .handler(|tx, args| zrange(tx, args, Some((RangeKind::Rank, Descending))))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key start stop [WITHSCORES]", "Equivalent to `ZRANGE` with `REV`."),
        command("zrevrangebylex", -4, &[ReadOnly], SortedSet)
            .handler(|tx, args| zrange(tx, args, Some((RangeKind::Lex, Descending))))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key max min [LIMIT offset count]", "Equivalent to `ZRANGE` with `BYLEX REV`."),
        command("zrevrangebyscore", -4, &[ReadOnly], SortedSet)
            .handler(|tx, args| zrange(tx, args, Some((RangeKind::Score, Descending))))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key max min [WITHSCORES] [LIMIT offset count]",
                "Equivalent to `ZRANGE` with `BYSCORE REV`.",
            ),
        command("zrevrank", -3, &[ReadOnly, Fast], SortedSet)
            .handler(|tx, args| zrank(tx, args, Descending))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key member [WITHSCORE]",
                "Returns a member's rank, where the highest score has rank 0.",
            ),
        command("zscan", -3, &[ReadOnly], SortedSet)
            .handler(zscan)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key cursor [MATCH pattern] [COUNT count] [NOSCORES]",
                "Iterates over members and their scores.",
            ),
        command("zscore", 3, &[ReadOnly, Fast], SortedSet)
            .handler(zscore)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key member", "Returns the score of a member."),
        command("zunion", -3, &[ReadOnly, MovableKeys], SortedSet)
            .handler(|tx, args| combine(tx, args, Union))
            .key_spec(INPUTS, Scope::Partition)
            .docs(
                "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] \
                 [WITHSCORES]",
                "Returns the union of sorted sets and sets.",
            ),
        command("zunionstore", -4, &[Write, DenyOom, MovableKeys], SortedSet)
            .handler(|tx, args| store(tx, args, Union))
            .key_spec(DESTINATION_AND_INPUTS, Scope::Partition)
            .docs(
                "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE \
                 SUM|MIN|MAX|COUNT]",
                "Stores the result of `ZUNION`.",
            ),
    ]
};

fn zadd(tx: &mut Tx, args: &mut Args, mut increments: bool) -> Result {
    let key = args.value()?;
    let mut condition = AddCondition::default();
    let mut counts_updates = false;
    loop {
        match () {
            () if args.flag("nx") => condition.if_absent = true,
            () if args.flag("xx") => condition.if_present = true,
            () if args.flag("gt") => condition.if_greater = true,
            () if args.flag("lt") => condition.if_less = true,
            () if args.flag("ch") => counts_updates = true,
            () if args.flag("incr") => increments = true,
            () => break,
        }
    }

    let (pairs @ [_, ..], []) = args.rest().as_chunks::<2>() else { return Ok(SYNTAX) };
    check(condition)?;

    if increments {
        let [[by, member]] = pairs else {
            return Ok(static_error("ERR INCR option supports a single increment-element pair"));
        };
        let member = member.clone();
        let by = parse_score(by)?;
        let sum = tx.write_sorted_set(key, SortedSetWrite::Increment { member, by, condition })?;
        return Ok(score(Score::from_reply(&sum)));
    }

    let members = pairs.iter().map(|[text, member]| Ok((member.clone(), parse_score(text)?)));
    let members = members.collect::<Result<_, Value>>()?;
    let format = if counts_updates { changed_count } else { first };
    tx.write_sorted_set(key, SortedSetWrite::Add { members, condition }).map(format)
}

fn zrem(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let members = args.rest().to_vec();
    tx.write_sorted_set(key, SortedSetWrite::Remove { members }).map(to_resp)
}

fn zscore(tx: &mut Tx, args: &mut Args) -> Result {
    let mut scores = tx.scores(args.value()?, args.rest().to_vec())?;
    Ok(score(scores.next().flatten()))
}

fn zmscore(tx: &mut Tx, args: &mut Args) -> Result {
    let scores = tx.scores(args.value()?, args.rest().to_vec())?;
    Ok(Value::Array(scores.map(score).collect()))
}

fn zrank(tx: &mut Tx, args: &mut Args, direction: Direction) -> Result {
    let key = args.value()?;
    let member = args.parse()?;
    if args.rest().len() > 1 {
        return Ok(args.wrong_arity());
    }
    let format = if args.flag("withscore") { one_with_score } else { first };
    args.end()?;

    tx.read_sorted_set(key, SortedSetRead::Rank { member, direction }).map(format)
}

fn zrandmember(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let seed = rand::random();
    if args.rest().is_empty() {
        return tx.read_sorted_set(key, SortedSetRead::Random { count: 1, seed }).map(first);
    }
    let count = args.parse()?;
    let with_scores = args.flag("withscores");
    args.end()?;

    let found = tx.read_sorted_set(key, SortedSetRead::Random { count, seed })?;
    Ok(list(scored_members(found), with_scores))
}

fn zscan(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let position = parse_cursor(args.value()?)?;
    let mut options = ScanOptions { count: SCAN_COUNT, pattern: None };
    let mut with_scores = true;
    while let Some(name) = args.option() {
        match name.as_str() {
            "NOSCORES" => with_scores = false,
            name => options.option(name, args)?,
        }
    }

    let ScanOptions { count, pattern } = options;
    let page = tx.read_sorted_set(key, SortedSetRead::Scan { position, count, pattern })?;
    let Ok([Reply::Int(cursor), found]) = page.into_parts() else { return Ok(Value::NullArray) };

    // `ZSCAN` returns scores as strings in both RESP2 and RESP3.
    let mut elements = Vec::new();
    for (member, score) in scored_members(found) {
        elements.push(member);
        if with_scores {
            elements.push(format_double(score.get()).into());
        }
    }
    Ok(scan_page(cursor.unsigned_abs(), elements))
}

fn pop(tx: &mut Tx, args: &mut Args, direction: Direction) -> Result {
    let key = args.parse()?;
    let pop = |count| tx.write(direction.pop(key, count));
    match args.rest() {
        [] => pop(1).map(one_with_score),
        [count] => Ok(list(scored_members(pop(parse_count(count)?)?), true)),
        _ => Ok(SYNTAX),
    }
}

fn blocking_pop(tx: &mut Tx, args: &mut Args, direction: Direction) -> Result {
    match pops::blocking_pop(tx, args, direction)? {
        Some((name, popped)) => Ok(Value::Array([name].into_iter().chain(parts(popped)).collect())),
        None => Ok(Value::NullArray),
    }
}

impl PopEnd for Direction {
    const NAMES: [(&str, Direction); 2] = [("min", Ascending), ("max", Descending)];
    const AWAITED: WaitFor = WaitFor::Member;

    fn pop(self, key: Bytes, count: u32) -> Write {
        Write::SortedSet { key, write: SortedSetWrite::Pop { count, direction: self } }
    }

    /// Returns one array per member, containing the member and its score, in both RESP2 and RESP3.
    fn elements(popped: Reply) -> Value {
        let pairs = scored_members(popped).into_iter().map(pair);
        Value::Array(pairs.map(|(member, score)| Value::Array(vec![member, score])).collect())
    }
}

/// Rejects mutually exclusive `ZADD` options.
fn check(condition: AddCondition) -> Result<(), Value> {
    let AddCondition { if_absent, if_present, if_greater, if_less } = condition;
    let options = if if_absent && if_present {
        "XX and NX"
    } else if u8::from(if_absent) + u8::from(if_greater) + u8::from(if_less) > 1 {
        "GT, LT, and/or NX"
    } else {
        return Ok(());
    };
    Err(Value::error(format!("ERR {options} options at the same time are not compatible")))
}
