//! A Flin node: sockets, threads, disks and clocks around the pure crates.
//!
//! Clients connect over RESP (`resp`) or gRPC (`grpc`). The router sends each request to the leader of its partition, where the
//! groups replicate and apply it: both are in [`flin_groups`]. `transport` is the protocol between nodes, `cluster` the
//! membership.

// A test that unwraps fails with the line it stands on, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub(crate) mod administration;
pub mod auth;
pub(crate) mod backup;
pub mod bootstrap;
pub mod client_memory;
pub mod clock;
pub(crate) mod cluster;
pub mod command;
pub(crate) mod console;
pub mod dev;
pub mod grpc;
pub mod http;
pub(crate) mod keyspace;
pub mod listener;
pub mod metrics;
pub mod pubsub;
pub(crate) mod recovery;
pub mod resp;
pub mod server;
pub mod settings;
pub(crate) mod transport;
