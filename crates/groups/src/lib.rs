//! All raft groups of a node: the meta group, and one for each partition that has a replica here.
//!
//! Two threads run them. The **raft worker** ([`worker`]) owns the replicas and the log. The **applier**
//! ([`applier`]) owns the state machines. A write takes this way:
//!
//! ```text
//! router -> mailbox -> worker: propose, replicate, persist -> apply queue -> applier: engine, reply
//! ```
//!
//! A read that holds a lease is answered on the thread of its connection ([`lease`]), any other by the applier.
//!
//! What must never happen, and which module prevents it:
//!
//! | never | because |
//! |---|---|
//! | an acknowledgement or vote before it is durable | [`round`] sends both after the sync |
//! | effects of an entry without its index, or the index without the effects | [`applier`] writes both in one batch |
//! | "not done" for a write that may be done | [`pending`] decides by the entry's index and term |
//! | a removed replica that comes back | [`removal`] writes a tombstone before it deletes the state |
//! | a stale read from a deposed leader | [`lease`] ends before another leader can be elected |
//! | a read from a follower that is too stale | [`freshness`] counts from before the leader was asked |
//! | two configuration changes at once | [`moves`] waits until the last one is settled |
//! | log entries dropped that a crash would need | [`log_compaction`] drops only what the engine has flushed |
//!
//! [`Stepper`] runs the same code on one thread for simulations.

mod applier;
mod apply_progress;
mod apply_queue;
mod build;
mod catch_up_pace;
mod change_feed;
pub mod clock;
pub mod cluster_view;
pub mod completion;
mod decoding;
mod dependencies;
mod error;
mod estimate;
mod event_sink;
mod eviction;
pub mod feature_level;
mod flow_control;
mod follower_reads;
pub mod form;
pub mod forward;
mod freshness;
mod group;
mod handoff;
pub mod hosting;
pub mod in_flight;
mod key_notifier;
mod leader_transfer;
mod lease;
mod local_reads;
mod locked_writes;
pub mod log_compaction;
mod mailbox;
pub mod metrics;
mod moves;
mod pending;
mod proposals;
mod raft_store;
pub mod rebalance;
mod removal;
pub mod replay;
pub mod requests;
mod round;
pub mod router;
pub mod snapshot;
mod suspension;
mod sweep;
mod ticks;
mod traffic;
pub mod transaction;
mod wait_queue;
pub mod wire;
mod worker;

pub use build::Build;
pub use dependencies::{Blocking, Dependencies, Outbox, Timing};
pub use error::{Fatal, HostError};
pub use event_sink::EventSink;
pub use flin_replica::CatchUpWindow;
pub use freshness::STALENESS_MAX;
pub use mailbox::{Groups, INPUTS_MAX, Input, Mailbox};
pub use raft_store::{RaftStore, Stepper};
