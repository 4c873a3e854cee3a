//! Computes unions, intersections and differences of sorted sets. Plain sets are also accepted as
//! inputs, and their members have a score of 1.

use std::collections::HashMap;

use bytes::Bytes;
use flin_data::operation::{Kind, Score, SortedRange};
use flin_resp::Value;
use flin_storage::merge::Direction;

use super::scores::{list, parse_score};
use crate::errors::{self, SYNTAX};
use crate::redis::pages::{Element, Pages};
use crate::redis::sets::count_limit;
use crate::redis::steps::kind_of;
use crate::reply::check_size;
use crate::{Args, Result, Tx};

/// The approximate number of members that can be read sequentially for the cost of one lookup.
const LOOKUP_COST: usize = 32;

/// The maximum number of members for which a result allocates memory before it holds that memory.
const RESERVED_MEMBERS_MAX: usize = 64 << 10;

/// The factor by which `ZINTERCARD` widens its search when it has not reached its limit yet.
const SEARCH_GROWTH: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Union,
    Intersection,
    Difference,
}

struct Combination<'a> {
    operator: Operator,
    keys: &'a [Bytes],
    weights: Vec<f64>,
    aggregate: fn(f64, f64) -> f64,
    /// Whether every score is treated as 1 (`AGGREGATE COUNT`).
    counts: bool,
}

/// One of the input sets.
struct Input<'a> {
    key: &'a Bytes,
    weight: f64,
    is_sorted: bool,
    size: usize,
}

type Scores = HashMap<Bytes, f64, ahash::RandomState>;

pub(super) fn combine(tx: &mut Tx, args: &mut Args, operator: Operator) -> Result {
    let mut combination = Combination::parse(args, operator)?;
    let mut with_scores = false;
    while let Some(name) = args.option() {
        match name.as_str() {
            "WITHSCORES" => with_scores = true,
            name => combination.option(name, args)?,
        }
    }

    tx.begin()?;
    let scores = combination.run(tx)?;
    check_size(scores.keys().map(|member| member.len() + size_of::<Score>()).sum())?;
    Ok(list(sorted(scores), with_scores))
}

pub(super) fn store(tx: &mut Tx, args: &mut Args, operator: Operator) -> Result {
    let destination = args.value()?;
    let mut combination = Combination::parse(args, operator)?;
    while let Some(name) = args.option() {
        combination.option(&name, args)?;
    }

    tx.begin()?;
    let members = sorted(combination.run(tx)?);
    tx.store_sorted_set(destination, members)
}

pub(super) fn zintercard(tx: &mut Tx, args: &mut Args) -> Result {
    let combination = Combination::parse(args, Operator::Intersection)?;
    let limit = count_limit(args)?;

    tx.begin()?;
    Ok(Value::Integer(combination.count(tx, limit)? as i64))
}

impl<'a> Combination<'a> {
    /// Parses `numkeys key [key ...]`.
    fn parse(args: &mut Args<'a>, operator: Operator) -> Result<Self, Value> {
        let Ok(count @ 1..) = usize::try_from(args.parse::<i64>()?) else {
            let text = format!("ERR at least 1 input key is needed for '{}' command", args.name);
            return Err(Value::error(text));
        };
        let keys = args.values(count).ok_or(SYNTAX)?;
        Ok(Combination { operator, keys, weights: vec![1.0; count], aggregate: sum, counts: false })
    }

    /// Parses the value of the option `name`, which must be `WEIGHTS weight [weight ...]` or
    /// `AGGREGATE SUM|MIN|MAX|COUNT`.
    fn option(&mut self, name: &str, args: &mut Args) -> Result<(), Value> {
        const INVALID_WEIGHT: Value = errors::static_error("ERR weight value is not a float");
        match name {
            _ if self.operator == Operator::Difference => return Err(SYNTAX),
            "WEIGHTS" => {
                let texts = args.values(self.keys.len()).ok_or(SYNTAX)?;
                for (weight, text) in self.weights.iter_mut().zip(texts) {
                    *weight = parse_score(text).map_err(|_| INVALID_WEIGHT)?.get();
                }
            }
            "AGGREGATE" => {
                let name = args.option().unwrap_or_default();
                self.counts = name == "COUNT";
                self.aggregate = match name.as_str() {
                    "SUM" | "COUNT" => sum,
                    "MIN" => f64::min,
                    "MAX" => f64::max,
                    _ => return Err(SYNTAX),
                };
            }
            _ => return Err(SYNTAX),
        }
        Ok(())
    }

    /// Returns the inputs in the order in which they are combined.
    fn inputs(&self, tx: &mut Tx) -> Result<Vec<Input<'a>>> {
        let inputs =
            self.keys.iter().zip(&self.weights).map(|(key, weight)| Input::open(tx, key, *weight));
        let mut inputs = inputs.collect::<Result<Vec<_>>>()?;
        if self.operator != Operator::Difference {
            // Add the scores in the same order as Redis, because the order affects how sums are
            // rounded.
            inputs.sort_by_key(|input| input.size);
        }
        Ok(inputs)
    }

    fn run(&self, tx: &mut Tx) -> Result<Scores> {
        // A union reads all inputs. The other operators read the first input and filter it with the
        // rest.
        let inputs = self.inputs(tx)?;
        let (sources, filters) =
            inputs.split_at(if self.operator == Operator::Union { inputs.len() } else { 1 });
        tx.expect_elements(sources.iter().map(|input| input.size).sum())?;

        let mut result = Scores::default();
        for input in sources {
            result.reserve(input.size.saturating_sub(result.len()).min(RESERVED_MEMBERS_MAX));
            let mut pages = input.pages();
            while let Some(page) = pages.next(tx)? {
                self.add(tx, &mut result, page, input)?;
            }
        }
        self.filter(tx, result, filters)
    }

    /// Returns the size of the intersection, or `limit` as soon as that is reached.
    fn count(&self, tx: &mut Tx, limit: usize) -> Result<usize> {
        let inputs = self.inputs(tx)?;
        let (first, filters) = inputs.split_first().expect("a combination has an input");
        tx.expect_elements(first.size.min(limit))?;

        let mut pages = first.pages().starting_with(limit);
        let mut wanted = limit;
        let mut count = 0;
        while count < limit {
            let mut candidates = Scores::default();
            while candidates.len() < wanted
                && let Some(page) = pages.next(tx)?
            {
                self.add(tx, &mut candidates, page, first)?;
            }
            if candidates.is_empty() {
                break;
            }

            let bytes = candidates.keys().map(member_bytes).sum();
            count += self.filter(tx, candidates, filters)?.len();
            tx.release(bytes)?;
            wanted = wanted.saturating_mul(SEARCH_GROWTH);
        }
        Ok(count.min(limit))
    }

    /// Adds a `page` of `input` to the union in `result`.
    fn add(
        &self,
        tx: &mut Tx,
        result: &mut Scores,
        page: Vec<Element>,
        input: &Input,
    ) -> Result<()> {
        let mut bytes = 0;
        for (member, score) in page {
            let score = zero_if_nan(self.weighted(score, input));
            if let Some(total) = result.get_mut(&member) {
                *total = (self.aggregate)(*total, score);
                continue;
            }

            // Copy the member, because it would keep the other members of its page.
            bytes += member_bytes(&member);
            result.insert(Bytes::copy_from_slice(&member), score);
        }
        tx.hold(bytes)
    }

    /// Intersects `result` with each of `filters`, or subtracts them.
    fn filter(&self, tx: &mut Tx, mut result: Scores, filters: &[Input]) -> Result<Scores> {
        for input in filters {
            let mut in_both = Scores::default();
            input.search(tx, &mut result, |result, (member, score)| {
                if let Some((member, total)) = result.remove_entry(&member)
                    && self.operator == Operator::Intersection
                {
                    in_both.insert(member, (self.aggregate)(total, self.weighted(score, input)));
                }
            })?;

            if self.operator == Operator::Intersection {
                result = in_both;
            }
        }
        Ok(result)
    }

    fn weighted(&self, score: Score, input: &Input) -> f64 {
        if self.counts { input.weight } else { score.get() * input.weight }
    }
}

impl<'a> Input<'a> {
    fn open(tx: &mut Tx, key: &'a Bytes, weight: f64) -> Result<Self> {
        let is_sorted = kind_of(tx, key)? != Some(Kind::Set);
        let size = if is_sorted { tx.sorted_set_size(key)? } else { tx.set_size(key)? };
        Ok(Input { key, weight, is_sorted, size })
    }

    fn pages(&self) -> Pages<'a> {
        if !self.is_sorted {
            return Pages::of_set(self.key);
        }
        Pages::of_sorted_set(self.key, SortedRange::ALL, Direction::Ascending, 0..self.size as u64)
    }

    /// Calls `visit` with this input's elements for the members in `wanted`. It may be called with
    /// other elements too.
    fn search(
        &self,
        tx: &mut Tx,
        wanted: &mut Scores,
        mut visit: impl FnMut(&mut Scores, Element),
    ) -> Result<()> {
        if self.size <= wanted.len() * LOOKUP_COST {
            tx.expect_elements(self.size)?;
            let mut pages = self.pages();
            while let Some(page) = pages.next(tx)? {
                page.into_iter().for_each(|element| visit(wanted, element));
            }
            return Ok(());
        }

        let members: Vec<Bytes> = wanted.keys().cloned().collect();
        let scores: Vec<_> = if self.is_sorted {
            tx.scores(self.key, members.clone())?.collect()
        } else {
            let found = tx.set_has(self.key, members.clone())?;
            found.into_iter().map(|has| Score::new(1.0).filter(|_| has)).collect()
        };

        for (member, score) in members.into_iter().zip(scores) {
            if let Some(score) = score {
                visit(wanted, (member, score));
            }
        }
        Ok(())
    }
}

fn sorted(scores: Scores) -> Vec<(Bytes, Score)> {
    let scored = |(member, score)| (member, Score::new(score).unwrap_or_default());
    let mut members: Vec<(Bytes, Score)> = scores.into_iter().map(scored).collect();
    members.sort_unstable_by(|left, right| (left.1, &left.0).cmp(&(right.1, &right.0)));
    members
}

fn sum(one: f64, other: f64) -> f64 {
    zero_if_nan(one + other)
}

fn zero_if_nan(number: f64) -> f64 {
    if number.is_nan() { 0.0 } else { number }
}

/// Returns the memory of a `member` in a result.
fn member_bytes(member: &Bytes) -> usize {
    size_of::<Element>() + member.len()
}
