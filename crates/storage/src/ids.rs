//! Defines Flin's ids as newtypes, so that they cannot be mixed up.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The maximum number of partitions in a cluster.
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
    /// The id of a node, which is one process with one data directory. The id is stored with the
    /// data and is never reused, so a node with an empty disk gets a new id. Zero is not a valid
    /// id.
    NodeId(u64)
}
number! {
    /// The id of a Raft group's replica on a node. The meta group assigns a new id each time it
    /// places a replica and never reuses ids, so a message for a removed replica cannot reach its
    /// successor. Zero is not a valid id.
    ReplicaId(u64)
}
number! {
    /// The id of a partition, in `0..partitions`. A partition is a range of hash slots, and is
    /// owned by one Raft group at a time.
    PartitionId(u16)
}
number! {
    /// The id of a Raft group, which is either [`GroupId::META`] or a group that owns partitions.
    /// Ids are never reused.
    GroupId(u16)
}
number! {
    /// The id of one attempt to hand over partitions from one Raft group to another. The meta group
    /// assigns ids in ascending order, starting at 1.
    HandoverId(u64)
}
number! {
    /// The position of an entry in a group's replicated log. The first real entry has index 6 (see
    /// [`crate::log::INITIAL_INDEX`]).
    LogIndex(u64)
}
number! {
    /// A Raft term.
    Term(u64)
}
number! {
    /// A feature level (see [`crate::feature_level`]). It also serves as the format version in a
    /// data directory's identity.
    FeatureLevel(u32)
}
number! {
    /// A time in milliseconds since the Unix epoch. Inside a state machine, timestamps always come
    /// from commands and never from the local clock.
    Timestamp(u64)
}

impl GroupId {
    /// The group that stores the state of the cluster.
    pub const META: GroupId = GroupId(0);

    /// Returns the partition whose [`PartitionId::first_group`] is this group. Returns `None` for
    /// the meta group, and for groups that were created later.
    pub fn first_partition(self) -> Option<PartitionId> {
        self.0.checked_sub(1).filter(|number| *number < PARTITIONS_MAX).map(PartitionId)
    }
}

impl PartitionId {
    /// Returns the Raft group that owns this partition when a cluster is created, and for as long
    /// as the cluster's feature level is below 3.
    pub fn first_group(self) -> GroupId {
        GroupId(self.0 + 1)
    }
}

impl LogIndex {
    /// Returns the next index.
    pub fn next(self) -> LogIndex {
        LogIndex(self.0 + 1)
    }
}

impl Timestamp {
    /// Returns this time plus `ms` milliseconds, saturating at the maximum timestamp.
    pub fn plus_ms(self, ms: u64) -> Timestamp {
        Timestamp(self.0.saturating_add(ms))
    }
}

/// The id of a cluster, which is 128 random bits formatted like a UUID. It is stored with the data,
/// so that nodes from different clusters reject each other.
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

/// The error for a string that is not a valid cluster id.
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
