//! A load generator for RESP servers, such as Flin and Redis.
//!
//! - **No coordinated omission.** At a fixed rate ([`Plan::rate`]), each connection follows a
//!   schedule ([`schedule`]), and latency is measured from a request's intended start time, as in
//!   wrk2. A server stall therefore shows up in the percentiles. Without a rate, each connection is
//!   a closed loop that sends more requests once it has received its responses. That measures
//!   throughput, but a stall then also delays the requests, and barely shows in the percentiles.
//! - **Low overhead.** One thread drives hundreds of connections, using one write per pipeline, one
//!   read for all available responses and no allocation per request. [`run()`] returns the
//!   generator's CPU time, and [`ceiling`] measures its maximum throughput.
//! - **Incompressible values.** Values are sliced from a pool of random bytes, so that a server
//!   gains no advantage from compression.
//! - **Verification** ([`Plan::verify`]). Each value contains its key, its version and a checksum.
//!   A read is reported as wrong if it returns a version older than the last write that was
//!   acknowledged before the read was sent ([`versions`]).
//!
//! [`worker`] contains the event loop, and [`connection`] handles a single connection. The other
//! modules do no I/O of their own, apart from [`probe`] and the server used by [`ceiling`].
//!
//! [`run()`] sends only `GET` and `SET`.

// Tests may unwrap, because the panic reports the failing line, which is all that a test needs.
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
