//! Runs all Raft groups of a node: the meta group and the groups that own partitions.
//!
//! The **Raft worker** ([`raft::worker`]) is a thread that owns the replicas and the log. Each
//! **executor** ([`executor`]) is a task that owns the state machines of some groups. A write takes
//! the following path:
//!
//! ```text
//! router -> executor: run it -> worker: propose, replicate, persist -> executor: engine, reply
//! ```
//!
//! Reads are served on the connection's own thread, once a majority has confirmed the leader
//! ([`read::confirmation`]). The executor serves the reads that have to wait.
//!
//! The table lists what must never happen, and the module that prevents it:
//!
//! | must never happen | how it is prevented |
//! |---|---|
//! | an acknowledgement or vote is sent before it is durable | [`raft::round`] sends both only after the sync |
//! | an entry's effects are stored without its index, or vice versa | [`executor`] writes both in one batch |
//! | a reply, event or read depends on an uncommitted write | [`executor`] holds them back until the commit |
//! | a write that may have taken effect is reported as not done | [`raft::pending`] decides the outcome from the entry's index and term |
//! | a removed replica comes back | [`membership::removal`] writes a tombstone before it deletes the state |
//! | a move discards entries that a backup has not stored | [`membership::log_holds`] keeps the removed replica's log |
//! | a deposed leader serves a stale read | [`read::confirmation`] requires a majority to be in its term after the read has arrived |
//! | a follower serves a read that is too stale | [`read::freshness`] measures staleness from before the leader was queried |
//! | a partition has two owners | [`handover`] lets a single log decide, after every replica has stopped serving the partition |
//! | two snapshots for one replica keep replacing each other | [`raft::transfers`] keeps one transfer, and cancels it when its term ends |
//! | two configuration changes run concurrently | [`membership::moves`] waits until the previous change has settled |
//! | a timestamp comes from a single badly skewed clock | [`agreed_clock`] follows the majority |
//! | log entries needed for crash recovery are dropped | [`raft::log_compaction`] drops only entries that the engine has flushed |
//!
//! [`Stepper`] runs the same code on a single thread, for simulations.

pub mod agreed_clock;
mod batch;
pub mod clock;
mod deliveries;
mod dependencies;
pub mod disk_usage;
mod error;
pub mod eviction_policy;
pub mod executor;
mod handover;
mod installer;
mod mailbox;
pub mod membership;
pub mod metrics;
mod prefetch;
pub mod raft;
mod raft_store;
mod read;
pub mod routing;
pub mod snapshot;
pub mod transaction;
mod wait;

pub use batch::{BatchProgress, RequestBatch, STEP_BYTES_MAX, SharedBatch};
pub use deliveries::Delivery;
pub use dependencies::{Dependencies, Outbox, Timing};
pub use error::{Fatal, HostError};
pub use executor::event_loop::ExecutorLoop;
pub use executor::event_sink::EventSink;
pub use flin_replica::CatchUpWindow;
pub use mailbox::{Groups, INPUTS_MAX, Input, Mailbox};
pub use membership::build::Build;
pub use raft_store::{RaftLoop, RaftStore, Stepper, Workers};
pub use read::confirmation::LeadershipProof;
pub use read::freshness::STALENESS_MAX;
