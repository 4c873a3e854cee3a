//! Implements CLIENT TRACKING, which notifies caching clients when their keys change
//! (docs/internals/execution.md).
//!
//! A port only knows which keys its own clients have read. While it has tracking clients, it
//! follows the changes in every partition by log index. Whenever it may have missed a change, it
//! tells its clients to flush their caches.

pub(super) mod invalidations;
pub(super) mod options;
pub(super) mod registration;
mod table;
pub(super) mod tracker;
