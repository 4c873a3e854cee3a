//! A node's ports on a [`test_cluster`] in this process, over real sockets; in [`processes`], whole
//! nodes.

#![allow(clippy::unwrap_used)]

mod grpc;
mod metrics;
mod processes;
mod resp;
mod test_cluster;
