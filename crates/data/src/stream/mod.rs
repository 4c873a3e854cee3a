//! Implements streams, which store entries in insertion order, and the consumer groups that share
//! those entries.

pub(crate) mod apply;
mod claimable;
mod entries;
pub(crate) mod layout;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod results;
