//! The gRPC services of Flin for clients ([`keys`]), administrators ([`admin`]) and other nodes ([`peer`]). Their contracts are
//! the comments of `proto/*.proto`.

pub mod health;
pub mod raft_groups;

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
