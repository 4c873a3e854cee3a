//! A small Redis client for benchmarks and recorded traffic. It has one request in flight per
//! connection and never retries on its own. Its result says whether a write was applied, was
//! definitely not applied, or has an unknown outcome.
//!
//! The `redis` crate does the encoding and parsing, so that a bug in Flin's codec cannot go
//! unnoticed by affecting both the client and the server. The crate's connections are not used,
//! because they do not report whether a failed request was sent.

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
