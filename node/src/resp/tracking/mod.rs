//! CLIENT TRACKING: tells clients that cache values when their keys change (ADR 47).
//!
//! A port knows only what its own clients have read. While it has such clients, it follows the
//! changes of every partition by log index. Wherever it may have missed one, its clients are told
//! to flush their caches.

pub(super) mod invalidations;
pub(super) mod options;
pub(super) mod registration;
mod table;
pub(super) mod tracker;
