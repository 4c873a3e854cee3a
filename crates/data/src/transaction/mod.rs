//! Implements transactions. A short transaction within one Raft group runs in the leader's [open
//! entry](crate::apply::OpenEntry::run). All other transactions use optimistic concurrency control
//! with a parallel commit (docs/internals/transactions.md).
//!
//! Any node can coordinate an optimistic transaction. The coordinator runs the [`Transaction`] in a
//! [`OptimisticTxn`], where the state machine executes its operations on rows that are
//! [fetched](Fetch) from replicas. The result is a set of changes, plus the versions of the keys
//! that were read. Each partition receives its share in a [`Prepare`], validates the versions,
//! locks the keys and stores the changes.
//!
//! The invariant is that **a transaction is committed if and only if all of its participants have
//! prepared it.** Any node can therefore determine the outcome with [`TransactionWrite::Inquire`]
//! and pass it to the participants with [`TransactionWrite::Finish`]. Until then, no other request
//! can modify the transaction's keys or read the keys that it modifies.

mod all_keys;
pub(crate) mod apply;
pub(crate) mod change;
pub(crate) mod fetch;
mod flush;
mod in_entry;
pub(crate) mod intents;
pub(crate) mod memory;
mod on_snapshot;
pub(crate) mod operation;
mod optimistic;
mod paged_copy;
pub(crate) mod read;
mod remote;
mod scope;
mod staging;
pub(crate) mod table;

pub use all_keys::ALL_KEYS;
pub use change::KeyChange;
pub use fetch::{Fetch, Rows};
pub use in_entry::{Admission, WriteDemand};
pub use memory::MemoryBudget;
pub use on_snapshot::run_on_snapshot;
pub use operation::{
    Growth, Page, Prepare, PrepareFlush, Status, TransactionRead, TransactionWrite, Vote,
};
pub use optimistic::{Commit, OptimisticTxn};
pub use paged_copy::{PagedCopy, PagedResult};
pub use read::is_locked;
pub use remote::{Abort, Source};
pub use scope::{KeyAccess, Slice, Transaction};
pub use table::{Participation, Phase, TransactionId, TransactionTable};
