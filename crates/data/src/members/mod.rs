//! Hashes and sets: collections of members, which in a hash (there they are its fields) have
//! values.

pub(crate) mod apply;
pub(crate) mod expiry;
pub(crate) mod layout;
pub(crate) mod operation;
mod packed;
pub(crate) mod random;
pub(crate) mod read;
mod table;
