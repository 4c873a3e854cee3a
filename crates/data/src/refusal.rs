//! The reasons for rejecting an operation, and the checks that all data types share.

use bytes::Bytes;
use flin_storage::ids::FeatureLevel;

use crate::codec::wire;
use crate::limits::{
    COMMAND_BYTES_MAX, GROUPS_MAX, KEY_BYTES_MAX, NAME_BYTES_MAX, PATTERN_BYTES_MAX,
    REPLY_BYTES_MAX, SESSION_MS, SHARDS_MAX, STRING_BYTES_MAX, VALUE_BYTES_MAX,
};

/// The reason why an operation is rejected. Every replica makes the same decision, and the
/// operation changes nothing.
///
/// Where Redis has an equivalent error, the message matches the Redis message without its error
/// code. The discriminants are sent between nodes.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[repr(u8)]
pub enum Refusal {
    /// A counter's value is not a 64-bit decimal integer.
    #[error("value is not an integer or out of range")]
    NotAnInteger = 1,
    /// An increment or decrement would overflow 64 bits.
    #[error("increment or decrement would overflow")]
    Overflow = 2,
    /// A key is longer than [`KEY_BYTES_MAX`].
    #[error("key exceeds maximum allowed size ({KEY_BYTES_MAX} bytes)")]
    KeyTooLong = 3,
    /// A value is, or would become, longer than [`VALUE_BYTES_MAX`].
    #[error("string exceeds maximum allowed size ({VALUE_BYTES_MAX} bytes)")]
    ValueTooLong = 4,
    /// A pattern is longer than [`PATTERN_BYTES_MAX`].
    #[error("pattern exceeds maximum allowed size ({PATTERN_BYTES_MAX} bytes)")]
    PatternTooLong = 5,
    /// An offset is negative.
    #[error("offset is out of range")]
    OffsetOutOfRange = 6,
    /// A time to live is too long, or is not positive where a positive value is required.
    #[error("invalid expire time")]
    InvalidExpire = 7,
    /// A batch contains another batch.
    #[error("a batch cannot hold another batch")]
    NestedBatch = 8,
    /// The writes of one command touch more than [`COMMAND_BYTES_MAX`] bytes of values.
    #[error("too much data in one batch (limit {COMMAND_BYTES_MAX} bytes), use smaller ones")]
    BatchTooLarge = 9,
    /// The reply would be larger than [`REPLY_BYTES_MAX`].
    #[error("reply exceeds maximum allowed size ({REPLY_BYTES_MAX} bytes), ask for less at a time")]
    ReplyTooLarge = 10,
    /// The key holds another data type.
    #[error("Operation against a key holding the wrong kind of value")]
    WrongType = 11,
    /// The value of a counter in a hash is not a 64-bit decimal integer.
    #[error("hash value is not an integer")]
    MemberNotAnInteger = 12,
    /// There is no such list or stream.
    #[error("no such key")]
    NoSuchKey = 13,
    /// The list has no value at the index.
    #[error("index out of range")]
    IndexOutOfRange = 14,
    /// A string is not a valid receipt.
    #[error("malformed receipt, it looks like 1048576-1 and comes with a leased message")]
    MalformedReceipt = 15,
    /// A queue setting, priority or duration is out of range.
    #[error("setting of a queue is out of range")]
    QueueSettingOutOfRange = 16,
    /// The queue has reached its maximum length.
    #[error("the queue is full")]
    QueueFull = 17,
    /// A string is not a valid entry id.
    #[error("Invalid stream ID specified as stream command argument")]
    MalformedEntryId = 18,
    /// The id of a new entry is not greater than the last one.
    #[error("The ID specified in XADD is equal or smaller than the target stream top item")]
    EntryIdTooSmall = 19,
    /// The stream has already used the greatest possible entry id.
    #[error("The stream has exhausted the last possible ID, unable to add more items")]
    EntryIdsExhausted = 20,
    /// A consumer group requires a stream, but the stream does not exist.
    #[error(
        "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use \
         the MKSTREAM option to create an empty stream automatically."
    )]
    NoStream = 21,
    /// There is no such consumer group.
    #[error("No such key or consumer group")]
    NoGroup = 22,
    /// A consumer group with this name already exists.
    #[error("Consumer Group name already exists")]
    GroupExists = 23,
    /// A transaction contains a read of a whole partition.
    #[error("this is not possible inside a transaction")]
    NotInBatch = 24,
    /// A topic would have no shards, or too many.
    #[error("a topic has from 1 to {SHARDS_MAX} shards")]
    ShardsOutOfRange = 25,
    /// The topic already exists with a different number of shards.
    #[error("the topic exists with another number of shards, which is fixed: delete it first")]
    ShardsAreFixed = 26,
    /// There is no such topic.
    #[error("no such topic, create it first")]
    NoTopic = 27,
    /// The consumer group has reached the maximum number of members.
    #[error("the group has {SHARDS_MAX} members, which is the most")]
    GroupFull = 28,
    /// The position of a consumer group cannot be changed while it has members.
    #[error("the group has members, which would go on where they are: let them leave first")]
    GroupInUse = 29,
    /// A session timeout is too short or too long.
    #[error("a session has from {} to {} milliseconds", SESSION_MS.start(), SESSION_MS.end())]
    SessionOutOfRange = 30,
    /// The name contains a hash tag, which would put all shards of the topic or queue in one
    /// partition.
    #[error(
        "a name with a {{ cannot have shards, because all would be in one partition: use a name \
         without it"
    )]
    TagWithShards = 31,
    /// A producer has already sent a greater sequence number.
    #[error(
        "this producer has sent a greater number before, so whether this one was added is not \
         known: send one after the other"
    )]
    SequenceTooSmall = 32,
    /// The topic has reached the maximum number of consumer groups.
    #[error("the topic has {GROUPS_MAX} groups, which is the most: remove one")]
    TooManyGroups = 33,
    /// A name is longer than [`NAME_BYTES_MAX`].
    #[error("name exceeds maximum allowed size ({NAME_BYTES_MAX} bytes)")]
    NameTooLong = 34,
    /// The number of shards of a queue cannot be reduced.
    #[error(
        "a queue can get more shards but not fewer, because they may hold messages: empty and \
         delete it with Q.DELETE first"
    )]
    FewerShards = 35,
    /// A message is addressed to a shard, but the queue is not sharded any more.
    #[error("the queue was deleted meanwhile, send the message again")]
    NoShard = 36,
    /// The operation would affect only the first shard of a queue that has several.
    #[error(
        "a queue with several shards cannot expire or be replaced: remove it with Q.DELETE, or use \
         PERSIST before you add shards"
    )]
    SpreadQueue = 37,
    /// A compressed batch must be sent to a specific shard of a topic.
    #[error("a batch goes to one shard, and this topic has several: name the one, as in orders[0]")]
    BatchNeedsShard = 38,
    /// A transaction has locked a key that this write or an earlier write uses. Nodes retry the
    /// write for a few seconds.
    #[error("a key is locked by a transaction that has not finished")]
    Locked = 39,
    /// The sum of two infinite scores is undefined.
    #[error("resulting score is not a number (NaN)")]
    ScoreNotANumber = 40,
    /// A string is not a valid floating-point number.
    #[error("value is not a valid float")]
    NotAFloat = 45,
    /// The value of a field is not a floating-point number.
    #[error("hash value is not a float")]
    MemberNotAFloat = 46,
    /// Incrementing a floating-point counter would produce a non-finite result.
    #[error("increment would produce NaN or Infinity")]
    FloatOverflow = 47,
    /// The increment of a field is not finite.
    #[error("value is NaN or Infinity")]
    InfiniteIncrement = 48,
    /// A string does not have a HyperLogLog header.
    #[error("Key is not a valid HyperLogLog string value.")]
    NotAHyperLogLog = 49,
    /// A HyperLogLog has too few or too many registers.
    #[error("Corrupted HLL object detected")]
    CorruptHyperLogLog = 50,
    /// A stream's new last id is smaller than the id of an existing entry.
    #[error("The ID specified in XSETID is smaller than the target stream top item")]
    LastIdBeforeEntry = 51,
    /// A stream's new last id is smaller than the id of a deleted entry.
    #[error("The ID specified in XSETID is smaller than current max_deleted_entry_id")]
    LastIdBeforeDeleted = 52,
    /// A stream would have more entries than were ever added.
    #[error("The entries_added specified in XSETID is smaller than the target stream length")]
    TooFewEntriesAdded = 53,
    /// A key in database 0 starts with another database's prefix.
    #[error("the key begins with bytes that are reserved for numbered databases")]
    ReservedKey = 65,
    /// A field's name collides with the space where its hash stores expiry times.
    #[error("a field has a name that is reserved in hashes whose fields expire")]
    ReservedField = 66,
    /// A restore has started and has not finished.
    #[error(
        "a backup is being restored: wait for it, repeat it if it was interrupted, or abandon it \
         with FLUSHALL"
    )]
    Restoring = 80,
    /// The write requires a feature level that the cluster has not reached.
    #[error("this needs version 0.4.0 on all nodes: finish the upgrade, and finalize it")]
    NeedsUpgrade = 81,
    /// A message would expire before its delay has elapsed.
    #[error(
        "the message would expire before its delay is over: use a shorter DELAY, or a longer TTL \
         or retention-ms"
    )]
    DelayOutlastsTtl = 82,
    /// Adding shards would split FIFO groups across shards, or assign ids to other shards.
    #[error(
        "shards cannot be added while the queue has messages of groups, dead ones included: stop \
         the producers until it has none. The same applies to messages with an ID"
    )]
    GroupsFixShards = 83,
    /// Several shards have a message with this id.
    #[error("several shards have a message with this id, and none was removed")]
    AmbiguousId = 84,
    /// A consumer group would skip entries that do not exist yet.
    #[error("the position is beyond the end of the shard, so the group would skip entries to come")]
    PositionBeyondEnd = 85,
    /// A commit would move a consumer group's position backwards.
    #[error("the group has committed a later position: use T.SEEK to go back")]
    PositionBehindGroup = 86,
    /// The request names more messages than one operation can remove.
    #[error("at most 1000 messages can be removed at a time")]
    TooManyIds = 87,
    /// A string would become longer than [`STRING_BYTES_MAX`].
    #[error("string exceeds maximum allowed size ({STRING_BYTES_MAX} bytes)")]
    StringTooLong = 88,
    /// The cluster is a standby that follows another cluster.
    #[error("this cluster is a standby, and serves no clients until it is promoted")]
    Standby = 89,
    /// The cluster is handing its clients over to its standby.
    #[error("this cluster is demoted, and serves no clients: use the one that replaces it")]
    Demoted = 90,
    /// The request requires feature level 5, which the cluster has not reached.
    #[error("this needs version 0.5.0 on all nodes: finish the upgrade, and finalize it")]
    NeedsLevel5 = 91,
    /// A job has an empty id, or needs an id and has none.
    #[error(
        "an ID must not be empty, and a job that is unique or replaces another one needs an ID"
    )]
    MissingJobId = 92,
    /// A schedule's payload is longer than
    /// [`SCHEDULE_PAYLOAD_BYTES_MAX`](crate::operation::SCHEDULE_PAYLOAD_BYTES_MAX).
    #[error("schedule-payload exceeds maximum allowed size (65536 bytes)")]
    SchedulePayloadTooLong = 93,
    /// A queue's lease limit would leave its shards without any leases.
    #[error("max-leased must be 0 or at least the number of shards, because the shards share it")]
    FewerLeasesThanShards = 94,
    /// The request has more jobs than one operation can add.
    #[error("at most 1000 messages can be added at a time")]
    TooManyJobs = 95,
    /// A worker's lease request arrived after one with a greater sequence number.
    #[error("this worker has sent a greater sequence number before: give each worker its own name")]
    StaleTake = 96,
    /// The request requires feature level 6, which the cluster has not reached.
    #[error("this needs version 0.6.0 on all nodes: finish the upgrade, and finalize it")]
    NeedsLevel6 = 100,
    /// The operation would remove a topic's key and leave its shards behind.
    #[error("a topic cannot expire, be replaced or be deleted like a key: remove it with T.DELETE")]
    TopicHasShards = 101,
    /// A job would have to be checked against more messages than one operation examines.
    #[error("more than 1000 messages have this ID: remove them with Q.CANCEL first")]
    TooManyWithId = 102,
    /// The partition's removal log cannot tell whether a watched, absent key has existed.
    #[error(
        "Transaction discarded because it is unknown whether a watched key has existed in the \
         meantime: its database was flushed, the time was reset, or more than 65536 keys were \
         removed from its partition. Run WATCH and the transaction again"
    )]
    WatchUnknown = 103,
}

impl Refusal {
    /// Returns the Redis-compatible error reply for the command `name`, which must be in lower
    /// case.
    pub fn error_for(&self, name: &str) -> String {
        match self {
            Refusal::InvalidExpire => format!("ERR {self} in '{name}' command"),
            Refusal::CorruptHyperLogLog => format!("INVALIDOBJ {self}"),
            Refusal::WrongType | Refusal::NotAHyperLogLog => format!("WRONGTYPE {self}"),
            Refusal::Locked | Refusal::Standby | Refusal::Demoted => format!("TRYAGAIN {self}"),
            Refusal::Restoring => format!("LOADING {self}"),
            Refusal::WatchUnknown => format!("EXECABORT {self}"),
            Refusal::QueueFull => format!("QUEUEFULL {self}"),
            Refusal::NoGroup => format!("NOGROUP {self}"),
            Refusal::GroupExists => format!("BUSYGROUP {self}"),
            _ => format!("ERR {self}"),
        }
    }
}

/// Rejects a request that requires a higher feature level than the `current` one.
pub fn check_level(current: FeatureLevel, required: FeatureLevel) -> Result<(), Refusal> {
    match required {
        _ if current >= required => Ok(()),
        FeatureLevel::FIFTH => Err(Refusal::NeedsLevel5),
        FeatureLevel::SIXTH => Err(Refusal::NeedsLevel6),
        _ => Err(Refusal::NeedsUpgrade),
    }
}

/// Rejects a key that is too long.
pub fn check_key(key: &(impl AsRef<[u8]> + ?Sized)) -> Result<(), Refusal> {
    if key.as_ref().len() > KEY_BYTES_MAX { Err(Refusal::KeyTooLong) } else { Ok(()) }
}

pub(crate) fn check_name(name: &Bytes) -> Result<(), Refusal> {
    if name.len() > NAME_BYTES_MAX { Err(Refusal::NameTooLong) } else { Ok(()) }
}

pub(crate) fn check_pattern(pattern: &Bytes) -> Result<(), Refusal> {
    if pattern.len() > PATTERN_BYTES_MAX { Err(Refusal::PatternTooLong) } else { Ok(()) }
}

pub(crate) fn check_value(value: &(impl AsRef<[u8]> + ?Sized)) -> Result<(), Refusal> {
    if value.as_ref().len() > VALUE_BYTES_MAX { Err(Refusal::ValueTooLong) } else { Ok(()) }
}

/// Rejects a key or value that is too long.
pub fn check_pair(key: &[u8], value: &[u8]) -> Result<(), Refusal> {
    check_key(key).and_then(|()| check_value(value))
}
