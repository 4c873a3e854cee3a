//! A brute-force definition of linearizability for one object. It looks for an order of the
//! operations, a choice of which values had expired, and timestamps that are consistent with both.
//! This takes exponential time but is easy to trust.

use std::collections::BTreeMap;

use flin_check::linear::{Action, Key, Operation, Response, Value};

/// Returns whether `history` is linearizable. All of its operations must be on the same object.
pub(super) fn has_linearization(history: &[Operation], clock_error_us: u64) -> bool {
    let start = Attempt {
        history,
        error: clock_error_us as i64,
        order: Vec::new(),
        keys: BTreeMap::new(),
        bounds: Vec::new(),
    };
    start.is_extendable()
}

/// The value of a key. If the value has a TTL, `deadline` holds the operation that wrote it and the
/// TTL.
#[derive(Clone, Copy)]
struct Entry {
    value: Value,
    deadline: Option<(usize, i64)>,
}

/// A time variable: the origin, the time at which an operation took effect, or the clock reading
/// that an operation used for a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Time {
    Zero,
    Effect(usize),
    Clock(usize, Key),
}

/// A difference constraint: `(a, b, offset)` means `a <= b + offset`.
type Bound = (Time, Time, i64);

#[derive(Clone)]
struct Attempt<'a> {
    history: &'a [Operation],
    error: i64,
    order: Vec<usize>,
    keys: BTreeMap<Key, Entry>,
    bounds: Vec<Bound>,
}

impl Attempt<'_> {
    fn is_extendable(&self) -> bool {
        let missing: Vec<usize> =
            (0..self.history.len()).filter(|i| !self.order.contains(i)).collect();
        if missing.iter().all(|i| self.history[*i].to_us.is_none()) && self.is_satisfiable() {
            return true;
        }
        let may_be_next = |i: &usize| !missing.iter().any(|other| self.is_before(*other, *i));
        let mut next = missing.iter().copied().filter(may_be_next);
        next.any(|i| self.append(i).into_iter().any(|longer| longer.is_extendable()))
    }

    /// Returns whether `first` is a completed operation that must come before `second`.
    fn is_before(&self, first: usize, second: usize) -> bool {
        let a = &self.history[first];
        let b = &self.history[second];
        let Some(to_us) = a.to_us else { return false };
        let sent_first = a.client == b.client && (a.from_us, first) < (b.from_us, second);
        to_us < b.from_us || sent_first
    }

    /// Returns every way in which operation `i` can come next.
    fn append(&self, i: usize) -> Vec<Self> {
        let operation = &self.history[i];
        let mut next = self.clone();
        let from = operation.from_us as i64;
        next.bounds.push((Time::Zero, Time::Effect(i), -from));
        next.bounds.extend(operation.to_us.map(|to| (Time::Effect(i), Time::Zero, to as i64)));
        let last = self.order.last();
        next.bounds.extend(last.map(|last| (Time::Effect(*last), Time::Effect(i), 0)));
        next.order.push(i);

        let mut attempts = vec![next];
        for key in keys_read(&operation.action) {
            attempts = attempts
                .into_iter()
                .flat_map(|attempt| attempt.present_or_expired(i, key))
                .collect();
        }

        attempts.retain_mut(|attempt| {
            let response = attempt.apply(i);
            operation.response.is_none() || response == operation.response
        });
        attempts
    }

    /// Returns the possible states of `key`: unchanged and, if its value has a TTL, expired.
    fn present_or_expired(mut self, i: usize, key: Key) -> Vec<Self> {
        let Some(Entry { deadline: Some((put, ttl)), .. }) = self.keys.get(&key).copied() else {
            return vec![self];
        };
        self.read_clock(i, key);
        let now = Time::Clock(i, key);
        let stamp = Time::Clock(put, key);
        let mut expired = self.clone();
        self.bounds.push((now, stamp, ttl));
        expired.bounds.push((stamp, now, -ttl));
        expired.keys.remove(&key);
        vec![self, expired]
    }

    /// Adds a clock reading that is taken between the invocation of `i` and its effect.
    fn read_clock(&mut self, i: usize, key: Key) {
        let clock = Time::Clock(i, key);
        let from = self.history[i].from_us as i64;
        self.bounds.push((Time::Zero, clock, self.error - from));
        self.bounds.push((clock, Time::Effect(i), self.error));
    }

    /// Applies operation `i` and returns its response, or `None` if it fails.
    fn apply(&mut self, i: usize) -> Option<Response> {
        let value = |attempt: &Self, key: &Key| attempt.keys.get(key).map(|entry| entry.value);
        match &self.history[i].action {
            Action::Get(keys) => {
                Some(Response::Values(keys.iter().map(|key| value(self, key)).collect()))
            }
            Action::Put { pairs } => {
                for (key, value) in pairs {
                    self.set(*key, Some(*value));
                }
                Some(Response::Done)
            }
            Action::PutWithTtl { key, value, ttl_us } => {
                let deadline = Some((i, *ttl_us as i64));
                self.keys.insert(*key, Entry { value: *value, deadline });
                self.read_clock(i, *key);
                Some(Response::Done)
            }
            Action::Add { key, by } => {
                let sum = value(self, key).unwrap_or(0).checked_add(*by)?;
                let deadline = self.keys.get(key).and_then(|entry| entry.deadline);
                self.keys.insert(*key, Entry { value: sum, deadline });
                Some(Response::Sum(sum))
            }
            Action::CompareAndSet { key, expected, value: new } => {
                let found = value(self, key);
                if found != *expected {
                    return Some(Response::Found(found));
                }
                self.set(*key, *new);
                Some(Response::Done)
            }
            Action::Delete { keys } => {
                let present = keys.iter().filter(|key| self.keys.remove(key).is_some()).count();
                Some(Response::Count(present as u64))
            }
            Action::Swap { key, value: new } => {
                let old = value(self, key);
                self.set(*key, *new);
                Some(Response::Values(vec![old]))
            }
        }
    }

    fn set(&mut self, key: Key, value: Option<Value>) {
        match value {
            Some(value) => drop(self.keys.insert(key, Entry { value, deadline: None })),
            None => drop(self.keys.remove(&key)),
        }
    }

    /// Returns whether some assignment of times satisfies all bounds, which is the case if they
    /// form no negative cycle (Bellman-Ford).
    fn is_satisfiable(&self) -> bool {
        let mut latest = BTreeMap::new();
        for (first, second, _) in &self.bounds {
            latest.extend([(*first, 0_i64), (*second, 0)]);
        }

        for _ in 0..=latest.len() {
            let mut changed = false;
            for (first, second, offset) in &self.bounds {
                let upper_bound = latest[second] + offset;
                if latest[first] > upper_bound {
                    latest.insert(*first, upper_bound);
                    changed = true;
                }
            }
            if !changed {
                return true;
            }
        }
        false
    }
}

/// Returns the keys whose expiry can affect the action's result.
fn keys_read(action: &Action) -> Vec<Key> {
    let mut keys = match action {
        Action::Get(keys) | Action::Delete { keys } => keys.clone(),
        Action::Put { .. } | Action::PutWithTtl { .. } => Vec::new(),
        Action::Add { key, .. } | Action::CompareAndSet { key, .. } | Action::Swap { key, .. } => {
            vec![*key]
        }
    };
    keys.sort_unstable();
    keys.dedup();
    keys
}
