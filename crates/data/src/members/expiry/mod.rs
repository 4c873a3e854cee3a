//! Fields of hashes that expire (ADR-0046).
//!
//! An expired field is absent at once. Later writes of its hash and `ExpireDue` remove it, a
//! limited number at a time.

pub(crate) mod apply;
pub(super) mod layout;
pub(super) mod read;
