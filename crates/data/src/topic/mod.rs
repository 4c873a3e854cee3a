//! Implements topics. A topic consists of several streams, called shards, and of consumer groups
//! whose members divide the shards among themselves.

pub(crate) mod apply;
mod group;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod results;
