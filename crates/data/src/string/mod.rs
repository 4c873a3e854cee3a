//! Implements strings, including counters, and the expiry that any key can have.

pub(crate) mod apply;
pub(crate) mod bitmap;
pub(crate) mod chunks;
pub(crate) mod content;
pub(crate) mod float;
pub(crate) mod hyperloglog;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod update;
