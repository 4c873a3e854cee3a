//! Sorted sets: members in the order of their scores, as a counted B+ tree (ADR 36).

pub(crate) mod apply;
mod layout;
mod node;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod score;
mod set;
mod tree;
