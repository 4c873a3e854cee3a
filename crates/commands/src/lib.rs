//! What the requests of clients mean, without sockets or sessions. RESP, gRPC, the console, scripts and the simulation all use it.
//!
//! ```text
//!  arguments --redis::plan--> operations --pipeline--> a batch for each partition --+
//!                   |                                                               +--> the executor of the leader
//!                   +-------> a transaction --transaction--> the node that leads ---+
//!                                                                   |
//!                                   it spans partitions, or is slow +--> an optimistic transaction
//! ```
//!
//! A command is defined once, in [`redis`], and works the same alone, in `MULTI` and in a script. [`keyspace`] has the queues and
//! topics, which span partitions.
//!
//! The cluster is a parameter ([`Requests`](flin_groups::routing::requests::Requests)), and so are the clock, the rights of users
//! and the delivery of messages ([`Dependencies`], [`Client`]).

// A test that unwraps fails with the line it stands on, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod client;
pub mod client_memory;
mod context;
pub mod errors;
pub mod keyspace;
mod mixed_versions;
mod operation;
pub mod pipeline;
pub mod redis;
mod reply;
mod services;
mod single_key;
pub mod transaction;

pub use client::{Caller, Client, Mode};
pub use services::{Dependencies, Messages, Services};
pub use single_key::SingleKeyRequest;
