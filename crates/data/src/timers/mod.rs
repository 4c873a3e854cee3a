//! What happens inside a key when its time has come: fields of a hash expire, leases and delays of
//! a queue end, and entries of a stream outlive their retention (ADR 63).
//!
//! The invariant: **a key has a row in the index of timers if and only if its record has a first
//! timer.**

pub(crate) mod apply;
pub(crate) mod record;
