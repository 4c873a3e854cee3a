//! Tests the RESP ports, backed by an in-memory cluster.

mod bulk;
mod client_commands;
mod clients;
mod cluster;
mod collections;
mod databases;
mod diagnostics;
mod errors;
mod jobs;
mod json;
mod keys;
mod memory_limit;
mod pipeline;
pub mod ports;
mod pubsub;
mod refused_writes;
mod replicas;
mod scripts;
mod server;
mod session;
mod shards;
mod streams;
mod topics;
mod tracking;
mod transactions;
mod values;
pub mod wire;
