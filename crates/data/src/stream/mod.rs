//! Streams: entries in the order in which they were added, and groups of consumers that share them.

pub(crate) mod apply;
mod claimable;
mod entries;
pub(crate) mod layout;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod results;
