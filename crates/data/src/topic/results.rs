//! The result types of topic operations.

use bytes::Bytes;

use crate::reply::Reply;
use crate::reply_form::reply_array;
use crate::stream::operation::EntryId;

/// A shard assignment, which a member receives when it joins a consumer group.
#[derive(Debug, PartialEq)]
pub struct AssignedShard {
    /// The shard number.
    pub shard: u32,
    /// The key of the shard's stream.
    pub stream: Bytes,
    /// The generation of the assignment, which commits must include.
    pub generation: u64,
    /// The id of the last committed entry.
    pub position: EntryId,
    /// Whether another member is waiting for the owner to release the shard.
    pub wanted: bool,
}
reply_array! { AssignedShard: shard, stream, generation, position, wanted }

/// A consumer group of a topic.
#[derive(Debug, PartialEq)]
pub struct GroupDescription {
    /// The consumer group's name.
    pub name: Bytes,
    /// The members, in the order in which they joined.
    pub members: Vec<MemberDescription>,
    /// All of the topic's shards, ordered by number.
    pub shards: Vec<ShardDescription>,
}
reply_array! { GroupDescription: name, members, shards }

/// A member of a consumer group.
#[derive(Debug, PartialEq)]
pub struct MemberDescription {
    /// The member's name.
    pub name: Bytes,
    /// The number of shards that the member reads.
    pub shards: u32,
    /// The time since the member's last request.
    pub idle_ms: u64,
}
reply_array! { MemberDescription: name, shards, idle_ms }

/// A shard's owner and read position within a consumer group.
#[derive(Debug, PartialEq)]
pub struct ShardDescription {
    /// The shard number.
    pub shard: u32,
    /// The name of the member that reads the shard, if any.
    pub owner: Option<Bytes>,
    /// The id of the last committed entry.
    pub position: EntryId,
}
reply_array! { ShardDescription: shard, owner, position }
