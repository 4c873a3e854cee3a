//! The backup format. Backups are persistent, so later versions must be able to read this format
//! (docs/internals/formats.md).
//!
//! ```text
//! CLUSTER/NAME.json                              the manifest; written last, deleted first
//! CLUSTER/data/ID/rows/PARTITION-INDEX-NUMBER    a part of the snapshot at that index of the log
//! CLUSTER/data/ID/log/SEQUENCE-WRITER[-TIME]     a chunk of the log; with a time, it ends in a
//!                                                checkpoint
//! CLUSTER/data/ID/users/RANDOM                   the users, for the checkpoints that name it;
//!                                                0.2.0 ignores it
//! ```
//!
//! Each object is only a few MiB in size, and a name is never reused for different contents, so a
//! store does not need to support multipart or conditional writes.

pub(crate) mod key;
pub(crate) mod manifest;
pub(crate) mod object;
pub(crate) mod payload;
