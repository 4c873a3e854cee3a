//! Transactions. A short one in one raft group runs in its leader's [open
//! entry](crate::apply::OpenEntry::run). All others use optimistic concurrency control with a
//! parallel commit (ADR-0035).
//!
//! Their coordinator, which is any node, runs a [`Transaction`] on a [`Workspace`]: the state
//! machine executes its operations there on rows that it [fetches](Fetch) from replicas. That
//! leaves the versions of the keys that were read, and the changes. Each partition gets its share
//! in a [`Prepare`], checks the versions, locks the keys and stores the changes.
//!
//! The invariant: **a transaction is committed if and only if all its participants have prepared
//! it.** So anybody can find out its outcome, with [`TransactionWrite::Inquire`], and tell the
//! participants with [`TransactionWrite::Finish`]. Until then nobody changes its keys, and nobody
//! reads those that it changes.

pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod fetch;
mod flush;
mod in_entry;
pub(crate) mod intents;
mod on_snapshot;
pub(crate) mod operation;
mod paged_copy;
pub(crate) mod read;
mod remote;
mod scope;
mod staging;
pub(crate) mod table;
mod workspace;

pub use change::KeyChange;
pub use fetch::{Fetch, Rows};
pub use in_entry::Admission;
pub use on_snapshot::run_on_snapshot;
pub use operation::{Page, Prepare, PrepareFlush, Status, TransactionRead, TransactionWrite, Vote};
pub use paged_copy::{PagedCopy, PagedResult};
pub use read::is_locked;
pub use remote::{Abort, Source};
pub use scope::{Slice, Transaction};
pub use table::{Participation, Phase, TransactionId, TransactionTable};
pub use workspace::{Commit, Workspace};
