//! Reports a transaction's working memory to the node, which limits the sum over all requests.
//!
//! Every reply to a read counts as held until its handler [releases](Transaction::release) it. A
//! handler that knows nothing about memory is therefore overestimated, and never overlooked.

use std::cell::Cell;
use std::sync::Arc;

use crate::keys::Kind;
use crate::operation::{ListRead, Read};
use crate::reply::Reply;
use crate::transaction::remote::Abort;
use crate::transaction::scope::Transaction;

/// The estimated size of a reply, as a multiple of the size of the rows that it is built from.
const REPLY_BYTES_PER_ROW_BYTE: usize = 4;

/// The memory that each element of a reply needs in addition, on its way to the client's protocol.
const ELEMENT_BYTES: usize = 128;

/// A packed row is assumed to have one element per this many bytes, up to the size of a tree's
/// leaf. A longer row has few, long elements.
const PACKED_ELEMENT_BYTES: usize = 8;
const PACKED_BYTES_MAX: usize = 2048;

/// The share of a node's memory that one transaction works with.
pub trait MemoryBudget: Send + Sync {
    /// Ensures that at least `bytes` are reserved.
    ///
    /// # Errors
    /// Returns [`Abort::NeedsMemory`] if other requests are using the memory. From then on, every
    /// call fails.
    fn reserve(&self, bytes: usize) -> Result<(), Abort>;

    /// Reserves `bytes` and as much again. Results and changes are copied when they are turned into
    /// a reply or a commit.
    ///
    /// # Errors
    /// Returns the same errors as [`MemoryBudget::reserve`].
    fn reserve_with_copy(&self, bytes: usize) -> Result<(), Abort> {
        self.reserve(2 * bytes)
    }

    /// Returns the most memory that the transaction may hold, even if it runs alone.
    fn bytes_max(&self) -> usize;
}

impl Transaction<'_> {
    /// Returns the transaction's budget. A transaction has none if its time slice already bounds
    /// its memory.
    pub fn budget(&self) -> Option<&Arc<dyn MemoryBudget>> {
        self.budget.as_ref()
    }

    /// Returns the memory of the replies and intermediate results that are held.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Declares that the caller keeps `bytes` more in memory.
    pub fn hold(&mut self, bytes: usize) -> Result<(), Abort> {
        self.held_bytes += bytes;
        self.check_memory()
    }

    /// Declares that the caller has freed `bytes`.
    pub fn release(&mut self, bytes: usize) {
        self.held_bytes = self.held_bytes.saturating_sub(bytes);
    }

    /// Declares that only `bytes` are still held.
    pub fn set_held_bytes(&mut self, bytes: usize) {
        self.held_bytes = bytes;
    }

    /// Fails if the transaction cannot have the memory that it is using.
    pub fn check_memory(&self) -> Result<(), Abort> {
        let Some(budget) = &self.budget else { return Ok(()) };
        reserve_within_limit(&**budget, self.held_bytes + self.scope.memory_bytes())
    }

    /// Counts the `reply` to a read as held.
    pub(super) fn count_reply(&mut self, reply: Reply) -> Reply {
        if self.budget.is_some() {
            self.held_bytes += reply.memory_bytes();
        }
        reply
    }
}

/// Reserves the `bytes` that a transaction is using, unless they exceed its limit.
pub(super) fn reserve_within_limit(budget: &dyn MemoryBudget, bytes: usize) -> Result<(), Abort> {
    if bytes > budget.bytes_max() {
        return Err(Abort::TooLarge);
    }
    budget.reserve_with_copy(bytes)
}

/// Returns whether the reply to `read` is small however many rows the read visits.
pub(super) fn only_searches(read: &Read) -> bool {
    matches!(read, Read::Bitmap { .. } | Read::List { read: ListRead::Find { count: 1, .. }, .. })
}

/// How many elements a data type stores in one row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Packing {
    #[default]
    One,
    Many,
}

impl Packing {
    pub fn of_kind(kind: Kind) -> Self {
        match kind {
            Kind::List | Kind::SortedSet | Kind::Stream => Packing::Many,
            _ => Packing::One,
        }
    }

    pub fn of_read(read: &Read) -> Self {
        match read {
            Read::List { .. } | Read::SortedSet { .. } | Read::Stream { .. } => Packing::Many,
            _ => Packing::One,
        }
    }
}

/// The memory for the reply to one operation, which is reserved while that reply is being built.
pub(crate) struct ReplyMemory<'a> {
    budget: &'a dyn MemoryBudget,
    packing: Packing,
    bytes: Cell<usize>,
}

impl<'a> ReplyMemory<'a> {
    pub fn new(budget: &'a dyn MemoryBudget, packing: Packing) -> Self {
        ReplyMemory { budget, packing, bytes: Cell::new(0) }
    }

    /// Reserves the memory that another row of `row_bytes` adds to the reply.
    pub fn reserve(&self, row_bytes: usize) -> Result<(), Abort> {
        let elements = match self.packing {
            Packing::One => row_bytes.min(1),
            Packing::Many => row_bytes.min(PACKED_BYTES_MAX).div_ceil(PACKED_ELEMENT_BYTES),
        };
        let added = REPLY_BYTES_PER_ROW_BYTE * row_bytes + ELEMENT_BYTES * elements;

        self.bytes.set(self.bytes.get() + added);
        self.budget.reserve(self.bytes.get())
    }
}
