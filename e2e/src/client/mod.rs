//! A small Redis client for measuring and recording: one request in flight per connection, no
//! retries of its own, and an answer that says whether a write was done, certainly not done, or
//! unknown.
//!
//! The `redis` crate encodes and parses, so that a mistake in Flin's codec cannot hide itself. The
//! connections of that crate are not used: they do not tell whether a failed request was sent.

mod answer;
mod connection;
mod credentials;
mod queue;
mod reply;
mod router;
mod stream;
mod topology;

pub(crate) use answer::Answer;
pub(crate) use connection::{Connection, Fault};
pub(crate) use credentials::{Credentials, Login};
pub(crate) use queue::{Lengths, Message};
pub(crate) use redis::Value;
pub(crate) use reply::Reply;
pub(crate) use router::{Client, Mode, Target};
pub(crate) use stream::{Stream, secure};
pub(crate) use topology::{SLOTS, Topology, keys_of_partitions, parse_slots, slot_of};
