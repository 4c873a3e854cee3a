//! All raft groups of a node: the meta group, and those that own partitions.
//!
//! The **raft worker** ([`raft::worker`]) is a thread that owns the replicas and the log. Each
//! **executor** ([`executor`]) is a thread that owns the state machines of some groups. A write
//! takes this way:
//!
//! ```text
//! router -> executor: run it -> worker: propose, replicate, persist -> executor: engine, reply
//! ```
//!
//! A read that holds a lease is answered on the thread of its connection ([`read::lease`]), any
//! other by the executor.
//!
//! What must never happen, and which module prevents it:
//!
//! | never | because |
//! |---|---|
//! | an acknowledgement or vote before it is durable | [`raft::round`] sends both after the sync |
//! | effects of an entry without its index, or the index without the effects | [`executor`] writes both in one batch |
//! | a reply, event or read that rests on an uncommitted write | [`executor`] holds them until the commit |
//! | "not done" for a write that may be done | [`raft::pending`] decides by the entry's index and term |
//! | a removed replica that comes back | [`membership::removal`] writes a tombstone before it deletes the state |
//! | a stale read from a deposed leader | [`read::lease`] ends before another leader can be elected |
//! | a read from a follower that is too stale | [`read::freshness`] counts from before the leader was asked |
//! | a partition with two owners | [`handover`] lets one log decide, after every replica has stopped serving it |
//! | two snapshots for one replica that replace each other | [`raft::transfers`] keeps one, and ends it with its term |
//! | two configuration changes at once | [`membership::moves`] waits until the last one is settled |
//! | a timestamp from one clock that is far off | [`agreed_clock`] follows the majority |
//! | log entries dropped that a crash would need | [`raft::log_compaction`] drops only what the engine has flushed |
//!
//! [`Stepper`] runs the same code on one thread for simulations.

pub mod agreed_clock;
pub mod clock;
mod dependencies;
pub mod disk_usage;
mod error;
pub mod eviction_policy;
pub mod executor;
mod handover;
mod installer;
mod job;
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

pub use dependencies::{Dependencies, Outbox, Timing};
pub use error::{Fatal, HostError};
pub use executor::event_loop::ExecutorLoop;
pub use executor::event_sink::EventSink;
pub use flin_replica::CatchUpWindow;
pub use job::{Job, JobProgress, STEP_BYTES_MAX, SharedJob};
pub use mailbox::{Groups, INPUTS_MAX, Input, Mailbox};
pub use membership::build::Build;
pub use raft_store::{RaftLoop, RaftStore, Stepper, Workers};
pub use read::freshness::STALENESS_MAX;
