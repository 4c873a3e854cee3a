//! The limits on keys, values and replies. They are part of the deterministic state machine, so
//! every replica must enforce the same limits.

use std::ops::RangeInclusive;

/// The maximum length of a key, in bytes. The empty key is valid.
pub const KEY_BYTES_MAX: usize = flin_batch::KEY_BYTES_MAX;

/// The maximum length of the name of a producer, a topic's consumer group or a group member, in
/// bytes.
pub const NAME_BYTES_MAX: usize = 256;

/// The maximum length of a value, member or field in a single write, in bytes.
pub const VALUE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The maximum length of a string that is written in parts. Such a string can be built by setting
/// bits from feature level 3, and by any partial write from level 4.
pub const STRING_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The maximum length of a scan pattern, in bytes. It bounds the work of matching the pattern
/// against a key.
pub const PATTERN_BYTES_MAX: usize = 1024;

/// The maximum number of pairs or keys that one page of a scan examines, regardless of the
/// requested count.
pub const SCAN_COUNT_MAX: u32 = 10_000;

/// A page of pairs ends once it contains this many bytes of keys and values. It always has space
/// for at least one pair.
pub const PAGE_BYTES_MAX: usize = 1024 * 1024;

/// The maximum total size of the values in the reply to a multi-key read.
pub const REPLY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Once the replies to a batch of reads contain more than this many bytes of values, the remaining
/// reads are rejected. The client can retry those reads individually.
pub const RUN_REPLY_BYTES: usize = 4 * 1024 * 1024;

/// The maximum number of value bytes that a command can keep in memory, in addition to the size of
/// its own writes. This bounds the cost of a batch of small appends to large values.
pub const COMMAND_BYTES_MAX: usize = 128 * 1024 * 1024;

/// The maximum number of bytes that a transaction keeps in memory on its coordinator.
pub const TRANSACTION_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The maximum number of bytes that a transaction changes in one partition.
pub const PREPARE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The maximum number of shards in a topic, and of members in a consumer group.
pub const SHARDS_MAX: u32 = 256;

/// The maximum number of consumer groups per topic.
pub const GROUPS_MAX: u64 = 256;

/// The range of session timeouts that members of a topic's consumer group can request, in
/// milliseconds.
pub const SESSION_MS: RangeInclusive<u64> = 1_000..=3_600_000;
