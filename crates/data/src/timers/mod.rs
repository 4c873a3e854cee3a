//! Implements timers, which trigger time-based changes inside a key: hash fields expire, queue
//! leases and delays end, and stream entries exceed their retention period
//! (docs/internals/queues.md).
//!
//! The invariant is that **a key has a row in the timer index if and only if its record has a first
//! timer.**

pub(crate) mod apply;
pub(crate) mod record;
