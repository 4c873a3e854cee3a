//! Lists.

pub(crate) mod apply;
mod layout;
pub(crate) mod operation;
pub(crate) mod read;
mod search;
