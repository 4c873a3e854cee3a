//! A Flin node, which connects the pure crates to sockets, threads, disks and clocks.
//!
//! Clients connect over RESP (`resp`) or gRPC (`grpc`). [`flin_commands`] turns their requests into
//! operations and transactions, which [`flin_groups`] executes and replicates on the partition's
//! leader. `transport` implements the protocol between nodes, and `cluster` manages membership.

// Tests may unwrap, because the panic reports the failing line, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub(crate) mod administration;
pub(crate) mod answer;
pub mod auth;
pub(crate) mod backup;
pub(crate) mod bootstrap;
pub(crate) mod clock;
pub(crate) mod cluster;
pub mod command;
pub(crate) mod console;
pub(crate) mod dev;
pub(crate) mod error_chain;
pub mod grpc;
pub mod http;
pub mod listener;
pub mod metrics;
pub(crate) mod procfs;
pub mod pubsub;
pub(crate) mod recovery;
pub mod resp;
pub(crate) mod self_repair;
pub(crate) mod server;
pub mod settings;
pub(crate) mod transport;
