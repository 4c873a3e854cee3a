//! Commands on topics.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("t.batch", -3, &[Write, DenyOom], Topic).over(ONE_KEY, Scope::PartitionEach).says("stream batch [ONCE producer sequence]", "Adds the entries of a compressed batch to a stream or shard; returns the first and the last of their consecutive ids."),
    command("t.commit", -6, &[Write, Fast], Topic).over(ONE_KEY, Scope::Key).says("topic group shard generation id [shard generation id ...]", "Stores the positions up to which shards are processed; returns for each 1, or 0 if another member owns it by now."),
    command("t.config", -2, &[Write], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream [MAX-LENGTH entries] [RETENTION-MS ms] [MAX-BYTES bytes] [COMPACT 0|1]", "Returns the limits of each shard, or changes them; 0 is no limit."),
    command("t.create", -3, &[Write, DenyOom], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic shards [MAX-LENGTH entries] [RETENTION-MS ms] [MAX-BYTES bytes] [COMPACT 0|1]", "Creates a topic; returns 1, or 0 if it exists with this number of shards."),
    command("t.delete", 2, &[Write], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream", "Removes a topic with its groups and shards; returns 1 or 0."),
    command("t.forget", 3, &[Write, Fast], Topic).over(ONE_KEY, Scope::Key).says("topic group", "Removes a group; returns 1 if it existed, else 0."),
    command("t.group", 3, &[ReadOnly], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic group", "Describes a group: its members, and the owner, position and lag of each shard."),
    command("t.groups", 2, &[ReadOnly], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic", "Describes all groups."),
    command("t.info", 2, &[ReadOnly], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream", "Describes the shards."),
    command("t.join", -4, &[Write, Fast], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic group member [SESSION ms] [START id|$]", "Joins a group, or renews the membership; returns the member's shards."),
    command("t.leave", 4, &[Write, Fast], Topic).over(ONE_KEY, Scope::Key).says("topic group member", "Ends a membership; returns 1 if there was one, else 0."),
    command("t.publish", -5, &[Write, DenyOom], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream entry-key [ONCE producer sequence] field value [field value ...]", "Adds an entry to the shard of this key, or to any shard if the key is empty; returns the stream and the id. An unknown name creates a stream, as with `XADD`."),
    command("t.read", -4, &[ReadOnly, Blocking, MovableKeys], Topic).over(Keys::BehindStreams, Scope::Key).says("[COUNT count] [BLOCK ms] STREAMS key [key ...] id [id ...]", "The same as `XREAD`, but batches stay compressed: each is an id, how many of its entries to skip, and the batch; the id is that of the first entry after those. There may be more entries than `COUNT`."),
    command("t.release", -6, &[Write, Fast], Topic).over(ONE_KEY, Scope::Key).says("topic group shard generation id [shard generation id ...]", "The same as `T.COMMIT`, and releases the shards for other members."),
    command("t.seek", 4, &[Write, Fast], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic group id|$", "Sets the position of a group without members to this id."),
    command("t.shards", 2, &[ReadOnly, Fast], Topic).over(ONE_KEY, Scope::PartitionEach).says("topic|stream", "Returns the names of the shards, in order."),
];
