//! A load generator for RESP servers: Flin, Redis and compatible ones.
//!
//! - **No coordinated omission.** At a fixed rate ([`Plan::rate`]) each connection has a schedule
//!   ([`schedule`]), and latencies count from the intended start of a request, as in wrk2. So the
//!   percentiles show a stall of the server. Without a rate each connection is a closed loop that
//!   sends when it has its responses: that measures the throughput, but a stall then delays the
//!   requests, too, and hardly shows in the percentiles.
//! - **Low overhead.** One thread serves hundreds of connections, with one write for a whole
//!   pipeline, one read for all available responses and no allocation per request. [`run()`]
//!   returns the processor time of the generator, and [`ceiling`] measures its highest throughput.
//! - **Incompressible values.** They are cut from a pool of random bytes, so that compression gives
//!   a server no advantage.
//! - **Verification** ([`Plan::verify`]). Each value contains its key, its version and a checksum.
//!   A read of a version that is older than the last one acknowledged before it was sent is
//!   reported ([`versions`]).
//!
//! The event loop is in [`worker`], a single connection in [`connection`]. The other modules do no
//! I/O of their own, apart from [`probe`] and the server for [`ceiling`].
//!
//! [`run()`] sends only `GET` and `SET`.

// A test that unwraps fails with the line it stands on, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod buffer;
mod connection;
mod error;
mod key_chooser;
mod measurements;
mod null_server;
mod pipeline;
mod plan;
mod probe;
mod reply;
mod request;
mod run;
mod schedule;
mod socket;
mod timer;
mod topology;
mod value_pool;
mod versions;
mod worker;
mod workload;

pub use error::LoadError;
pub use flin_tls::Connector;
pub use key_chooser::{KEYS_MAX, KeyDistribution};
pub use measurements::{
    ErrorCount, Errors, Measurements, OperationStats, Outcome, add_error, cpu_seconds,
};
pub use plan::{End, Plan, Stage, VALUE_BYTES_MAX};
pub use run::{Progress, ceiling, run};
pub use value_pool::ValuePool;
