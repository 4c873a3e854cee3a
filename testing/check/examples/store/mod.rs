//! Generates histories in which many simulated clients use one store, and can corrupt them
//! afterwards.
//!
//! The store is a map. Every operation takes effect at a single instant between its invocation and
//! its completion. Some operations never get a response, and these either take effect much later or
//! not at all.

use std::collections::BTreeMap;

use flin_check::linear::{Action, Key, Operation, Response, Value};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{RngCore as _, SeedableRng as _};

/// A deterministic random number generator.
pub struct Prng(SplitMix64);

impl Prng {
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    pub fn below(&mut self, end: u64) -> u64 {
        self.0.next_u64() % end.max(1)
    }

    fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

/// The parameters of a history.
#[derive(Clone, Debug)]
pub struct Workload {
    pub operations: usize,
    pub clients: u32,
    pub objects: u32,
    /// The number of keys in the first object. Each subsequent object has one key fewer, down to
    /// one key, and then the cycle repeats.
    pub keys_max: u8,
    /// The percentage of operations that get no response.
    pub unknown_percent: u64,
    /// The percentage of operations that are writes with a TTL.
    pub ttl_percent: u64,
    /// The maximum TTL.
    pub ttl_us: u64,
    /// The maximum difference between the store's clocks and the true time.
    pub clock_error_us: u64,
    /// The percentage of operations that a client invokes before it has received the previous
    /// response.
    pub pipelined_percent: u64,
    /// Whether all values are distinct. Otherwise, they are small numbers that repeat.
    pub unique_values: bool,
    /// The maximum delay from an operation's invocation to its effect, and again from its effect to
    /// its completion.
    pub latency_us: u64,
    /// The maximum pause between a client's operations.
    pub pause_us: u64,
}

/// Runs the workload and returns the recorded history, ordered by invocation.
pub fn record(workload: &Workload, prng: &mut Prng) -> Vec<Operation> {
    let mut planned = Vec::new();
    for client in 0..workload.clients {
        plan(workload, prng, client, &mut planned);
    }

    planned.sort_by_key(|(effect_us, _)| *effect_us);
    let mut store = Store::default();
    for (effect_us, operation) in &mut planned {
        let Some(effect_us) = *effect_us else { continue };
        let early = operation.from_us.saturating_sub(workload.clock_error_us);
        let late = effect_us + workload.clock_error_us;
        let now_us = early + prng.below(late - early + 1);
        let response = store.apply(operation.object, &operation.action, now_us);
        operation.response = operation.to_us.map(|_| response);
    }

    let mut history: Vec<Operation> = planned.into_iter().map(|(_, operation)| operation).collect();
    history.sort_by_key(|operation| operation.from_us);
    history
}

/// Plans the operations of one client, along with the times at which they take effect.
fn plan(
    workload: &Workload,
    prng: &mut Prng,
    client: u32,
    planned: &mut Vec<(Option<u64>, Operation)>,
) {
    let mut now_us = prng.below(workload.pause_us);
    let mut free_us = 0;
    // The time of this client's last effect on each object. Its later operations must not take
    // effect earlier.
    let mut last = BTreeMap::<u32, u64>::new();
    for _ in 0..workload.operations / workload.clients as usize {
        if !prng.percent(workload.pipelined_percent) {
            now_us = free_us.max(now_us) + 1 + prng.below(workload.pause_us);
        }
        let from_us = now_us;
        let object = prng.below(u64::from(workload.objects)) as u32;
        let action = action(workload, prng, object);

        let mut effect_us = from_us + prng.below(workload.latency_us);
        effect_us = effect_us.max(last.get(&object).copied().unwrap_or(0));
        let unknown = prng.percent(workload.unknown_percent);
        let (effect_us, to_us) = if unknown {
            let much_later = effect_us + prng.below(workload.latency_us * 20);
            free_us = from_us + workload.latency_us;
            (prng.percent(60).then_some(much_later), None)
        } else {
            last.insert(object, effect_us);
            let to_us = effect_us + prng.below(workload.latency_us);
            free_us = free_us.max(to_us);
            (Some(effect_us), Some(to_us))
        };

        let operation = Operation { client, object, from_us, to_us, action, response: None };
        planned.push((effect_us, operation));
    }
}

fn action(workload: &Workload, prng: &mut Prng, object: u32) -> Action {
    let keys = workload.keys_max - (object % u32::from(workload.keys_max)) as u8;
    let key = prng.below(u64::from(keys)) as Key;
    let value = |prng: &mut Prng| match workload.unique_values {
        true => prng.below(1 << 40) as Value,
        false => prng.below(4) as Value,
    };

    if prng.percent(workload.ttl_percent) {
        let value = value(prng);
        let ttl_us = 1 + prng.below(workload.ttl_us);
        return Action::PutWithTtl { key, value, ttl_us };
    }

    let all = || (0..keys).collect::<Vec<Key>>();
    let some = |prng: &mut Prng| match prng.percent(50) {
        true => vec![key],
        false => all(),
    };
    match prng.below(20) {
        0..8 => Action::Get(some(prng)),
        8..12 => {
            let keys = some(prng);
            Action::Put { pairs: keys.into_iter().map(|key| (key, value(prng))).collect() }
        }
        12..15 => Action::Add { key, by: 1 + prng.below(5) as i64 },
        15..17 => {
            let expected = prng.percent(60).then(|| value(prng));
            Action::CompareAndSet { key, expected, value: Some(value(prng)) }
        }
        17 => Action::Delete { keys: some(prng) },
        18 => Action::Swap { key, value: Some(value(prng)) },
        _ => Action::Swap { key, value: None },
    }
}

/// A map with expiry times.
#[derive(Default)]
struct Store(BTreeMap<(u32, Key), (Value, Option<u64>)>);

impl Store {
    fn apply(&mut self, object: u32, action: &Action, now_us: u64) -> Response {
        self.0.retain(|(other, _), (_, deadline_us)| {
            *other != object || deadline_us.is_none_or(|deadline_us| now_us < deadline_us)
        });
        let held = |store: &Self, key: Key| store.0.get(&(object, key)).map(|(value, _)| *value);
        match action {
            Action::Get(keys) => {
                Response::Values(keys.iter().map(|key| held(self, *key)).collect())
            }
            Action::Put { pairs } => {
                pairs.iter().for_each(|(key, value)| self.put(object, *key, Some(*value)));
                Response::Done
            }
            Action::PutWithTtl { key, value, ttl_us } => {
                self.0.insert((object, *key), (*value, Some(now_us + ttl_us)));
                Response::Done
            }
            Action::Add { key, by } => {
                let entry = self.0.entry((object, *key)).or_insert((0, None));
                entry.0 += by;
                Response::Sum(entry.0)
            }
            Action::CompareAndSet { key, expected, value } => {
                let found = held(self, *key);
                if found != *expected {
                    return Response::Found(found);
                }
                self.put(object, *key, *value);
                Response::Done
            }
            Action::Delete { keys } => {
                let removed = keys.iter().filter(|key| self.0.remove(&(object, **key)).is_some());
                Response::Count(removed.count() as u64)
            }
            Action::Swap { key, value } => {
                let old = held(self, *key);
                self.put(object, *key, *value);
                Response::Values(vec![old])
            }
        }
    }

    fn put(&mut self, object: u32, key: Key, value: Option<Value>) {
        match value {
            Some(value) => drop(self.0.insert((object, key), (value, None))),
            None => drop(self.0.remove(&(object, key))),
        }
    }
}

/// Applies one random change to a history, which may make it non-linearizable.
pub fn corrupt(history: &mut Vec<Operation>, prng: &mut Prng) {
    let at = prng.below(history.len() as u64) as usize;
    let other = prng.below(history.len() as u64) as usize;
    match prng.below(9) {
        0 => drop(history.remove(at)),
        1 => {
            let from_us = history[other].from_us;
            let to_us = history[other].to_us;
            if let (Some(_), Some(to_us)) = (history[at].to_us, to_us) {
                history[at].from_us = from_us;
                history[at].to_us = Some(to_us);
            }
        }
        2 => {
            if let Some(to_us) = history[at].to_us {
                history[at].from_us = to_us;
            }
        }
        3 => {
            if history[at].to_us.is_some() {
                history[at].to_us = Some(history[at].from_us);
            }
        }
        4 => {
            let later_us = prng.below(history[at].from_us + 1);
            history[at].from_us += later_us;
            history[at].to_us = history[at].to_us.map(|to_us| to_us + later_us);
        }
        _ => corrupt_response(&mut history[at], prng),
    }
}

fn corrupt_response(operation: &mut Operation, prng: &mut Prng) {
    let other = |value: Option<Value>, prng: &mut Prng| match value {
        Some(value) if prng.percent(60) => Some(value + 1),
        Some(_) => None,
        None => Some(prng.below(4) as Value),
    };
    match operation.response.as_mut() {
        Some(Response::Sum(sum)) => *sum += 1 + prng.below(2) as i64,
        Some(Response::Count(count)) => *count = if *count > 0 { *count - 1 } else { 1 },
        Some(Response::Found(found)) => *found = other(*found, prng),
        Some(Response::Values(values)) => {
            let at = prng.below(values.len() as u64) as usize;
            values[at] = other(values[at], prng);
        }
        Some(response @ Response::Done) => {
            if matches!(operation.action, Action::CompareAndSet { .. }) {
                *response = Response::Found(Some(prng.below(4) as Value));
            }
        }
        None => {}
    }
}
