//! One replica of one Raft group, implemented as a state machine that performs no I/O. This crate
//! wraps raft-rs and is the only one that refers to raft-rs types.
//!
//! The caller owns the clock, the network, the disk and the state machine. It calls
//! [`Replica::tick`], passes messages to [`Replica::step`], and carries out the work that
//! [`Replica::ready`] returns. The same code can therefore run both on a node with hundreds of
//! groups and in a simulation that controls every crash and lost message.
//!
//! # The ready loop
//!
//! ```text
//! step / tick / propose / read_index ...        any number of times, then
//! while let Some(ready) = replica.ready()? {
//!     send(ready.messages)                       before the sync: a leader replicates
//!                                                while it writes
//!     install(ready.snapshot)                    if any: engine first, then the log
//!     log.write(ready.edits); if ready.must_sync { log.sync() }
//!     send(ready.messages_after_sync)            votes and acknowledgements,
//!                                                which promise durability
//!     let advanced = replica.advance(ready.number)?;
//!     send(advanced.messages)
//!     apply(ready.committed, advanced.committed)
//!         for each that changes the configuration: replica.apply_configuration(index, &next)
//!     replica.applied(index)
//! }
//! ```
//!
//! - After stepping a snapshot message, run the loop before stepping anything else. The staged
//!   state belongs to that message, and [`Ready::snapshot`] tells whether Raft has accepted it.
//! - One round can serve many replicas: collect all their edits, write and sync once, and then
//!   advance each replica.
//! - Only getters may be called between [`Replica::ready`] and [`Replica::advance`]. The replica
//!   asserts this, because raft-rs would otherwise fail later and less clearly.
//! - The same interface would support an asynchronous log writer, because `advance(number)` already
//!   means that everything up to ready `number` is durable.
//!
//! # Configuration changes
//!
//! The configuration (voters, learners and their nodes) is part of the replicated state. A
//! [`flin_storage::membership::ConfigurationChange`] is proposed as an entry
//! ([`Replica::propose_configuration`]). The state machine computes the new configuration, and the
//! caller reports it to the replica ([`Replica::apply_configuration`]). After a restart, the
//! replica uses the configuration in the durable state, and later entries are applied again.
//! [`next_move_step`] decides which change comes next.
//!
//! Changes must not follow each other too closely, because a replica that is two changes behind
//! could be elected alongside the current group's leader (etcd issue 11284). The next change
//! therefore waits until majorities of both the old and the new voters have durably recorded the
//! previous change as committed ([`Status::configuration_settled`]). From then on, the remaining
//! replicas can elect a leader without a removed replica, so the removed replica can be shut down.
//!
//! A new replica starts with an empty log and no configuration, and accepts any leader. It always
//! receives a snapshot, because every log starts after [`flin_storage::log::INITIAL_INDEX`]. A
//! removed replica may not know that it was removed, so the meta state decides when it is deleted.
//!
//! # Messages are not trusted
//!
//! raft-rs trusts its input and panics on many messages that a confused peer could send, such as a
//! heartbeat that commits beyond the end of the log, entries with a gap, or a vote in term zero.
//! The `validation` module therefore checks every message first. Invalid messages are dropped with
//! a reason ([`StepError`]).
//!
//! # Determinism
//!
//! raft-rs draws its election timeouts from the thread's random number generator. The replica
//! overwrites them with values derived from its seed (see the `timeout` module), so two runs with
//! the same seeds and inputs behave identically.
//!
//! # Decisions for raft-rs 0.7
//!
//! - Pre-vote and check-quorum are enabled. Reads use a read index with a round of heartbeats. The
//!   tick-based lease built into raft-rs is not used.
//! - Read index contexts include the replica and its incarnation, so they are unique across
//!   replicas and across restarts. raft-rs would answer a duplicate context with the older index.
//! - A new commit index is not persisted on its own unless it commits a configuration change. It is
//!   written together with the next entries instead. At startup, the commit index is the greater of
//!   the logged commit index and the applied index.
//! - raft-rs silently replaces a disallowed configuration change with an empty entry, so every
//!   change is checked before it is proposed.
//! - raft-rs is never allowed to leave a joint configuration automatically, because it would
//!   propose an entry that Flin's state machine cannot read. The leader proposes that change
//!   explicitly ([`next_move_step`]).
//! - raft-rs lets a leader that is not in its own configuration keep leading, and panics when that
//!   leader commits. A leader therefore steps down when it applies its own removal.
//! - A leader does not broadcast a new commit index on its own (`skip_bcast_commit`). Followers
//!   learn it from the next append or heartbeat.
//! - If a ready changes the term or the vote, all of its messages wait for the sync, even on a
//!   leader. A single voter becomes leader without an election, and must not replicate entries in a
//!   term that it could forget.
//! - Append batching in raft-rs is disabled, because its batches ignore the message size limit.

mod catch_up;
mod conf_change;
mod conf_change_tracker;
mod convert;
mod error;
mod message;
mod moves;
mod options;
mod ready;
mod replica;
mod restore;
mod status;
mod storage;
mod timeout;
mod validation;

pub use catch_up::CatchUpWindow;
pub use conf_change::configuration_change;
pub use error::{Error, Malformed, ProposeError, ReadIndexError, StepError};
pub use message::{Message, SnapshotHead, snapshot_message};
pub use moves::{MoveStep, next_cleanup_step, next_move_step};
pub use options::{CAUGHT_UP_LAG_MAX, INDEX_MAX, Options, READS_PENDING_MAX, TERM_MAX};
pub use ready::{Advanced, ReadState, Ready, RoleChange};
pub use replica::Replica;
pub use restore::repair_log;
pub use status::{PeerProgress, Role, Status};
