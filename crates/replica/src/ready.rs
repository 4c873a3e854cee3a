//! The output of a replica, which its caller has to persist, send and apply.

use flin_storage::ids::{LogIndex, ReplicaId, Term};
use flin_storage::log::{Entry, LogEdit};

use crate::message::{Message, SnapshotHead};
use crate::status::Role;

/// The work that the caller has to carry out, in the order of the fields. The crate documentation
/// shows the whole loop.
#[derive(Debug)]
pub struct Ready {
    /// The argument for [`crate::Replica::advance`].
    pub number: u64,
    /// The new role and leader, if either has changed. After such a change, earlier read index
    /// requests may never be answered, and uncommitted proposals may or may not still commit.
    pub role_changed: Option<RoleChange>,
    /// Messages to send now, before the log is written.
    pub messages: Vec<Message>,
    /// A snapshot that replaces the whole state. Its data was staged before the message was
    /// stepped. Install it in the engine before writing `edits`.
    pub snapshot: Option<SnapshotHead>,
    /// The edits to write to the log, in order and as a single record. Empty unless `must_sync` is
    /// set.
    pub edits: Vec<LogEdit>,
    /// Whether the log has to be synced before the next steps.
    pub must_sync: bool,
    /// Messages to send once `edits` are durable.
    pub messages_after_sync: Vec<Message>,
    /// Committed entries to apply, in order. Always empty if there is a snapshot.
    pub committed: Vec<Entry>,
    /// Responses to [`crate::Replica::read_index`]. One request can have several responses if a
    /// message was duplicated.
    pub reads: Vec<ReadState>,
}

/// The work that became possible once the log was synced.
#[derive(Debug, Default)]
pub struct Advanced {
    /// Messages to send now.
    pub messages: Vec<Message>,
    /// Committed entries to apply after the entries in the [`Ready`].
    pub committed: Vec<Entry>,
}

/// A response to [`crate::Replica::read_index`]. Once `index` has been applied, the state contains
/// everything that was committed when the read index was requested.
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
