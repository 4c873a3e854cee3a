//! Expiring hash fields (docs/internals/storage.md).
//!
//! A field is treated as absent as soon as it expires. Expired fields are removed in limited
//! batches by later writes to the hash and by `ExpireDue`.

pub(crate) mod apply;
pub(super) mod layout;
pub(super) mod read;
