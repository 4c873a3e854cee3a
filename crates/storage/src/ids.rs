//! The ids of Flin as newtypes, so that they cannot be confused.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The most partitions that a cluster may have.
pub const PARTITIONS_MAX: u16 = 1_024;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(derive_more::Display, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);
    };
}

number! {
    /// A node: one process with one data directory. The id is stored with the data and never
    /// reused; a node with an empty disk gets a new one. Zero is not a valid id.
    NodeId(u64)
}
number! {
    /// The replica of a raft group on a node. The meta group assigns a new id for each placement
    /// and never reuses one, so that a message to a removed replica cannot reach its successor.
    /// Zero is not a valid id.
    ReplicaId(u64)
}
number! {
    /// A range of hash slots, `0..partitions`. One raft group owns it at a time.
    PartitionId(u16)
}
number! {
    /// A raft group: [`GroupId::META`], or one that owns partitions. Ids are never reused.
    GroupId(u16)
}
number! {
    /// One attempt to hand partitions from one raft group to another. The meta group assigns
    /// ascending ids, from 1 on.
    HandoverId(u64)
}
number! {
    /// The position of an entry in a group's replicated log; the first real entry has index 6
    /// (see [`crate::log::INITIAL_INDEX`]).
    LogIndex(u64)
}
number! {
    /// A raft term.
    Term(u64)
}
number! {
    /// A feature level (see [`crate::feature_level`]). It is also the format in the identity of a
    /// data directory.
    FeatureLevel(u32)
}
number! {
    /// Milliseconds since the Unix epoch. Inside a state machine it always comes from a command,
    /// never from a local clock.
    Timestamp(u64)
}

impl GroupId {
    /// The group that stores the state of the cluster.
    pub const META: GroupId = GroupId(0);

    /// The inverse of [`PartitionId::first_group`]; `None` for the meta group, and for groups that
    /// were created later.
    pub fn first_partition(self) -> Option<PartitionId> {
        self.0.checked_sub(1).filter(|number| *number < PARTITIONS_MAX).map(PartitionId)
    }
}

impl PartitionId {
    /// The raft group that owns this partition when a cluster begins, and for as long as its
    /// feature level is below 3.
    pub fn first_group(self) -> GroupId {
        GroupId(self.0 + 1)
    }
}

impl LogIndex {
    /// The index after this one.
    pub fn next(self) -> LogIndex {
        LogIndex(self.0 + 1)
    }
}

impl Timestamp {
    /// This time plus `ms` milliseconds, at most the greatest timestamp.
    pub fn plus_ms(self, ms: u64) -> Timestamp {
        Timestamp(self.0.saturating_add(ms))
    }
}

/// The id of a cluster: 128 random bits, written like a UUID. It is stored with the data, so that
/// nodes of different clusters refuse each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ClusterId(pub u128);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A text that is not a cluster id.
#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not a cluster id: 32 hexadecimal digits, written like a UUID")]
pub struct BadClusterId(String);

impl FromStr for ClusterId {
    type Err = BadClusterId;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits: String = text.chars().filter(|c| *c != '-').collect();
        let plain = digits.len() == 32 && digits.chars().all(|c| c.is_ascii_hexdigit());
        match u128::from_str_radix(&digits, 16) {
            Ok(id) if plain && id != 0 => Ok(ClusterId(id)),
            _ => Err(BadClusterId(text.to_owned())),
        }
    }
}

impl TryFrom<String> for ClusterId {
    type Error = BadClusterId;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<ClusterId> for String {
    fn from(id: ClusterId) -> String {
        id.to_string()
    }
}
