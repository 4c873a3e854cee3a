//! The typed reads and writes of a partition and their replies, with a versioned binary encoding.
//!
//! Operations do not carry the current time: a relative time to live stays relative until the
//! command's timestamp is added to it when it is applied. Everything in this module is persisted in
//! logs and sent between nodes, so variant numbers are never reused and fields keep their order.
//! The `codec` module describes how a declaration is encoded.

mod keys;
mod read;
mod waiter;
mod write;

pub use read::{Read, TtlUnit};
pub use waiter::{WaitFor, WaiterId, WaiterRequest, WaiterStep};
pub use write::Write;

pub use crate::database::operation::{Browse, CLOCK_TOLERANCE_MS, DatabaseRead, DatabaseWrite};
pub use crate::database::results::{BrowsePage, BrowseRow};
pub use crate::json::operation::{JsonWrite, Splice};
pub use crate::keys::Kind;
pub use crate::limits::{
    COMMAND_BYTES_MAX, GROUPS_MAX, KEY_BYTES_MAX, NAME_BYTES_MAX, PAGE_BYTES_MAX,
    PATTERN_BYTES_MAX, PREPARE_BYTES_MAX, REPLY_BYTES_MAX, RUN_REPLY_BYTES, SCAN_COUNT_MAX,
    SESSION_MS, SHARDS_MAX, STRING_BYTES_MAX, TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX,
};
pub use crate::list::operation::{End, ListRead, ListWrite};
pub use crate::members::operation::{MemberPart, MembersRead, MembersWrite};
pub use crate::queue::cron::{Cron, InvalidCron};
pub use crate::queue::inspection::{Inspection, MessagePosition, MessageState, REASON_START_BYTES};
pub use crate::queue::job::{Job, SCHEDULE_PAYLOAD_BYTES_MAX, ScheduleChange, Taker, Uniqueness};
pub use crate::queue::operation::{
    MESSAGES_MAX, Message, PRIORITY_MAX, QueueRead, QueueWrite, Receipt,
};
pub use crate::queue::results::{
    AddOutcome, Added, LeaseTerms, MessageDescription, MessagePage, QueueConfiguration,
    QueueLengths, QueueMessage, Redriven,
};
pub use crate::queue::settings::{QUEUE_MS_MAX, QUEUE_SHARDS_MAX, QueueSetting, QueueSettings};
pub use crate::refusal::{Refusal, check_key, check_level, check_pair};
pub use crate::reply::{KeyPage, PairPage, Reply};
pub use crate::sorted_set::operation::{
    AddCondition, Boundary, SortedRange, SortedSetRead, SortedSetWrite,
};
pub use crate::sorted_set::score::{Score, scored_members};
pub use crate::stream::operation::{
    Claim, ConsumerGroupWrite, DeliveryTime, ENTRIES_MAX, EntryId, NewEntryId, Producer,
    STREAM_LIMITS, StartPosition, StreamRead, StreamWrite, Trim, TrimStrategy,
};
pub use crate::stream::results::{StreamEntry, StreamGroup, StreamSummary};
pub use crate::string::bitmap::{BitField, BitFieldAction, BitRange, Overflow};
pub use crate::string::content::{BitmapRead, StringWrite};
pub use crate::string::float::LongDouble;
pub use crate::string::hyperloglog::HyperLogLog;
pub use crate::string::operation::{Condition, ExpireCondition, ExpireTime, Expiry};
pub use crate::topic::operation::{
    Position, Start, TopicGroupWrite, TopicRead, TopicWrite, queue_shard_key, shard_key,
    split_shard,
};
pub use crate::topic::results::{
    AssignedShard, GroupDescription, MemberDescription, ShardDescription,
};
