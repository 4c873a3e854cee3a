//! Encodes the contexts of read index requests.
//!
//! raft-rs identifies pending requests by their context alone, regardless of which replica they
//! come from, and drops a second request with the same context. The second request would then get
//! the index of the first, which may be too old. A context therefore contains the replica and its
//! incarnation, followed by a number that increases within that incarnation.
//!
//! ```text
//! 0   8 bytes  the incarnation, derived from the seed
//! 8   8 bytes  the replica
//! 16  8 bytes  the caller's context
//! ```
//! All fields are big-endian.

use flin_storage::ids::{LogIndex, ReplicaId};

use crate::error::ReadIndexError;
use crate::ready::ReadState;
use crate::timeout::mix;

const PREFIX_BYTES: usize = 16;

/// Encodes the contexts of this incarnation and recognizes them in responses.
pub(super) struct ReadContexts {
    prefix: [u8; PREFIX_BYTES],
    last: Option<u64>,
}

impl ReadContexts {
    pub fn new(replica: ReplicaId, seed: u64) -> Self {
        let mut prefix = [0; PREFIX_BYTES];
        prefix[..8].copy_from_slice(&mix(!seed).to_be_bytes());
        prefix[8..].copy_from_slice(&replica.0.to_be_bytes());
        ReadContexts { prefix, last: None }
    }

    /// Returns the Raft context that represents the caller's `context`.
    pub fn encode(&mut self, context: u64) -> Result<Vec<u8>, ReadIndexError> {
        if self.last.is_some_and(|last| context <= last) {
            return Err(ReadIndexError::ContextReused);
        }
        self.last = Some(context);
        Ok([&self.prefix[..], &context.to_be_bytes()].concat())
    }

    /// Decodes the response to a request from this incarnation. Returns `None` if the request came
    /// from another incarnation.
    pub fn decode(&self, state: raft::ReadState) -> Option<ReadState> {
        let own = state.request_ctx.strip_prefix(&self.prefix)?;
        let context = u64::from_be_bytes(own.try_into().ok()?);
        Some(ReadState { context, index: LogIndex(state.index) })
    }
}
