//! The format of backups. It is persisted, so later versions have to read it
//! (docs/internals/formats.md).
//!
//! ```text
//! CLUSTER/NAME.json                              the manifest; written last, deleted first
//! CLUSTER/data/ID/rows/PARTITION-INDEX-NUMBER    a part of the snapshot at that index of the log
//! CLUSTER/data/ID/log/SEQUENCE-WRITER[-TIME]     a chunk of the log; with a time, it ends in a checkpoint
//! CLUSTER/data/ID/users/RANDOM                   the users, for the checkpoints that name it; 0.2.0 ignores it
//! ```
//!
//! Objects are a few MiB each, and no name is used for two contents, so a store needs no multipart
//! or conditional writes.

pub(crate) mod key;
pub(crate) mod manifest;
pub(crate) mod object;
pub(crate) mod payload;
