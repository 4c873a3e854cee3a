//! The sequential specification: the state of an object, and the effect of one operation on it.
//!
//! # Expiry and clocks
//!
//! Every operation takes effect at a single true time `t` between its invocation and its
//! completion, and these times increase along the linearization. The cluster applies the operation
//! using its own timestamp `n`, which comes from the leader stamping a command or from a reader
//! checking its clock. That happens after the invocation and no later than the effect, on a clock
//! that is off by at most `e`. Hence `invoked - e <= n <= t + e`. A value written with a TTL of
//! `ttl` has the deadline `n + ttl`. An operation that reads the value has an `n` at or before the
//! deadline, an operation that finds it expired has an `n` at or after the deadline, and an expired
//! value never reappears. (At the exact deadline, both outcomes are accepted.) Apart from that, the
//! model treats the timestamps of different operations as independent. This is more permissive than
//! a real cluster requires, but keeps the model small.
//!
//! Eliminating `n` leaves two inequalities between true times. Let P be the operation that put the
//! value:
//! - If R reads the value: `invoked(R) <= t(P) + ttl + 2e`.
//! - If R finds it expired: `t(R) >= invoked(P) + ttl - 2e`.
//!
//! `t(P)` cannot be later than the completion of P or of any operation ordered after it, including
//! R. [`Expiry::latest_put_us`] is the minimum of those completion times. Likewise, `t(R)` cannot
//! be later than the completion of R or of any operation ordered after R, so none of those
//! operations may complete before [`State::min_completed_us`]. For a given order, the two
//! conditions together are exact, because they only require times to be late enough, and every time
//! can be chosen as late as the completions allow.
//!
//! The error counts twice: once for the clock that set the deadline, and once for the clock that is
//! compared with the deadline. If a clock is coarser than a microsecond, its resolution must be
//! added to the error.

use super::op::{Effect, ModelOp};
use super::operation::Value;

/// The state of an object. If two states have equal values, the one with a later `latest_put_us`
/// and a lower `min_completed_us` is more permissive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct State {
    pub entries: Vec<Entry>,
    /// The lower bound on the completion time of all subsequent operations.
    pub min_completed_us: u64,
}

/// The state of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Entry {
    Absent,
    Permanent(Value),
    /// A value that may be present or expired. The next read decides which.
    Expiring(Value, Expiry),
}

/// The earliest and latest times at which a value with a TTL can have been written, given the
/// operations that have been ordered so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Expiry {
    /// The earliest time at which the value can have been written.
    pub earliest_put_us: u64,
    /// The latest time at which the value can have been written.
    pub latest_put_us: u64,
    pub ttl_us: u64,
}

/// The transition rules for a given clock error.
pub(super) struct Model {
    /// The maximum difference between two clocks.
    slack_us: u64,
}

impl State {
    /// Returns the initial state, in which every key is absent.
    pub fn empty(keys: usize) -> Self {
        Self { entries: vec![Entry::Absent; keys], min_completed_us: 0 }
    }

    /// Returns whether any value has a TTL.
    pub fn has_expiring_values(&self) -> bool {
        self.entries.iter().any(|entry| entry.may_expire())
    }

    /// Returns whether the same keys are known to be absent in both states.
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

    /// Returns the value, assuming that it has not expired.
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

    /// Returns the states that can result from applying `op` to `state`, or an empty list if `op`
    /// is impossible in that state.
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

    /// Returns whether `op` can read `value` from `key`. If `op` finds the key expired, the key is
    /// marked absent in `state`.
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

    /// Applies an addition. This is the only operation that can have two successor states, because
    /// both the old value and whether it had expired may be unknown.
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

    /// Removes `keys` and returns whether exactly `count` of them can have been present. All of
    /// them are absent afterwards, so among all the ways to choose the expired keys, only the one
    /// with the lowest `min_completed_us` matters.
    fn remove(&self, state: &mut State, op: &ModelOp, keys: &[usize], count: u64) -> bool {
        let mut present = 0;
        let mut min_completed_us = state.min_completed_us;
        // The earliest expiry time of each key that may be either present or expired.
        let mut open = Vec::new();
        for entry in keys.iter().map(|key| state.entries[*key]) {
            let Entry::Expiring(_, expiry) = entry else {
                present += u64::from(entry != Entry::Absent);
                continue;
            };
            let absent_from = self.absent_from(expiry);
            match (self.can_be_visible(expiry, op), absent_from <= op.completed_us()) {
                (true, true) => open.push(absent_from),
                (true, false) => present += 1,
                (false, true) => min_completed_us = min_completed_us.max(absent_from),
                (false, false) => return false,
            }
        }

        let Some(missing) = count.checked_sub(present).map(|missing| missing as usize) else {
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

    /// Returns the latest time at which a read that returns the value can have been invoked.
    pub fn visible_until(&self, expiry: Expiry) -> u64 {
        expiry.latest_put_us.saturating_add(expiry.ttl_us).saturating_add(self.slack_us)
    }

    /// Returns the earliest time at which an operation can have found the value expired.
    fn absent_from(&self, expiry: Expiry) -> u64 {
        expiry.earliest_put_us.saturating_add(expiry.ttl_us).saturating_sub(self.slack_us)
    }
}

impl State {
    /// Tightens the bounds on when the expiring values were written. Every current value was
    /// written before `op` took effect, and therefore before `op` completed.
    fn bound_put_times(&mut self, op: &ModelOp) {
        for entry in &mut self.entries {
            if let Entry::Expiring(_, expiry) = entry {
                expiry.latest_put_us = expiry.latest_put_us.min(op.completed_us());
            }
        }
    }
}
