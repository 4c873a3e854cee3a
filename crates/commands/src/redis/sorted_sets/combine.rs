//! Computes unions, intersections and differences of sorted sets. Plain sets are also accepted as
//! inputs, and their members have a score of 1.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;
use flin_data::operation::{Kind, Score, SortedSetRead, scored_members};
use flin_resp::Value;

use super::scores::{list, parse_score};
use crate::errors::{self, SYNTAX};
use crate::redis::sets::count_limit;
use crate::redis::steps::kind_of;
use crate::reply::check_size;
use crate::{Args, Result, Tx};

/// The approximate number of members that can be read sequentially for the cost of one lookup.
const LOOKUP_COST: usize = 32;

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
    Ok(list(sorted(combination.run(tx)?), with_scores))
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
    Ok(Value::Integer(limit.min(combination.run(tx)?.len() as i64)))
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

    fn run(&self, tx: &mut Tx) -> Result<Scores> {
        let inputs =
            self.keys.iter().zip(&self.weights).map(|(key, weight)| Input::open(tx, key, *weight));
        let mut inputs = inputs.collect::<Result<Vec<_>>>()?;
        if self.operator != Operator::Difference {
            // Add the scores in the same order as Redis, because the order affects how sums are
            // rounded.
            inputs.sort_by_key(|input| input.size);
        }

        // A union reads all inputs. The other operators read the first input and filter it with the
        // rest.
        let (sources, filters) =
            inputs.split_at(if self.operator == Operator::Union { inputs.len() } else { 1 });
        let mut result = self.union(tx, sources)?;
        for input in filters {
            let found = input.look_up(tx, &result)?;
            if self.operator == Operator::Difference {
                found.iter().for_each(|(member, _)| _ = result.remove(member));
                continue;
            }

            let in_both = |(member, score)| {
                let total = (self.aggregate)(*result.get(&member)?, self.weighted(score, input));
                Some((member, total))
            };
            result = found.into_iter().filter_map(in_both).collect();
        }
        Ok(result)
    }

    fn weighted(&self, score: f64, input: &Input<'_>) -> f64 {
        if self.counts { input.weight } else { score * input.weight }
    }

    fn union(&self, tx: &mut Tx, inputs: &[Input<'_>]) -> Result<Scores> {
        let mut result = Scores::default();
        let mut bytes = 0;
        for input in inputs {
            let members = input.all(tx)?;
            result.reserve(members.len().saturating_sub(result.len()));

            for (member, score) in members {
                let score = zero_if_nan(self.weighted(score, input));
                match result.entry(member) {
                    Entry::Occupied(mut total) => {
                        total.insert((self.aggregate)(*total.get(), score));
                    }
                    Entry::Vacant(new) => {
                        bytes += new.key().len() + size_of::<Score>();
                        new.insert(score);
                    }
                }
            }
            check_size(bytes)?;
        }
        Ok(result)
    }
}

impl<'a> Input<'a> {
    fn open(tx: &mut Tx, key: &'a Bytes, weight: f64) -> Result<Self> {
        let is_sorted = kind_of(tx, key)? != Some(Kind::Set);
        let size = if is_sorted { tx.sorted_set_size(key)? } else { tx.set_size(key)? };
        Ok(Input { key, weight, is_sorted, size })
    }

    fn all(&self, tx: &mut Tx) -> Result<Vec<(Bytes, f64)>> {
        tx.expect_elements(self.size)?;
        if self.is_sorted {
            let members = scored_members(tx.read_sorted_set(self.key, SortedSetRead::ALL)?);
            return Ok(members.into_iter().map(|(member, score)| (member, score.get())).collect());
        }
        Ok(tx.set_members(self.key)?.map(|member| (member, 1.0)).collect())
    }

    /// Returns this input's scores for the members in `wanted`. The result may contain other
    /// members too.
    fn look_up(&self, tx: &mut Tx, wanted: &Scores) -> Result<Vec<(Bytes, f64)>> {
        if self.size <= wanted.len() * LOOKUP_COST {
            return self.all(tx);
        }

        let members: Vec<Bytes> = wanted.keys().cloned().collect();
        let scores: Vec<_> = if self.is_sorted {
            tx.scores(self.key, members)?.collect()
        } else {
            let found = tx.set_has(self.key, members)?;
            found.into_iter().map(|has| Score::new(1.0).filter(|_| has)).collect()
        };
        let scores = wanted.keys().zip(scores);
        Ok(scores.filter_map(|(member, score)| Some((member.clone(), score?.get()))).collect())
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
