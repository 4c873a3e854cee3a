//! Tests for a node's ports, using real sockets and an in-process [`test_cluster`]. The tests in
//! [`processes`] run complete nodes as separate processes.

#![allow(clippy::unwrap_used)]

mod grpc;
mod metrics;
mod processes;
mod resp;
mod test_cluster;
