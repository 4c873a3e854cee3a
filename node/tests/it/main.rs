//! A node's parts against fakes of their neighbours, over real sockets; in [`processes`], whole nodes.

#![allow(clippy::unwrap_used)]

mod grpc;
mod memory;
mod metrics;
mod processes;
mod resp;
