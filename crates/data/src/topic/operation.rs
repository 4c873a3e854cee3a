//! The reads and writes of topics.
//!
//! A topic consists of several streams, its shards, and of groups whose members share them. Every shard is assigned to one member of
//! a group, which commits how far it has read. The entries themselves are in the streams that [`shard_key`] names.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_bytes, put_varint};
use crate::limits::{SESSION_MS, SHARDS_MAX};
use crate::refusal::{Refusal, check_key, check_name};
use crate::stream::operation::{EntryId, ID_BYTES, put_ids, take_ids};

/// The key of the stream that is this shard of a topic: `orders[0]` for the first one of `orders`.
pub fn shard_key(topic: &[u8], shard: u32) -> Bytes {
    Bytes::from([topic, format!("[{shard}]").as_bytes()].concat())
}

/// A write of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicWrite {
    /// Creates the topic. Returns `Int`: 1, or 0 if it exists with as many shards.
    Create {
        /// From 1 to [`SHARDS_MAX`].
        shards: u32,
    },
    /// A write of a group.
    Group {
        /// Its name.
        name: Bytes,
        /// The write, which defines the reply.
        write: TopicGroupWrite,
    },
}

/// Where a group begins to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// After this id in every shard.
    After(EntryId),
    /// After one id for each shard; a shard without one is read from the beginning.
    AfterEach(Vec<EntryId>),
}

/// A write of a group, which is created with its first member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicGroupWrite {
    /// Adds a member, or renews its session. Returns an `Array` of its shards, each an `Array` of the fields in
    /// [`TopicGroupWrite::SHARE`].
    Join {
        /// The name of the member.
        member: Bytes,
        /// The session timeout in milliseconds, within [`SESSION_MS`].
        session_ms: u64,
        /// Where a new group begins to read; `None`: the group must exist.
        start: Option<Start>,
    },
    /// Removes a member. Returns `Int`: 1, or 0 if there was none.
    Leave {
        /// The name of the member.
        member: Bytes,
    },
    /// Commits how far shards have been read. Returns an `Array` of `Int`: 1, or 0 for a shard that has another owner by now.
    Commit {
        /// The committed position of each shard.
        positions: Vec<Position>,
    },
    /// Changes the position of the group, or creates it. Returns `Ok`; refused while the group has members.
    Seek {
        /// Where it continues to read.
        start: Start,
    },
    /// Removes the group. Returns `Int`: 1, or 0 if there was none.
    Delete,
}

/// How far a member has read a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The number of the shard.
    pub shard: u32,
    /// The generation of the assignment.
    pub generation: u64,
    /// The last entry that is done. A commit never moves back, so 0-0 changes nothing.
    pub id: EntryId,
    /// Whether the member releases the shard.
    pub release: bool,
}

/// A read of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRead {
    /// Returns `Int`: the number of shards; `Nil` if the key does not hold a topic.
    Shards,
    /// Returns an `Array` of groups by name, each an `Array` of its name, its members and its shards. Those are an `Array` each of the
    /// fields in [`TopicRead::MEMBER`] and [`TopicRead::SHARD`].
    Groups,
    /// Returns one group.
    Group {
        /// Its name.
        name: Bytes,
    },
}

impl TopicGroupWrite {
    /// The fields of a shard in the reply to a join.
    pub const SHARE: &'static [&'static str] =
        &["shard", "stream", "generation", "position", "wanted"];
}

impl TopicRead {
    /// The fields of a member.
    pub const MEMBER: &'static [&'static str] = &["name", "shards", "idle"];

    /// The fields of a shard.
    pub const SHARD: &'static [&'static str] = &["shard", "owner", "position"];

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        if let TopicRead::Group { name } = self { check_name(name) } else { Ok(()) }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            TopicRead::Shards => out.push(1),
            TopicRead::Groups => out.push(2),
            TopicRead::Group { name } => {
                out.push(3);
                put_bytes(out, name);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of a topic");
        Ok(match input.byte()? {
            1 => TopicRead::Shards,
            2 => TopicRead::Groups,
            3 => TopicRead::Group { name: input.bytes()? },
            _ => return Err(error),
        })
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

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            TopicWrite::Create { shards } => {
                out.push(1);
                put_varint(out, u64::from(*shards));
            }
            TopicWrite::Group { name, write } => {
                out.push(2);
                put_bytes(out, name);
                write.put(out);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a topic");
        Ok(match input.byte()? {
            1 => TopicWrite::Create { shards: input.small()? },
            2 => TopicWrite::Group { name: input.bytes()?, write: TopicGroupWrite::take(input)? },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        40 + match self {
            TopicWrite::Create { .. } => 0,
            TopicWrite::Group { name, write } => {
                name.len()
                    + match write {
                        TopicGroupWrite::Join { member, start, .. } => {
                            member.len() + start.as_ref().map_or(0, Start::size_hint)
                        }
                        TopicGroupWrite::Leave { member } => member.len(),
                        TopicGroupWrite::Commit { positions } => positions.len() * POSITION_BYTES,
                        TopicGroupWrite::Seek { start } => start.size_hint(),
                        TopicGroupWrite::Delete => 0,
                    }
            }
        }
    }
}

/// The most bytes that a position takes in a command.
const POSITION_BYTES: usize = 16 + ID_BYTES;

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

    fn put(&self, out: &mut Vec<u8>) {
        match self {
            TopicGroupWrite::Join { member, session_ms, start } => {
                out.push(1);
                put_bytes(out, member);
                put_varint(out, *session_ms);
                out.push(u8::from(start.is_some()));
                start.iter().for_each(|start| start.put(out));
            }
            TopicGroupWrite::Leave { member } => {
                out.push(2);
                put_bytes(out, member);
            }
            TopicGroupWrite::Commit { positions } => {
                out.push(3);
                put_varint(out, positions.len() as u64);
                positions.iter().for_each(|position| position.put(out));
            }
            TopicGroupWrite::Seek { start } => {
                out.push(4);
                start.put(out);
            }
            TopicGroupWrite::Delete => out.push(5),
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a topic's group");
        Ok(match input.byte()? {
            1 => {
                let (member, session_ms) = (input.bytes()?, input.varint()?);
                let start = if input.flag()? { Some(Start::take(input)?) } else { None };
                TopicGroupWrite::Join { member, session_ms, start }
            }
            2 => TopicGroupWrite::Leave { member: input.bytes()? },
            3 => TopicGroupWrite::Commit { positions: input.items(Position::take)? },
            4 => TopicGroupWrite::Seek { start: Start::take(input)? },
            5 => TopicGroupWrite::Delete,
            _ => return Err(error),
        })
    }
}

impl Start {
    fn size_hint(&self) -> usize {
        match self {
            Start::After(_) => ID_BYTES,
            Start::AfterEach(ids) => ids.len() * ID_BYTES,
        }
    }

    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Start::After(id) => {
                out.push(1);
                id.put(out);
            }
            Start::AfterEach(ids) => {
                out.push(2);
                put_ids(out, ids);
            }
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("start of a group");
        Ok(match input.byte()? {
            1 => Start::After(EntryId::take(input)?),
            2 => Start::AfterEach(take_ids(input)?),
            _ => return Err(error),
        })
    }
}

impl Position {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.shard));
        put_varint(out, self.generation);
        self.id.put(out);
        out.push(u8::from(self.release));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let (shard, generation) = (input.small()?, input.varint()?);
        Ok(Position { shard, generation, id: EntryId::take(input)?, release: input.flag()? })
    }
}
