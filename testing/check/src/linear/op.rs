//! The model's representation of operations, which combines an action and its response into the
//! values that were read and written.

use std::collections::BTreeMap;

use super::key_set::KeySet;
use super::operation::{Action, Key, Operation, Response, Value};

/// An operation on one object. Keys are numbered from 0 within the object.
#[derive(Clone, Debug)]
pub(super) struct ModelOp<'a> {
    pub source: &'a Operation,
    /// The operation's position in the history, which breaks ties between operations that a client
    /// invoked at the same time.
    pub position: usize,
    pub effect: Effect,
    pub keys: KeySet,
}

/// The effect of an operation, to the extent that its response reveals it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    /// Reads without changing anything. This covers reads, failed compare-and-sets and deletes of
    /// absent keys.
    Reads(Vec<(usize, Option<Value>)>),
    /// Writes without reading (a blind write).
    Writes(Vec<(usize, Option<Value>)>),
    /// A blind write of a value with a TTL.
    WritesWithTtl { key: usize, value: Value, ttl_us: u64 },
    /// Reads `old` and writes `new`.
    Replaces { key: usize, old: Option<Value>, new: Option<Value> },
    /// Adds to a number. The sum is `None` if the outcome is unknown.
    Adds { key: usize, by: i64, sum: Option<i64> },
    /// Deletes these keys, of which `count` were present.
    Removes { keys: Vec<usize>, count: u64 },
    /// An operation whose response is impossible in every state.
    Impossible,
}

impl<'a> ModelOp<'a> {
    /// Converts a valid operation. Returns `None` if the operation read nothing and cannot have
    /// changed anything.
    pub fn new(
        source: &'a Operation,
        position: usize,
        numbers: &BTreeMap<Key, usize>,
    ) -> Option<Self> {
        let effect = Effect::new(&source.action, source.response.as_ref(), numbers)?;
        let keys = effect.keys();
        Some(Self { source, position, effect, keys })
    }

    /// Returns the completion time, or `u64::MAX` if the operation is pending.
    pub fn completed_us(&self) -> u64 {
        self.source.to_us.unwrap_or(u64::MAX)
    }

    pub fn invoked_us(&self) -> u64 {
        self.source.from_us
    }
}

impl Effect {
    fn new(
        action: &Action,
        response: Option<&Response>,
        numbers: &BTreeMap<Key, usize>,
    ) -> Option<Self> {
        let number = |key: &Key| numbers[key];
        let absent = |keys: &[Key]| last_value_per_key(keys.iter().map(|key| (number(key), None)));
        Some(match (action, response) {
            (Action::Get(_), None) => return None,
            (Action::Get(keys), Some(Response::Values(values))) => {
                Self::Reads(keys.iter().map(number).zip(values.iter().copied()).collect())
            }
            (Action::Put { pairs }, _) => Self::Writes(last_value_per_key(
                pairs.iter().map(|(key, value)| (number(key), Some(*value))),
            )),
            (Action::PutWithTtl { key, value, ttl_us }, _) => {
                Self::WritesWithTtl { key: number(key), value: *value, ttl_us: *ttl_us }
            }
            (Action::Add { key, by }, response) => {
                let sum = response.and_then(|response| match response {
                    Response::Sum(sum) => Some(*sum),
                    _ => None,
                });
                Self::Adds { key: number(key), by: *by, sum }
            }
            (Action::CompareAndSet { expected, .. }, Some(Response::Found(found)))
                if found == expected =>
            {
                Self::Impossible
            }
            (Action::CompareAndSet { key, .. }, Some(Response::Found(found))) => {
                Self::Reads(vec![(number(key), *found)])
            }
            // A compare-and-set with an unknown outcome either succeeded or might as well never
            // have been invoked.
            (Action::CompareAndSet { key, expected, value }, _) => {
                Self::Replaces { key: number(key), old: *expected, new: *value }
            }
            (Action::Delete { keys }, None) => Self::Writes(absent(keys)),
            (Action::Delete { keys }, Some(Response::Count(0))) => Self::Reads(absent(keys)),
            (Action::Delete { keys }, Some(Response::Count(count))) => {
                let keys = absent(keys).into_iter().map(|(key, _)| key).collect();
                Self::Removes { keys, count: *count }
            }
            (Action::Swap { key, value }, None) => Self::Writes(vec![(number(key), *value)]),
            (Action::Swap { key, value }, Some(Response::Values(old))) if old.len() == 1 => {
                Self::Replaces { key: number(key), old: old[0], new: *value }
            }
            _ => Self::Impossible,
        })
    }

    /// Returns every key that the effect reads or writes.
    pub fn keys(&self) -> KeySet {
        match self {
            Self::Reads(reads) => reads.iter().map(|(key, _)| *key).collect(),
            Self::Writes(pairs) => pairs.iter().map(|(key, _)| *key).collect(),
            Self::WritesWithTtl { key, .. }
            | Self::Replaces { key, .. }
            | Self::Adds { key, .. } => [*key].into_iter().collect(),
            Self::Removes { keys, .. } => keys.iter().copied().collect(),
            Self::Impossible => KeySet::default(),
        }
    }

    /// Returns whether the effect writes the same values regardless of the previous state.
    pub fn is_blind(&self) -> bool {
        matches!(self, Self::Writes(_) | Self::WritesWithTtl { .. })
    }
}

/// Deduplicates the pairs by key, keeping the last value for each key.
fn last_value_per_key(
    pairs: impl Iterator<Item = (usize, Option<Value>)>,
) -> Vec<(usize, Option<Value>)> {
    pairs.collect::<BTreeMap<_, _>>().into_iter().collect()
}
