//! The limits of keys, values and replies. They are part of the deterministic state machine: every
//! replica has to apply the same.

use std::ops::RangeInclusive;

/// The longest key, in bytes. An empty key is a key.
pub const KEY_BYTES_MAX: usize = flin_batch::KEY_BYTES_MAX;

/// The longest name of a producer, of a topic's group and of its members, in bytes.
pub const NAME_BYTES_MAX: usize = 256;

/// The longest value, member or field that is written at once, in bytes.
pub const VALUE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The longest string that is written in parts: by setting bits from feature level 3 on, and in any
/// way from level 4 on.
pub const STRING_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The longest pattern of a scan, in bytes; it bounds the work of matching it with a key.
pub const PATTERN_BYTES_MAX: usize = 1024;

/// The most pairs or keys that one page of a scan examines, whatever the request says.
pub const SCAN_COUNT_MAX: u32 = 10_000;

/// A page of pairs ends once it holds this many bytes of keys and values; it holds at least one
/// pair.
pub const PAGE_BYTES_MAX: usize = 1024 * 1024;

/// The most bytes of values in the reply to one read of several keys.
pub const REPLY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Once the replies to a run of reads hold more bytes of values, the rest of the run is refused.
/// The client can send those reads again, each by itself.
pub const RUN_REPLY_BYTES: usize = 4 * 1024 * 1024;

/// The most bytes of values that the writes of one command keep in memory beyond their own size,
/// which bounds what a batch of small appends to large values can cost.
pub const COMMAND_BYTES_MAX: usize = 128 * 1024 * 1024;

/// The most bytes that a transaction keeps in memory on its coordinator.
pub const TRANSACTION_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The most bytes that a transaction changes in one partition.
pub const PREPARE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The most shards of a topic, and the most members of a group.
pub const SHARDS_MAX: u32 = 256;

/// The most groups of a topic.
pub const GROUPS_MAX: u64 = 256;

/// The session timeouts that members of a topic's group can ask for, in milliseconds.
pub const SESSION_MS: RangeInclusive<u64> = 1_000..=3_600_000;
