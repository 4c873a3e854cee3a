//! Implements sorted sets, which keep their members ordered by score in a counted B+ tree
//! (docs/internals/storage.md).

pub(crate) mod apply;
mod layout;
mod node;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod score;
mod set;
mod tree;
