//! Commands that operate on a range of a sorted set.

use bytes::Bytes;
use flin_data::operation::Boundary::{self, After, Before};
use flin_data::operation::{Score, SortedRange, SortedSetRead, SortedSetWrite, scored_members};
use flin_resp::Value;
use flin_storage::merge::Direction;

use super::scores::{lenient_score, list};
use crate::arguments::integer;
use crate::errors::{self, SYNTAX};
use crate::redis::pages::Pages;
use crate::reply::to_resp;
use crate::{Args, Result, Tx};

const LIMIT_BY_RANK: Value = errors::static_error(
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
);
const SCORES_BY_LEX: Value =
    errors::static_error("ERR syntax error, WITHSCORES not supported in combination with BYLEX");

/// The kind of bounds that define a range.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RangeKind {
    Rank,
    Score,
    Lex,
}

/// The options implied by the name of a legacy command such as `ZRANGEBYSCORE`.
type Implied = Option<(RangeKind, Direction)>;

/// A boundary constructor, either [`Before`] or [`After`].
type Side<T> = fn(T) -> Boundary<T>;

pub(super) fn zcard(tx: &mut Tx, args: &mut Args) -> Result {
    tx.read_sorted_set(args.value()?, SortedSetRead::Count { range: SortedRange::ALL }).map(to_resp)
}

pub(super) fn zcount(tx: &mut Tx, args: &mut Args, by: RangeKind) -> Result {
    let key = args.value()?;
    let range = by.range(args.value()?, args.value()?)?;
    tx.read_sorted_set(key, SortedSetRead::Count { range }).map(to_resp)
}

pub(super) fn zremrange(tx: &mut Tx, args: &mut Args, by: RangeKind) -> Result {
    let key = args.value()?;
    let range = by.range(args.value()?, args.value()?)?;
    tx.write_sorted_set(key, SortedSetWrite::RemoveRange { range }).map(to_resp)
}

pub(super) fn zrange(tx: &mut Tx, args: &mut Args, implied: Implied) -> Result {
    let key = args.value()?;
    let (read, with_scores) = parse(args, implied, true)?;
    Ok(list(scored_members(tx.read_sorted_set(key, read)?), with_scores))
}

pub(super) fn zrangestore(tx: &mut Tx, args: &mut Args) -> Result {
    let destination = args.value()?;
    let source = args.value()?;
    let (SortedSetRead::Range { range, direction, offset, limit }, _) = parse(args, None, false)?
    else {
        unreachable!("the arguments describe a range")
    };

    tx.begin()?;
    let count = tx.read_sorted_set(source, SortedSetRead::Count { range: range.clone() })?;
    tx.expect_elements(count.to_integer().unwrap_or(0).unsigned_abs().min(limit) as usize)?;

    let offsets = offset..offset.saturating_add(limit);
    let members = Pages::of_sorted_set(source, range, direction, offsets).collect(tx)?;
    tx.store_sorted_set(destination, members)
}

/// Parses `start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`. Returns the read,
/// and whether the reply should include scores.
fn parse(
    args: &mut Args,
    implied: Implied,
    allows_scores: bool,
) -> Result<(SortedSetRead, bool), Value> {
    let start = args.value()?;
    let stop = args.value()?;
    let (mut by, mut direction) = implied.unzip();
    let mut offset = 0;
    let mut limit = -1;
    let mut with_scores = false;
    while let Some(name) = args.option() {
        match name.as_str() {
            "BYSCORE" if by.is_none() => by = Some(RangeKind::Score),
            "BYLEX" if by.is_none() => by = Some(RangeKind::Lex),
            "REV" if direction.is_none() => direction = Some(Direction::Descending),
            "WITHSCORES" if allows_scores => with_scores = true,
            "LIMIT" => {
                let values = (args.value()?, args.value()?);
                offset = integer(values.0)?;
                limit = integer(values.1)?;
            }
            _ => return Err(SYNTAX),
        }
    }

    let by = by.unwrap_or(RangeKind::Rank);
    let direction = direction.unwrap_or(Direction::Ascending);
    match by {
        RangeKind::Rank if limit != -1 => return Err(LIMIT_BY_RANK),
        RangeKind::Rank => offset = 0,
        RangeKind::Lex if with_scores => return Err(SCORES_BY_LEX),
        RangeKind::Lex | RangeKind::Score => {}
    }

    let range = match direction {
        Direction::Ascending => by.range(start, stop)?,
        Direction::Descending => match by.range(stop, start)? {
            SortedRange::Rank(stop, start) => SortedRange::Rank(-1 - stop, -1 - start),
            range => range,
        },
    };
    let [offset, limit] = [offset, limit].map(|number| u64::try_from(number).unwrap_or(u64::MAX));
    Ok((SortedSetRead::Range { range, direction, offset, limit }, with_scores))
}

impl RangeKind {
    fn range(self, min: &Bytes, max: &Bytes) -> Result<SortedRange, Value> {
        Ok(match self {
            RangeKind::Rank => SortedRange::Rank(integer(min)?, integer(max)?),
            RangeKind::Score => SortedRange::Score(
                score_boundary(min, Before, After)?,
                score_boundary(max, After, Before)?,
            ),
            RangeKind::Lex => SortedRange::Lex(
                lex_boundary(min, Before, After)?,
                lex_boundary(max, After, Before)?,
            ),
        })
    }
}

fn score_boundary(
    text: &[u8],
    included: Side<Score>,
    excluded: Side<Score>,
) -> Result<Boundary<Score>, Value> {
    let (side, number) = text.strip_prefix(b"(").map_or((included, text), |rest| (excluded, rest));
    lenient_score(number).map(side).ok_or(errors::static_error("ERR min or max is not a float"))
}

fn lex_boundary(
    text: &Bytes,
    included: Side<Bytes>,
    excluded: Side<Bytes>,
) -> Result<Boundary<Bytes>, Value> {
    match text[..] {
        [b'-'] => Ok(Boundary::Start),
        [b'+'] => Ok(Boundary::End),
        [b'[', ..] => Ok(included(text.slice(1..))),
        [b'(', ..] => Ok(excluded(text.slice(1..))),
        _ => Err(errors::static_error("ERR min or max not valid string range item")),
    }
}
