//! Defines the read and write operations on topics.
//!
//! A topic consists of several streams, called shards, and of consumer groups whose members share
//! them. Within a group, every shard is assigned to one member, which commits its read position.
//! The entries themselves are stored in the streams named by [`shard_key`].

use bytes::Bytes;
use flin_storage::ids::FeatureLevel;

use crate::codec::wire;
use crate::limits::{SESSION_MS, SHARDS_MAX};
use crate::refusal::{Refusal, check_key, check_name};
use crate::stream::operation::EntryId;

/// Returns the key of the stream that stores a topic's shard. For example, the first shard of
/// `orders` is `orders[0]`.
pub fn shard_key(topic: &[u8], shard: u32) -> Bytes {
    Bytes::from([topic, format!("[{shard}]").as_bytes()].concat())
}

/// Returns the key of a queue's shard. The first shard is the queue itself.
pub fn queue_shard_key(queue: &Bytes, shard: u32) -> Bytes {
    if shard == 0 { queue.clone() } else { shard_key(queue, shard) }
}

/// Splits a key created by [`shard_key`] into its name and shard number. Returns `None` if the key
/// is not a shard name.
pub fn split_shard(key: &Bytes) -> Option<(Bytes, u32)> {
    let (name, number) =
        key.strip_suffix(b"]")?.split_at(key.iter().rposition(|byte| *byte == b'[')?);
    let shard = str::from_utf8(&number[1..]).ok()?.parse().ok()?;
    (shard_key(name, shard) == *key).then(|| (key.slice(..name.len()), shard))
}

/// A write operation on a topic.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicWrite {
    /// Creates the topic with 1 to [`SHARDS_MAX`] shards. Returns `Int`: 1, or 0 if it already
    /// exists with the same number of shards.
    Create { shards: u32 } = 1,
    /// Modifies the consumer group `name`. The inner write defines the reply.
    Group { name: Bytes, write: TopicGroupWrite } = 2,
    /// Removes the topic and its consumer groups. The sender must have removed the shards. Returns
    /// `Int`: 1, or 0 if the topic did not exist.
    Delete = 3,
}

/// The position at which a consumer group starts reading.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// After this id in every shard.
    After(EntryId) = 1,
    /// After a separate id for each shard. A shard without an id is read from the beginning.
    AfterEach(Vec<EntryId>) = 2,
}

/// A write operation on a topic's consumer group. A group is created when its first member joins.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicGroupWrite {
    /// Adds a member or renews its session. Returns an `Array` of the member's shards, each of
    /// which is an `Array` of the fields in [`TopicGroupWrite::ASSIGNMENT_FIELDS`].
    Join {
        member: Bytes,
        /// The session timeout in milliseconds, within [`SESSION_MS`].
        session_ms: u64,
        /// The position at which a new group starts reading, or `None` if the group must already
        /// exist.
        start: Option<Start>,
    } = 1,
    /// Removes a member. Returns `Int`: 1, or 0 if it did not exist.
    Leave { member: Bytes } = 2,
    /// Commits the read positions of shards. Returns an `Array` with an `Int` for each shard: 1, or
    /// 0 if the sender no longer owns the shard.
    Commit { positions: Vec<Position> } = 3,
    /// Changes the group's position, creating the group if necessary. Returns `Ok`. The write is
    /// rejected while the group has members.
    Seek { start: Start } = 4,
    /// Removes the group. Returns `Int`: 1, or 0 if it did not exist.
    Delete = 5,
    /// Renews a member's session, and stops assigning shards to the member until it leaves. The
    /// member keeps the shards that it owns. With `cancel`, the member gets shards again. Returns
    /// `Int`: 1, or 0 if the member does not exist.
    Drain { member: Bytes, cancel: bool } = 6,
}

/// A member's read position in a shard.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The shard number.
    pub shard: u32,
    /// The generation of the assignment.
    pub generation: u64,
    /// The id of the last entry that has been processed. 0-0 leaves the position unchanged, and any
    /// other id before the last commit is rejected.
    pub id: EntryId,
    /// Whether the member releases the shard.
    pub release: bool,
}

/// A read operation on a topic.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRead {
    /// Returns `Int`: the number of shards, or `Nil` if the key does not hold a topic.
    Shards = 1,
    /// Returns a [`GroupDescription`](crate::operation::GroupDescription) for each consumer group,
    /// ordered by name.
    Groups = 2,
    /// Returns the description of a single consumer group.
    Group { name: Bytes } = 3,
}

impl TopicGroupWrite {
    /// The fields that describe a shard in the reply to a join.
    pub const ASSIGNMENT_FIELDS: &'static [&'static str] =
        &["shard", "stream", "generation", "position", "wanted"];
}

impl TopicRead {
    /// The fields that describe a member.
    pub const MEMBER: &'static [&'static str] = &["name", "shards", "idle"];

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        if let TopicRead::Group { name } = self { check_name(name) } else { Ok(()) }
    }
}

impl TopicWrite {
    /// Returns the lowest feature level of a log entry that may contain this write.
    pub fn required_level(&self) -> FeatureLevel {
        match self {
            TopicWrite::Group { write: TopicGroupWrite::Drain { .. }, .. } => FeatureLevel::FIFTH,
            TopicWrite::Delete => FeatureLevel::SIXTH,
            _ => FeatureLevel::FIRST,
        }
    }

    pub(crate) fn grows(&self) -> bool {
        matches!(self, TopicWrite::Create { .. })
    }

    pub(crate) fn check(&self, key: &[u8]) -> Result<(), Refusal> {
        match self {
            TopicWrite::Create { .. } if key.contains(&b'{') => Err(Refusal::TagWithShards),
            TopicWrite::Create { shards } if (1..=SHARDS_MAX).contains(shards) => {
                check_key(&shard_key(key, SHARDS_MAX))
            }
            TopicWrite::Create { .. } => Err(Refusal::ShardsOutOfRange),
            TopicWrite::Group { name, write } => check_name(name).and_then(|()| write.check()),
            TopicWrite::Delete => Ok(()),
        }
    }
}

impl TopicGroupWrite {
    fn check(&self) -> Result<(), Refusal> {
        match self {
            TopicGroupWrite::Join { member, session_ms, .. } => {
                check_name(member)?;
                let allowed = SESSION_MS.contains(session_ms);
                if allowed { Ok(()) } else { Err(Refusal::SessionOutOfRange) }
            }
            TopicGroupWrite::Leave { member } | TopicGroupWrite::Drain { member, .. } => {
                check_name(member)
            }
            TopicGroupWrite::Commit { .. }
            | TopicGroupWrite::Seek { .. }
            | TopicGroupWrite::Delete => Ok(()),
        }
    }
}
