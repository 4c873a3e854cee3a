//! A Flin node, which connects the pure crates to sockets, threads, disks and clocks.
//!
//! Clients connect through [`api`], over RESP or gRPC. [`flin_commands`] turns their requests into
//! operations and transactions, which [`flin_groups`] executes and replicates on the partition's
//! leader. `peer` contains the protocol between nodes and manages membership, and `server` starts
//! and stops all of these parts.

// Tests may unwrap, because the panic reports the failing line, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub(crate) mod answer;
pub mod api;
pub(crate) mod bootstrap;
pub(crate) mod clock;
pub mod command;
pub(crate) mod dev;
pub(crate) mod error_chain;
pub mod metrics;
pub(crate) mod panics;
pub(crate) mod peer;
pub(crate) mod procfs;
pub(crate) mod self_repair;
pub(crate) mod server;
pub mod settings;
mod standalone;
