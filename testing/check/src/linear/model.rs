//! The sequential specification: the state of an object, and the effect of one operation on it.
//!
//! # Expiry and clocks
//!
//! Every operation takes effect at one true time `t` between its invocation and its completion, and
//! these times increase with the order. The cluster applies it at a time `n` of its own: a leader
//! stamps a command, or a reader looks at its clock, after the invocation and not after the
//! operation took effect, with a clock that is wrong by at most `e`. So
//! `invoked - e <= n <= t + e`. A value put for `ttl` has the deadline `n + ttl`; an operation that
//! reads it has an `n` up to the deadline, one that finds it expired has an `n` from the deadline
//! on, and an expired value does not come back. (At the exact deadline both are accepted.)
//! Otherwise the times of different operations are independent here: that accepts more than a real
//! cluster needs and keeps the model small.
//!
//! Eliminating `n` leaves two inequalities between true times. Let P put the value:
//! - R reads it: `invoked(R) <= t(P) + ttl + 2e`,
//! - R finds it expired: `t(R) >= invoked(P) + ttl - 2e`.
//!
//! `t(P)` is at most the completion of P and of everything ordered after it, R included;
//! [`Expiry::latest_put_us`] is that minimum. `t(R)` is at most the completion of R and of
//! everything ordered after R; none of these may be before [`State::min_completed_us`]. Given the
//! order, both conditions together are exact: they only ask for times that are late enough, and
//! every time may be as late as the completions allow.
//!
//! The error counts twice, once for the clock that set the deadline and once for the clock that is
//! compared with it. The resolution of a clock that is coarser than microseconds has to be added to
//! the error.

use super::op::{Effect, ModelOp};
use super::operation::Value;

/// The state of an object. Of two states with equal values, the one with a later `latest_put_us`
/// and a lower `min_completed_us` allows more.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct State {
    pub entries: Vec<Entry>,
    /// No operation that comes next can have completed before this time.
    pub min_completed_us: u64,
}

/// The state of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Entry {
    Absent,
    Permanent(Value),
    /// Present or expired: the next read decides.
    Expiring(Value, Expiry),
}

/// When a value with a TTL was put, as far as the order tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Expiry {
    /// It was put at this time or later.
    pub earliest_put_us: u64,
    /// It was put at this time or earlier.
    pub latest_put_us: u64,
    pub ttl_us: u64,
}

/// The transition rules for a given clock error.
pub(super) struct Model {
    /// The largest difference between two clocks.
    slack_us: u64,
}

impl State {
    /// The initial state: every key is absent.
    pub fn empty(keys: usize) -> Self {
        Self { entries: vec![Entry::Absent; keys], min_completed_us: 0 }
    }

    /// Whether any value has a TTL.
    pub fn has_expiring_values(&self) -> bool {
        self.entries.iter().any(|entry| entry.may_expire())
    }

    /// Whether the same keys are known to be absent in both states.
    pub fn has_same_keys_present(&self, other: &Self) -> bool {
        let mut pairs = self.entries.iter().zip(&other.entries);
        pairs.all(|(a, b)| (*a == Entry::Absent) == (*b == Entry::Absent))
    }
}

impl Entry {
    fn permanent(value: Option<Value>) -> Self {
        value.map_or(Self::Absent, Self::Permanent)
    }

    pub fn may_expire(self) -> bool {
        matches!(self, Self::Expiring(..))
    }

    /// The value, if it has not expired.
    pub fn value(self) -> Option<Value> {
        match self {
            Self::Absent => None,
            Self::Permanent(value) | Self::Expiring(value, _) => Some(value),
        }
    }
}

impl Model {
    pub fn new(clock_error_us: u64) -> Self {
        Self { slack_us: clock_error_us.saturating_mul(2) }
    }

    /// The states that `op` can leave if it takes effect in `state`; none if it is impossible
    /// there.
    pub fn step(&self, state: &State, op: &ModelOp) -> Vec<State> {
        if op.completed_us() < state.min_completed_us {
            return Vec::new();
        }
        let mut next = state.clone();
        let possible = match &op.effect {
            Effect::Reads(reads) => {
                reads.iter().all(|(key, value)| self.read_value(&mut next, op, *key, *value))
            }
            Effect::Writes(pairs) => {
                for (key, value) in pairs {
                    next.entries[*key] = Entry::permanent(*value);
                }
                true
            }
            Effect::WritesWithTtl { key, value, ttl_us } => {
                let earliest_put_us = op.invoked_us();
                let latest_put_us = op.completed_us();
                let expiry = Expiry { earliest_put_us, latest_put_us, ttl_us: *ttl_us };
                next.entries[*key] = Entry::Expiring(*value, expiry);
                true
            }
            Effect::Replaces { key, old, new } => {
                let seen = self.read_value(&mut next, op, *key, *old);
                next.entries[*key] = Entry::permanent(*new);
                seen
            }
            Effect::Adds { key, by, sum } => return self.add(state, op, *key, *by, *sum),
            Effect::Removes { keys, count } => self.remove(&mut next, op, keys, *count),
            Effect::Impossible => false,
        };
        if !possible {
            return Vec::new();
        }
        next.bound_put_times(op);
        vec![next]
    }

    /// Whether `op` can read `value` from a key; a key that was found expired is absent from now
    /// on.
    fn read_value(
        &self,
        state: &mut State,
        op: &ModelOp,
        key: usize,
        value: Option<Value>,
    ) -> bool {
        match (state.entries[key], value) {
            (Entry::Expiring(held, expiry), Some(value)) => {
                held == value && self.can_be_visible(expiry, op)
            }
            (Entry::Expiring(_, expiry), None) => {
                state.entries[key] = Entry::Absent;
                state.min_completed_us = state.min_completed_us.max(self.absent_from(expiry));
                self.absent_from(expiry) <= op.completed_us()
            }
            (entry, value) => entry.value() == value,
        }
    }

    /// The only operation with two successor states: neither the old value nor its expiry may be
    /// known.
    fn add(
        &self,
        state: &State,
        op: &ModelOp,
        key: usize,
        by: i64,
        sum: Option<i64>,
    ) -> Vec<State> {
        let mut found = Vec::new();
        let held = state.entries[key];
        for seen in [held.value(), None] {
            let Some(total) = seen.unwrap_or(0).checked_add(by) else { continue };
            if sum.is_some_and(|sum| sum != total) {
                continue;
            }
            let mut next = state.clone();
            if self.read_value(&mut next, op, key, seen) {
                next.entries[key] = match (held, seen) {
                    (Entry::Expiring(_, expiry), Some(_)) => Entry::Expiring(total, expiry),
                    _ => Entry::Permanent(total),
                };
                next.bound_put_times(op);
                found.push(next);
            }
            if held == Entry::Absent {
                break;
            }
        }
        found
    }

    /// Whether exactly `count` of `keys` can have been present. All of them are absent afterwards,
    /// so of all ways to choose the expired ones only that with the lowest `min_completed_us`
    /// matters.
    fn remove(&self, state: &mut State, op: &ModelOp, keys: &[usize], count: u64) -> bool {
        let mut there = 0;
        let mut min_completed_us = state.min_completed_us;
        // For the keys that may be present or expired, the times from which on they can be expired.
        let mut open = Vec::new();
        for entry in keys.iter().map(|key| state.entries[*key]) {
            let Entry::Expiring(_, expiry) = entry else {
                there += u64::from(entry != Entry::Absent);
                continue;
            };
            let absent_from = self.absent_from(expiry);
            match (self.can_be_visible(expiry, op), absent_from <= op.completed_us()) {
                (true, true) => open.push(absent_from),
                (true, false) => there += 1,
                (false, true) => min_completed_us = min_completed_us.max(absent_from),
                (false, false) => return false,
            }
        }
        let Some(missing) = count.checked_sub(there).map(|missing| missing as usize) else {
            return false;
        };
        if missing > open.len() {
            return false;
        }
        open.sort_unstable();
        let expired = open.len() - missing;
        state.min_completed_us =
            open[..expired].last().map_or(min_completed_us, |last| min_completed_us.max(*last));
        for key in keys {
            state.entries[*key] = Entry::Absent;
        }
        true
    }

    fn can_be_visible(&self, expiry: Expiry, op: &ModelOp) -> bool {
        op.invoked_us() <= self.visible_until(expiry)
    }

    /// The latest time at which a read that returns the value can have been invoked.
    pub fn visible_until(&self, expiry: Expiry) -> u64 {
        expiry.latest_put_us.saturating_add(expiry.ttl_us).saturating_add(self.slack_us)
    }

    /// The earliest time at which the value can have been found expired.
    fn absent_from(&self, expiry: Expiry) -> u64 {
        expiry.earliest_put_us.saturating_add(expiry.ttl_us).saturating_sub(self.slack_us)
    }
}

impl State {
    /// Every current value was put before `op` took effect, and so before it completed.
    fn bound_put_times(&mut self, op: &ModelOp) {
        for entry in &mut self.entries {
            if let Entry::Expiring(_, expiry) = entry {
                expiry.latest_put_us = expiry.latest_put_us.min(op.completed_us());
            }
        }
    }
}
