//! Defines the read and write operations on streams, using Redis terminology.
//!
//! A stream stores entries in insertion order. Readers specify the id after which they want to
//! read, and reading does not remove anything. A consumer group shares a stream's entries among its
//! consumers. Each entry is delivered to one consumer and remains pending until that consumer
//! acknowledges it.

mod read;
mod write;

pub use read::StreamRead;
pub use write::{ConsumerGroupWrite, Producer, STREAM_LIMITS, StreamWrite};

use std::str::FromStr;

use crate::codec::{ZeroIsNone, wire};
use crate::refusal::Refusal;

/// The maximum number of entries that one operation delivers or claims, regardless of the requested
/// count. It is also the size of one step of a trim.
pub const ENTRIES_MAX: u32 = 100_000;

/// The id of an entry, which determines its order in the stream.
#[wire]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
#[display("{ms}-{sequence}")]
pub struct EntryId {
    /// The time at which the entry was added, in milliseconds since the Unix epoch, unless the
    /// producer chose the id.
    pub ms: u64,
    /// The sequence number that distinguishes entries within the same millisecond.
    pub sequence: u64,
}

/// The way in which a new entry's id is chosen.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewEntryId {
    /// Uses the current time, or the successor of the last id if that is greater.
    Now = 0,
    /// Uses the given millisecond and the next free sequence number within it.
    In(u64) = 1,
    /// Uses the given id, which must be greater than the last id.
    Exactly(EntryId) = 2,
}

/// A request to remove the oldest entries.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The entries to keep.
    pub keep: TrimStrategy,
    /// Whether the trim is approximate. An approximate trim is cheaper, but may leave up to 100
    /// excess entries.
    pub roughly: bool,
    /// The maximum number of entries to remove, or 0 for no limit. Below feature level 6, most
    /// trims also stop at [`ENTRIES_MAX`].
    pub most: u64,
}

/// The rule that determines which entries a trim keeps.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimStrategy {
    /// Keeps this many of the newest entries (MAXLEN).
    Length(u64) = 0,
    /// Keeps the entries with this id or a greater one (MINID).
    From(EntryId) = 1,
}

/// The position at which a consumer group starts reading.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartPosition {
    /// After the stream's current last entry (`$`).
    Now = 0,
    /// After this id.
    After(EntryId) = 1,
}

/// The options of XCLAIM and XAUTOCLAIM.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// The minimum time since an entry was last delivered, in milliseconds.
    pub idle_ms: u64,
    /// Whether to return only ids and not count the claim as a delivery (JUSTID).
    pub names_only: bool,
    /// The new delivery time, or `None` for the current time.
    #[wire(ZeroIsNone)]
    pub delivered: Option<DeliveryTime>,
    /// The new delivery count, or `None` to increment it.
    pub deliveries: Option<u64>,
    /// Whether to also claim entries that are not pending (FORCE).
    pub force: bool,
}

/// A delivery time in the past. A time in the future or before the Unix epoch is treated as the
/// current time.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryTime {
    /// This many milliseconds ago.
    Ago(u64) = 1,
    /// This many milliseconds after the Unix epoch.
    At(u64) = 2,
}

impl DeliveryTime {
    /// Returns the time in milliseconds since the Unix epoch.
    pub fn at_ms(self, now_ms: u64) -> u64 {
        match self {
            DeliveryTime::Ago(ms) => now_ms.checked_sub(ms).unwrap_or(now_ms),
            DeliveryTime::At(ms) => ms.min(now_ms),
        }
    }
}

impl EntryId {
    /// The greatest id.
    pub const MAX: EntryId = EntryId { ms: u64::MAX, sequence: u64::MAX };

    /// Returns the next id, or `None` if this is the greatest id.
    pub fn next(self) -> Option<EntryId> {
        match self.sequence.checked_add(1) {
            Some(sequence) => Some(EntryId { sequence, ..self }),
            None => Some(EntryId { ms: self.ms.checked_add(1)?, sequence: 0 }),
        }
    }

    /// Returns the previous id, or `None` if this is 0-0.
    pub fn previous(self) -> Option<EntryId> {
        match self.sequence.checked_sub(1) {
            Some(sequence) => Some(EntryId { sequence, ..self }),
            None => Some(EntryId { ms: self.ms.checked_sub(1)?, sequence: u64::MAX }),
        }
    }

    /// Parses an id of the form `ms-sequence`, or just `ms`, in which case `sequence` supplies the
    /// sequence number.
    ///
    /// # Errors
    /// Returns [`Refusal::MalformedEntryId`] for any other input.
    pub fn parse(text: &[u8], sequence: u64) -> Result<EntryId, Refusal> {
        let number = |text: &str| text.parse().map_err(|_| Refusal::MalformedEntryId);
        let text = std::str::from_utf8(text).map_err(|_| Refusal::MalformedEntryId)?;
        Ok(match text.split_once('-') {
            None => EntryId { ms: number(text)?, sequence },
            Some((ms, sequence)) => EntryId { ms: number(ms)?, sequence: number(sequence)? },
        })
    }
}

impl FromStr for EntryId {
    type Err = Refusal;

    fn from_str(text: &str) -> Result<Self, Refusal> {
        EntryId::parse(text.as_bytes(), 0)
    }
}

impl Trim {
    /// The granularity of an approximate trim by length, which always removes a multiple of this
    /// many entries.
    pub const APPROXIMATE_STEP: u64 = 100;
}
