//! The Raft thread, which proposes entries, persists and sends the replicas' output, and compacts
//! the log.
//!
//! Start with [`worker`], which owns the replicas, and [`round`], which is one turn of the worker's
//! loop.

mod defects;
mod first_election;
pub(crate) mod flow_control;
pub(crate) mod group;
mod large_rounds;
pub(crate) mod leader_transfer;
pub mod log_compaction;
mod old_level;
pub(crate) mod pace;
pub(crate) mod pending;
pub(crate) mod proposals;
pub(crate) mod quorum_proof;
pub(crate) mod recipient;
pub(crate) mod round;
mod startup;
pub(crate) mod suspension;
pub(crate) mod ticks;
pub(crate) mod traffic;
pub(crate) mod transfers;
pub mod wire;
pub(crate) mod worker;
