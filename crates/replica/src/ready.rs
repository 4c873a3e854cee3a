//! What a replica has for its caller to persist, send and apply.

use flin_storage::ids::{LogIndex, ReplicaId, Term};
use flin_storage::log::{Entry, LogEdit};

use crate::message::{Message, SnapshotHead};
use crate::status::Role;

/// What the caller has to do, in the order of the fields. The crate's documentation shows the whole
/// loop.
#[derive(Debug)]
pub struct Ready {
    /// The argument for [`crate::Replica::advance`].
    pub number: u64,
    /// Set if the role or the leader has changed. Earlier read index requests may never be answered
    /// then. Proposals that are not committed may still be, or not.
    pub role_changed: Option<RoleChange>,
    /// Messages to send now, before the log is written.
    pub messages: Vec<Message>,
    /// A snapshot that replaces the whole state. Its data was staged before the message was
    /// stepped. Install it in the engine, then write `edits`.
    pub snapshot: Option<SnapshotHead>,
    /// What to write to the log, in order and as one record. Empty unless `must_sync`.
    pub edits: Vec<LogEdit>,
    /// Whether the log has to be synced before the next steps.
    pub must_sync: bool,
    /// Messages to send once `edits` are durable.
    pub messages_after_sync: Vec<Message>,
    /// Committed entries to apply, in order. Always empty if there is a snapshot.
    pub committed: Vec<Entry>,
    /// Answers to [`crate::Replica::read_index`]. There may be several to one request, if a message
    /// was duplicated.
    pub reads: Vec<ReadState>,
}

/// What the sync has made possible.
#[derive(Debug, Default)]
pub struct Advanced {
    /// Messages to send now.
    pub messages: Vec<Message>,
    /// Committed entries to apply after those of the [`Ready`].
    pub committed: Vec<Entry>,
}

/// The answer to [`crate::Replica::read_index`]. Once `index` is applied, the state has everything
/// that was committed when the read index was requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadState {
    /// The context of the request.
    pub context: u64,
    /// The read index.
    pub index: LogIndex,
}

/// A change of role, term or leader since the last [`Ready`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleChange {
    /// The new role.
    pub role: Role,
    /// The current term.
    pub term: Term,
    /// The leader, if the replica knows one.
    pub leader: Option<ReplicaId>,
}
