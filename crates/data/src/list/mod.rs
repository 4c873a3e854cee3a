//! Lists. From format 3, a list is a [`tree`] whose root is stored in the record.

pub(crate) mod apply;
mod node;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod sequence;
pub(crate) mod tree;
