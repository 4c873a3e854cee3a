//! Tests the queue checker with single-message histories for each rule, and with random workloads
//! on queues that are either correct or have one bug.

mod random;
mod rules;
