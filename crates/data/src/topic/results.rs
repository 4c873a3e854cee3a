//! The results of operations on topics.

use bytes::Bytes;

use crate::reply::Reply;
use crate::reply_form::reply_array;
use crate::stream::operation::EntryId;

/// A shard as its owner gets it when it joins a group.
#[derive(Debug, PartialEq)]
pub struct AssignedShard {
    /// The number of the shard.
    pub shard: u32,
    /// Its key.
    pub stream: Bytes,
    /// The generation of the assignment, which commits have to name.
    pub generation: u64,
    /// The id of the last committed entry.
    pub position: EntryId,
    /// Whether another member waits for the owner to release it.
    pub wanted: bool,
}
reply_array! { AssignedShard: shard, stream, generation, position, wanted }

/// A consumer group of a topic.
#[derive(Debug, PartialEq)]
pub struct GroupDescription {
    /// Its name.
    pub name: Bytes,
    /// Its members, in the order in which they joined.
    pub members: Vec<MemberDescription>,
    /// All shards of the topic, by number.
    pub shards: Vec<ShardDescription>,
}
reply_array! { GroupDescription: name, members, shards }

/// A member of a consumer group.
#[derive(Debug, PartialEq)]
pub struct MemberDescription {
    /// Its name.
    pub name: Bytes,
    /// How many shards it reads.
    pub shards: u32,
    /// The time since its last request.
    pub idle_ms: u64,
}
reply_array! { MemberDescription: name, shards, idle_ms }

/// Which member of a group reads a shard, and how far the group has read it.
#[derive(Debug, PartialEq)]
pub struct ShardDescription {
    /// The number of the shard.
    pub shard: u32,
    /// The name of that member, if there is one.
    pub owner: Option<Bytes>,
    /// The id of the last committed entry.
    pub position: EntryId,
}
reply_array! { ShardDescription: shard, owner, position }
