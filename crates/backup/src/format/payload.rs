//! The content of objects, as Protocol Buffers. Never use a tag twice.

use std::cmp::Ordering;

use bytes::Bytes;
use flin_mutant::{Bug, is_active};
use prost::Message;

/// A part or a chunk is complete at this size.
pub(crate) const PAYLOAD_BYTES: usize = 4 << 20;

/// A part of a partition's snapshot.
#[derive(Message)]
pub(crate) struct Part {
    /// The group's record; only in the first part.
    #[prost(bytes = "bytes", tag = "1")]
    pub state: Bytes,
    /// Pages of rows.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub pages: Vec<Bytes>,
}

/// A piece of the log of all partitions. It may repeat entries of earlier chunks.
#[derive(Message)]
pub(crate) struct Chunk {
    #[prost(message, repeated, tag = "1")]
    pub runs: Vec<Run>,
    #[prost(message, optional, tag = "2")]
    pub checkpoint: Option<Checkpoint>,
}

/// Consecutive entries of one partition.
#[derive(Message)]
pub(crate) struct Run {
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// The index before the first entry.
    #[prost(uint64, tag = "2")]
    pub after: u64,
    /// That of an entry without writes is empty.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub commands: Vec<Bytes>,
}

/// Says that the chunks so far can be restored up to the time in the name of the last.
#[derive(Clone, Message)]
pub(crate) struct Checkpoint {
    /// The last index of each partition that such a restore may include, read after that time.
    #[prost(uint64, repeated, tag = "1")]
    pub ceilings: Vec<u64>,
    /// How far the chunks reach. These were read after all ceilings, so they include whatever an
    /// entry up to a ceiling depends on.
    #[prost(message, repeated, tag = "2")]
    pub ends: Vec<Position>,
    /// The object with the [`Users`] of that time; `None` from a program or a node of 0.2.0, and
    /// from an embedded database.
    #[prost(string, optional, tag = "3")]
    pub users: Option<String>,
}

/// All users of a cluster at one moment.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Users {
    #[prost(message, repeated, tag = "1")]
    pub users: Vec<User>,
}

/// A user of a cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct User {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its ACL rules, with hashes in place of passwords.
    #[prost(string, repeated, tag = "2")]
    pub rules: Vec<String>,
    /// Its manager, such as a FlinUser; empty for an unmanaged user.
    #[prost(string, tag = "3")]
    pub managed_by: String,
}

/// An entry of a partition's log.
///
/// Index and term do not identify it, because a cluster whose disks are rolled back reuses them.
/// The fingerprint does. The time serves the same purpose when the nodes have dropped the entry.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Position {
    /// Its index.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Its term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The time of the partition at that entry, in milliseconds since 1970; 0 if unknown.
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
    /// See [`flin_data::standby::ArchivedEntry::fingerprint`]; 0 if unknown.
    #[prost(fixed32, tag = "4")]
    pub fingerprint: u32,
}

impl Position {
    /// Whether a log that contains `other` cannot contain this position.
    pub(crate) fn excludes(&self, other: &Position) -> bool {
        let differ = |own: u64, other: u64| own != 0 && other != 0 && own != other;
        let is_fork = match other.index.cmp(&self.index) {
            Ordering::Less => self.time_ms != 0 && other.time_ms > self.time_ms,
            Ordering::Equal => {
                differ(self.time_ms, other.time_ms)
                    || differ(self.fingerprint.into(), other.fingerprint.into())
            }
            Ordering::Greater => false,
        };
        is_fork && !is_active(Bug::IgnoreForks)
    }
}
