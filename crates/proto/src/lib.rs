//! Flin's gRPC services for clients ([`keys`]), administrators ([`admin`]) and other nodes
//! ([`peer`]). The comments in `proto/*.proto` define their contracts.

mod cluster;
pub mod health;
pub mod raft_groups;

use serde::{Serialize, Serializer};

/// The `flin.v1` package, which gives clients access to keys, queues and streams.
pub mod keys {
    tonic::include_proto!("flin.v1");
}

/// The `flin.admin.v1` package, for cluster administration.
pub mod admin {
    tonic::include_proto!("flin.admin.v1");
}

/// The `flin.peer.v1` package, for communication between nodes.
pub mod peer {
    tonic::include_proto!("flin.peer.v1");
}

/// The descriptors of all services, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Serializes an absent setting as its default, so that the JSON field is always a number or a
/// boolean.
fn or_default<T, S>(setting: &Option<T>, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Copy + Default + Serialize,
    S: Serializer,
{
    setting.unwrap_or_default().serialize(serializer)
}
