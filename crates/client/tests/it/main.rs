//! Tests the client against deliberately misbehaving mock nodes and against real nodes.

#![allow(clippy::unwrap_used)]

mod group;
mod groups;
mod outcomes;
mod processes;
mod server;
mod worker;
