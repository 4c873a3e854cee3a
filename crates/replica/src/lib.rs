//! One replica of one raft group, as a state machine without input or output. It wraps raft-rs, and
//! is the only crate that names the types of raft-rs.
//!
//! The caller owns the clock, the network, the disk and the state machine: it calls
//! [`Replica::tick`], passes messages to [`Replica::step`], and carries out what [`Replica::ready`]
//! returns. So the same code runs on a node with hundreds of groups, and in a simulation that
//! decides about every crash and lost message.
//!
//! # The ready loop
//!
//! ```text
//! step / tick / propose / read_index ...        any number of times, then
//! while let Some(ready) = replica.ready()? {
//!     send(ready.messages)                       before the sync: a leader replicates while it writes
//!     install(ready.snapshot)                    if any: engine first, then the log
//!     log.write(ready.edits); if ready.must_sync { log.sync() }
//!     send(ready.messages_after_sync)            votes and acknowledgements, which promise durability
//!     let advanced = replica.advance(ready.number)?;
//!     send(advanced.messages)
//!     apply(ready.committed, advanced.committed)
//!         for each that changes the configuration: replica.apply_configuration(index, &next)
//!     replica.applied(index)
//! }
//! ```
//!
//! - After stepping a snapshot message, run the loop before stepping anything else. The staged
//!   state belongs to that message, and [`Ready::snapshot`] tells whether raft has accepted it.
//! - One round may serve many replicas: collect the edits of all, write and sync once, then advance
//!   each.
//! - Between [`Replica::ready`] and [`Replica::advance`] only the getters may be called. The
//!   replica asserts that, because raft-rs would fail later and less clearly.
//! - An asynchronous log writer would fit behind the same calls: `advance(number)` already means
//!   that everything up to ready `number` is durable.
//!
//! # Configuration changes
//!
//! The configuration (voters, learners, and their nodes) is part of the replicated state. A
//! [`flin_storage::membership::ConfigurationChange`] is proposed as an entry
//! ([`Replica::propose_configuration`]). The state machine computes the new configuration, and the
//! caller reports it ([`Replica::apply_configuration`]). After a restart the configuration is that
//! of the durable state, and the entries after it are applied again. [`next_move_step`] decides
//! which change is next.
//!
//! Changes have to be kept apart: a replica that is two changes behind could be elected beside the
//! leader of the current group (etcd issue 11284). The next change waits until majorities of the
//! old and of the new voters have durably recorded the last one as committed
//! ([`Status::configuration_settled`]). From then on the others can elect a leader without a
//! replica that was removed, so that one may be shut down.
//!
//! A new replica starts with an empty log and no configuration, and accepts any leader. It gets a
//! snapshot, because every log begins after [`flin_storage::log::INITIAL_INDEX`]. A replica that
//! was removed may not know it, so the meta state decides when it is deleted.
//!
//! # Messages are not trusted
//!
//! raft-rs trusts its input, and panics on much of what a confused peer could send: a heartbeat
//! that commits beyond the log, entries with a gap, a vote of term zero. So the `validation` module
//! checks every message first. Invalid ones are dropped with a reason ([`StepError`]).
//!
//! # Determinism
//!
//! raft-rs takes its election timeouts from the thread's random generator. The replica overwrites
//! them with values that are computed from its seed (the `timeout` module), so two runs with the
//! same seeds and inputs are equal.
//!
//! # Decisions for raft-rs 0.7
//!
//! - Pre-vote and check-quorum are on. Reads use a read index with a round of heartbeats; raft's
//!   own lease, which counts ticks, is not used.
//! - Read index contexts contain the replica and its incarnation, so that no two replicas, nor one
//!   before and after a restart, use the same. raft-rs answers a duplicate with the older index.
//! - The commit index alone is not persisted, unless it commits a configuration change; it is
//!   written with the next entries. At start the commit index is the greater one of the log's and
//!   the applied index.
//! - raft-rs silently replaces a configuration change that it does not allow by an empty entry.
//!   Everything is checked before.
//! - Raft never leaves a joint configuration by itself, since it would propose an entry that our
//!   state machine cannot read. The leader does that ([`next_move_step`]).
//! - raft-rs keeps a leader that is not in its configuration, and panics when that commits. So a
//!   leader steps down when it applies its own removal.
//! - A leader does not broadcast a new commit index alone (`skip_bcast_commit`); followers learn it
//!   with the next append or heartbeat.
//! - All messages of a ready that changes term or vote wait for the sync, also the leader's. A
//!   single voter becomes leader without an election, and must not replicate entries in a term that
//!   it could forget.
//! - raft-rs does not batch appends, since its batches ignore the limit for the size of messages.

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
