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
mod metrics;
mod queue;
mod reply;
mod router;
mod stream;
mod topology;

pub use answer::Answer;
pub use connection::{Connection, Fault};
pub use credentials::{Credentials, Login};
pub use metrics::metric_value;
pub use queue::{Lengths, Message};
pub use redis::Value;
pub use reply::Reply;
pub use router::{Client, Mode, Target};
pub use stream::{Stream, wrap_in_tls};
pub use topology::{SLOTS, Topology, one_key_per_partition, parse_slots, slot_of};
