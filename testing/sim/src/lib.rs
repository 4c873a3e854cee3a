//! Deterministic simulation of whole Flin clusters under faults, in the manner of FoundationDB and
//! TigerBeetle.
//!
//! The code under test is the code that ships: raft worker, executor, log, router, balancer, state
//! machines and snapshot frames, with their dependencies replaced by simulated ones: time and tasks
//! ([`runtime`]), disks that lose unsynced data ([`flin_fakes::MemoryDisk`]), clocks with errors
//! ([`clock`]), and a network that drops, duplicates, delays and reorders packets ([`network`]).
//!
//! A seed determines a [`plan::Plan`]: a cluster, its clients and the faults. [`run::run`] executes
//! it. After every event [`invariants`] checks what no single node can: that no term has two
//! leaders, no index two entries, and no replica two disks. At the end all faults are healed. Then
//! the cluster has to converge to its desired state with equal replicas, and the history of the
//! clients has to be linearizable, that of transactions strictly serializable.
//!
//! A run is a function of its plan: the same seed produces the same events, which a test checks.
//! Seeds that have failed are kept in `seeds.txt` and replayed in every test.

pub mod clock;
pub mod control_plane;
mod convergence;
mod copies;
pub mod coverage;
mod damage;
mod disasters;
pub mod endpoints;
mod event;
pub mod fault;
pub mod ids;
pub mod invariants;
pub mod machine;
mod membership;
mod nemesis;
pub mod network;
mod older_version;
pub mod operator;
pub mod outgoing;
pub mod plan;
pub mod prng;
mod processes;
mod recovery;
mod repairs;
pub mod report;
pub mod run;
pub mod runtime;
mod scheduling;
pub mod seeds;
mod services;
pub mod shrink;
pub mod simulator;
mod snapshots;
mod targets;
pub mod trace;
mod transport;
pub mod workload;
