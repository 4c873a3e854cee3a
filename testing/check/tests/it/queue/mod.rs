//! Queue histories: one message against each rule, and random workloads on queues that are correct
//! or have one bug.

mod random;
mod rules;
