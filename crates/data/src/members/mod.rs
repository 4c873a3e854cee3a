//! Hashes and sets, which are both collections of members. In a hash, the members are its fields
//! and have values.

pub(crate) mod apply;
pub(crate) mod expiry;
pub(crate) mod layout;
pub(crate) mod operation;
mod packed;
pub(crate) mod random;
pub(crate) mod read;
mod table;
