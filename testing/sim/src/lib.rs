//! Deterministic simulation of entire Flin clusters under faults, in the style of FoundationDB and
//! TigerBeetle.
//!
//! The simulation runs the production code: the Raft worker, executor, log, router, balancer, state
//! machines and snapshot frames. Only their dependencies are simulated: time and tasks
//! ([`runtime`]), disks that lose unsynced data ([`flin_fakes::MemoryDisk`]), inaccurate clocks
//! ([`clock`]), and a network that drops, duplicates, delays and reorders packets ([`network`]).
//!
//! A seed determines a [`plan::Plan`], which describes a cluster, its clients and the faults.
//! [`run::run`] executes the plan. After every event, [`invariants`] checks properties that no
//! single node can check: no term has two leaders, no index has two different entries, and no
//! replica exists on two disks. At the end, all faults are healed. The cluster must then converge
//! to its desired state with identical replicas, the clients' history must be linearizable, and the
//! transaction history must be strictly serializable.
//!
//! A run is a pure function of its plan, so the same seed always produces the same events. A test
//! verifies this. Seeds that have failed in the past are stored in `seeds.txt` and replayed in
//! every test run.

mod availability;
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
pub mod operator;
pub mod outgoing;
pub mod panics;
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
pub mod upgrade;
pub mod workload;
