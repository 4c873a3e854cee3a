//! Integration tests for the replica.

#![allow(clippy::unwrap_used)]

mod arbitrary_messages;
mod cluster;
mod invalid_messages;
mod membership;
mod memory_log;
mod moves;
mod notation;
mod random;
mod restore;
mod rng;
mod rounds;
mod safety;
mod scripts;
