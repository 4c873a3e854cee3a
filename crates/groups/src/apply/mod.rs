//! The apply thread: it applies committed entries to the state machines, and replies.
//!
//! Start at [`applier`]. It takes its tasks from [`queue`], and between them it expires and evicts keys ([`sweep`]).

pub(crate) mod applier;
pub(crate) mod change_feed;
pub(crate) mod decoding;
pub(crate) mod estimate;
pub(crate) mod event_sink;
pub(crate) mod eviction;
pub(crate) mod progress;
pub(crate) mod queue;
pub mod replay;
pub(crate) mod sweep;
