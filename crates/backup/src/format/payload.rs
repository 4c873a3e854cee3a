//! The contents of objects, encoded as Protocol Buffers. Never reuse a tag.

use std::cmp::Ordering;

use bytes::Bytes;
use flin_storage::mutant::{Bug, is_active};
use prost::Message;

/// The size at which a part or chunk is considered full.
pub(crate) const PAYLOAD_BYTES: usize = 4 << 20;

/// The name of the user that every cluster has. [`Users`] includes it only if it has been changed.
pub(crate) const DEFAULT_USER: &str = "default";

/// A part of a partition's snapshot.
#[derive(Message)]
pub(crate) struct SnapshotPart {
    /// The group's record. It is only set in the first part.
    #[prost(bytes = "bytes", tag = "1")]
    pub state: Bytes,
    /// Pages of rows.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub pages: Vec<Bytes>,
}

/// A piece of the log of all partitions. It may repeat entries from earlier chunks.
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
    /// The index that precedes the first entry.
    #[prost(uint64, tag = "2")]
    pub after: u64,
    /// The entries' commands. An entry without writes has an empty command.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub commands: Vec<Bytes>,
}

/// A marker indicating that the chunks written so far are enough to restore up to the time in the
/// last chunk's name.
#[derive(Clone, Message)]
pub(crate) struct Checkpoint {
    /// For each partition, the last index that such a restore may include. The ceilings are read
    /// after the checkpoint's time.
    #[prost(uint64, repeated, tag = "1")]
    pub ceilings: Vec<u64>,
    /// The positions that the chunks reach. They are read after all the ceilings, so they include
    /// everything that an entry up to a ceiling depends on.
    #[prost(message, repeated, tag = "2")]
    pub ends: Vec<Position>,
    /// The path of the object with the [`Users`] at that time. It is `None` if the backup tool or a
    /// node was at version 0.2.0, and for an embedded database.
    #[prost(string, optional, tag = "3")]
    pub users: Option<String>,
}

/// All users of a cluster at one point in time.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Users {
    #[prost(message, repeated, tag = "1")]
    pub users: Vec<User>,
}

/// A user of a cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct User {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The user's ACL rules, with hashes in place of passwords.
    #[prost(string, repeated, tag = "2")]
    pub rules: Vec<String>,
    /// The user's manager, such as a FlinUser. It is empty for an unmanaged user.
    #[prost(string, tag = "3")]
    pub managed_by: String,
}

impl User {
    /// Returns the update that gives an existing user the permissions and the `on` or `off` flag of
    /// this user, and leaves its passwords unchanged.
    pub(crate) fn permissions_update(&self) -> User {
        let reset = ["resetkeys", "resetchannels", "clearselectors", "-@all"].map(String::from);
        let rules = self.rules.iter().filter(|rule| *rule != "nopass" && !rule.starts_with('#'));
        User { rules: reset.into_iter().chain(rules.cloned()).collect(), ..self.clone() }
    }
}

/// The position of an entry in a partition's log.
///
/// The index and term do not identify an entry, because a cluster whose disks are rolled back
/// reuses them. The fingerprint identifies it instead, and the time serves the same purpose once
/// the nodes have discarded the entry.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Position {
    /// The entry's index.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The entry's term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The partition's time at this entry, in milliseconds since the Unix epoch, or 0 if unknown.
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
    /// The entry's fingerprint, or 0 if unknown. See
    /// [`flin_data::standby::ArchivedEntry::fingerprint`].
    #[prost(fixed32, tag = "4")]
    pub fingerprint: u32,
}

impl Position {
    /// Returns whether a log that contains `other` cannot also contain this position.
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
