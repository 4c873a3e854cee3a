//! Unions, intersections and differences of sorted sets, and of sets, whose members have the score 1.

use std::collections::HashMap;

use bytes::Bytes;
use flin_data::operation::{
    Kind, MemberPart, MembersRead, REPLY_BYTES_MAX, Read, Refusal, Reply, Score, SortedSetRead,
    scored_members,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::access::scores_of;
use super::formats;
use super::scores::score;
use crate::errors::{self, SYNTAX};
use crate::redis::arguments::{Options, integer};
use crate::redis::{Plan, atomic};
use crate::transaction::atomic::{Atomic, Stop};

/// Looking up one member costs about as much as reading so many in order.
const LOOKUP_COST: i64 = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Union,
    Intersection,
    Difference,
}

struct Combination {
    operator: Operator,
    keys: Vec<Bytes>,
    weights: Vec<f64>,
    aggregate: fn(f64, f64) -> f64,
    /// Whether every score counts as 1.
    counts: bool,
}

/// One of the sets that are combined.
struct Input<'a> {
    key: &'a Bytes,
    weight: f64,
    is_sorted: bool,
    size: i64,
}

type Scores = HashMap<Bytes, f64>;

pub(super) fn reply(
    command: &Command,
    operator: Operator,
    arguments: &[Bytes],
) -> Result<Plan, Value> {
    let (mut combination, mut options) = Combination::parse(command, operator, arguments)?;
    let mut with_scores = false;
    while let Some(name) = options.name() {
        match name.as_str() {
            "WITHSCORES" => with_scores = true,
            name => combination.option(name, &mut options)?,
        }
    }
    Ok(atomic(move |atomic| Ok(formats::list(sorted(combination.run(atomic)?), with_scores))))
}

pub(super) fn store(
    command: &Command,
    operator: Operator,
    destination: &Bytes,
    arguments: &[Bytes],
) -> Result<Plan, Value> {
    let (mut combination, mut options) = Combination::parse(command, operator, arguments)?;
    while let Some(name) = options.name() {
        combination.option(&name, &mut options)?;
    }
    let destination = destination.clone();
    Ok(atomic(move |atomic| {
        let members = sorted(combination.run(atomic)?);
        atomic.store_sorted_set(&destination, members)
    }))
}

pub(super) fn count(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (combination, mut options) =
        Combination::parse(command, Operator::Intersection, arguments)?;
    let mut limit = i64::MAX;
    while let Some(name) = options.name() {
        limit = match (name.as_str(), integer(options.value()?)) {
            ("LIMIT", Ok(0)) => i64::MAX,
            ("LIMIT", Ok(limit @ 1..)) => limit,
            ("LIMIT", _) => return Err(errors::constant("ERR LIMIT can't be negative")),
            _ => return Err(SYNTAX),
        };
    }
    Ok(atomic(move |atomic| Ok(Value::Integer(limit.min(combination.run(atomic)?.len() as i64)))))
}

impl Combination {
    /// `numkeys key [key ...]`, and the options that follow.
    fn parse<'a>(
        command: &Command,
        operator: Operator,
        arguments: &'a [Bytes],
    ) -> Result<(Self, Options<'a>), Value> {
        let Ok(count @ 1..) = usize::try_from(integer(&arguments[0])?) else {
            let name = command.name;
            return Err(Value::error(format!(
                "ERR at least 1 input key is needed for '{name}' command"
            )));
        };
        let (keys, rest) = arguments[1..].split_at_checked(count).ok_or(SYNTAX)?;
        let (keys, weights) = (keys.to_vec(), vec![1.0; count]);
        Ok((
            Combination { operator, keys, weights, aggregate: sum, counts: false },
            Options::new(rest),
        ))
    }

    /// `WEIGHTS weight [weight ...]` or `AGGREGATE SUM|MIN|MAX|COUNT`
    fn option(&mut self, name: &str, options: &mut Options<'_>) -> Result<(), Value> {
        const NO_WEIGHT: Value = errors::constant("ERR weight value is not a float");
        match name {
            _ if self.operator == Operator::Difference => return Err(SYNTAX),
            "WEIGHTS" => {
                let texts: Result<Vec<_>, _> = self.keys.iter().map(|_| options.value()).collect();
                for (weight, text) in self.weights.iter_mut().zip(texts?) {
                    *weight = score(text).map_err(|_| NO_WEIGHT)?.get();
                }
            }
            "AGGREGATE" => {
                let name = options.name().unwrap_or_default();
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

    fn run(&self, atomic: &mut Atomic<'_, '_>) -> Result<Scores, Stop> {
        let inputs = self
            .keys
            .iter()
            .zip(&self.weights)
            .map(|(key, weight)| Input::open(atomic, key, *weight));
        let mut inputs = inputs.collect::<Result<Vec<_>, _>>()?;
        if self.operator != Operator::Difference {
            // Redis adds in this order too, on which the rounding of sums depends.
            inputs.sort_by_key(|input| input.size);
        }
        let (sources, filters) =
            inputs.split_at(if self.operator == Operator::Union { inputs.len() } else { 1 });
        let mut result = self.union(atomic, sources)?;
        for input in filters {
            let found = input.look_up(atomic, &result)?;
            result.retain(|member, total| {
                let Some(score) = found.get(member) else {
                    return self.operator == Operator::Difference;
                };
                *total = (self.aggregate)(*total, self.weighted(*score, input));
                self.operator == Operator::Intersection
            });
        }
        Ok(result)
    }

    fn weighted(&self, score: f64, input: &Input<'_>) -> f64 {
        if self.counts { input.weight } else { score * input.weight }
    }

    fn union(&self, atomic: &mut Atomic<'_, '_>, inputs: &[Input<'_>]) -> Result<Scores, Stop> {
        let (mut result, mut bytes) = (Scores::new(), 0);
        for input in inputs {
            for (member, score) in input.all(atomic)? {
                let score = zero_if_nan(self.weighted(score, input));
                if let Some(total) = result.get_mut(&member) {
                    *total = (self.aggregate)(*total, score);
                } else {
                    bytes += member.len() + size_of::<Score>();
                    result.insert(member, score);
                }
            }
            if bytes > REPLY_BYTES_MAX {
                return Err(Refusal::ReplyTooLarge.into());
            }
        }
        Ok(result)
    }
}

impl<'a> Input<'a> {
    fn open(atomic: &mut Atomic<'_, '_>, key: &'a Bytes, weight: f64) -> Result<Self, Stop> {
        let is_sorted =
            atomic.read(Read::Type { key: key.clone() })? != Reply::Type(Some(Kind::Set));
        let size = match is_sorted {
            true => atomic.sorted_set_size(key)?,
            false => read_set(atomic, key, MembersRead::Count)?.to_integer().unwrap_or(0),
        };
        Ok(Input { key, weight, is_sorted, size })
    }

    fn all(&self, atomic: &mut Atomic<'_, '_>) -> Result<Scores, Stop> {
        if self.is_sorted {
            let members = scored_members(atomic.read_sorted_set(self.key, SortedSetRead::ALL)?);
            return Ok(members.into_iter().map(|(member, score)| (member, score.get())).collect());
        }
        let members = read_set(atomic, self.key, MembersRead::All { part: MemberPart::Member })?;
        let scored =
            |reply| if let Reply::Bytes(member) = reply { Some((member, 1.0)) } else { None };
        Ok(members.into_array().unwrap_or_default().into_iter().filter_map(scored).collect())
    }

    /// Its scores of the members in `wanted`, and perhaps of others.
    fn look_up(&self, atomic: &mut Atomic<'_, '_>, wanted: &Scores) -> Result<Scores, Stop> {
        if self.size <= wanted.len() as i64 * LOOKUP_COST {
            return self.all(atomic);
        }
        let members: Vec<Bytes> = wanted.keys().cloned().collect();
        let scores = if self.is_sorted {
            scores_of(atomic.read_sorted_set(self.key, SortedSetRead::Scores { members })?)
        } else {
            let found = read_set(atomic, self.key, MembersRead::Has { members })?
                .into_array()
                .unwrap_or_default();
            found.iter().map(|has| Score::new(1.0).filter(|_| *has == Reply::Int(1))).collect()
        };
        Ok(wanted
            .keys()
            .zip(scores)
            .filter_map(|(member, score)| Some((member.clone(), score?.get())))
            .collect())
    }
}

fn read_set(atomic: &mut Atomic<'_, '_>, key: &Bytes, read: MembersRead) -> Result<Reply, Stop> {
    atomic.read(Read::Members { key: key.clone(), kind: Kind::Set, read })
}

fn sorted(scores: Scores) -> Vec<(Bytes, Score)> {
    let scored = |(member, score)| (member, Score::new(score).unwrap_or_default());
    let mut members: Vec<(Bytes, Score)> = scores.into_iter().map(scored).collect();
    members.sort_unstable_by(|one, other| (one.1, &one.0).cmp(&(other.1, &other.0)));
    members
}

fn sum(one: f64, other: f64) -> f64 {
    zero_if_nan(one + other)
}

fn zero_if_nan(number: f64) -> f64 {
    if number.is_nan() { 0.0 } else { number }
}
