//! The gRPC services of Flin for clients ([`keys`]), administrators ([`admin`]) and other nodes
//! ([`peer`]). Their contracts are the comments of `proto/*.proto`.

mod cluster;
pub mod health;
pub mod raft_groups;

use serde::{Serialize, Serializer};

/// `flin.v1`: keys, queues and streams, for clients.
pub mod keys {
    tonic::include_proto!("flin.v1");
}

/// `flin.admin.v1`: administration.
pub mod admin {
    tonic::include_proto!("flin.admin.v1");
}

/// `flin.peer.v1`: between nodes.
pub mod peer {
    tonic::include_proto!("flin.peer.v1");
}

/// The descriptors of all services, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Writes an absent setting as its default, so that JSON always has a number or a boolean there.
fn or_default<T, S>(setting: &Option<T>, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Copy + Default + Serialize,
    S: Serializer,
{
    setting.unwrap_or_default().serialize(serializer)
}
