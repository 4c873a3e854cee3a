//! The reads and writes of topics.
//!
//! A topic consists of several streams, its shards, and of groups whose members share them. Every
//! shard is assigned to one member of a group, which commits how far it has read. The entries
//! themselves are in the streams that [`shard_key`] names.

use bytes::Bytes;

use crate::codec::wire;
use crate::limits::{SESSION_MS, SHARDS_MAX};
use crate::refusal::{Refusal, check_key, check_name};
use crate::stream::operation::EntryId;

/// The key of the stream that is this shard of a topic: `orders[0]` for the first one of `orders`.
pub fn shard_key(topic: &[u8], shard: u32) -> Bytes {
    Bytes::from([topic, format!("[{shard}]").as_bytes()].concat())
}

/// The key of a queue's shard. The first one is the queue itself.
pub fn queue_shard_key(queue: &Bytes, shard: u32) -> Bytes {
    if shard == 0 { queue.clone() } else { shard_key(queue, shard) }
}

/// The inverse of [`shard_key`]; `None` for a key that has not the name of a shard.
pub fn split_shard(key: &Bytes) -> Option<(Bytes, u32)> {
    let (name, number) = key.strip_suffix(b"]")?.split_at(key.iter().rposition(|it| *it == b'[')?);
    let shard = str::from_utf8(&number[1..]).ok()?.parse().ok()?;
    (shard_key(name, shard) == *key).then(|| (key.slice(..name.len()), shard))
}

/// A write of a topic.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicWrite {
    /// Creates the topic with 1 to [`SHARDS_MAX`] shards. Returns `Int`: 1, or 0 if it exists with
    /// as many shards.
    Create { shards: u32 } = 1,
    /// A write of the group `name`, which defines the reply.
    Group { name: Bytes, write: TopicGroupWrite } = 2,
}

/// Where a group begins to read.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// After this id in every shard.
    After(EntryId) = 1,
    /// After one id for each shard; a shard without one is read from the beginning.
    AfterEach(Vec<EntryId>) = 2,
}

/// A write of a group, which is created with its first member.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicGroupWrite {
    /// Adds a member, or renews its session. Returns an `Array` of its shards, each an `Array` of
    /// the fields in [`TopicGroupWrite::SHARE`].
    Join {
        member: Bytes,
        /// The session timeout in milliseconds, within [`SESSION_MS`].
        session_ms: u64,
        /// Where a new group begins to read; `None`: the group must exist.
        start: Option<Start>,
    } = 1,
    /// Removes a member. Returns `Int`: 1, or 0 if there was none.
    Leave { member: Bytes } = 2,
    /// Commits how far shards have been read. Returns an `Array` of `Int`: 1, or 0 for a shard that
    /// has another owner by now.
    Commit { positions: Vec<Position> } = 3,
    /// Changes the position of the group, or creates it. Returns `Ok`; refused while the group has
    /// members.
    Seek { start: Start } = 4,
    /// Removes the group. Returns `Int`: 1, or 0 if there was none.
    Delete = 5,
}

/// How far a member has read a shard.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The number of the shard.
    pub shard: u32,
    /// The generation of the assignment.
    pub generation: u64,
    /// The last entry that is done. 0-0 changes nothing, and any other id before the last commit is
    /// refused.
    pub id: EntryId,
    /// Whether the member releases the shard.
    pub release: bool,
}

/// A read of a topic.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRead {
    /// Returns `Int`: the number of shards; `Nil` if the key does not hold a topic.
    Shards = 1,
    /// Returns a [`GroupDescription`](crate::operation::GroupDescription) of each group, by name.
    Groups = 2,
    /// Returns one group.
    Group { name: Bytes } = 3,
}

impl TopicGroupWrite {
    /// The fields of a shard in the reply to a join.
    pub const SHARE: &'static [&'static str] =
        &["shard", "stream", "generation", "position", "wanted"];
}

impl TopicRead {
    /// The fields of a member.
    pub const MEMBER: &'static [&'static str] = &["name", "shards", "idle"];

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        if let TopicRead::Group { name } = self { check_name(name) } else { Ok(()) }
    }
}

impl TopicWrite {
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
            TopicGroupWrite::Leave { member } => check_name(member),
            TopicGroupWrite::Commit { .. }
            | TopicGroupWrite::Seek { .. }
            | TopicGroupWrite::Delete => Ok(()),
        }
    }
}
