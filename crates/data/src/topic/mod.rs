//! Topics: several streams, their shards, and groups whose members share the shards among them.

pub(crate) mod apply;
mod group;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod results;
