//! The reads and writes of streams, in the terms of Redis.
//!
//! A stream keeps entries in the order in which they were added. Readers pass the id after which
//! they read, and remove nothing. A consumer group shares the entries of a stream: each is
//! delivered to one consumer, and pending until that one acknowledges it.

mod read;
mod write;

pub use read::StreamRead;
pub use write::{ConsumerGroupWrite, Producer, STREAM_LIMITS, StreamWrite};

use std::str::FromStr;

use crate::codec::{ZeroIsNone, wire};
use crate::refusal::Refusal;

/// The most entries that one operation delivers, claims or trims, whatever count it has. A trim
/// that keeps fewer may remove more.
pub const ENTRIES_MAX: u32 = 100_000;

/// The id of an entry. Entries are ordered by it.
#[wire]
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
#[display("{ms}-{sequence}")]
pub struct EntryId {
    /// When the entry was added, in milliseconds since 1970, unless the producer chose another id.
    pub ms: u64,
    /// Distinguishes the entries of one millisecond.
    pub sequence: u64,
}

/// How the id of a new entry is chosen.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewEntryId {
    /// The current time, or the id after the last one if that is greater.
    Now = 0,
    /// In this millisecond, after the last entry in it.
    In(u64) = 1,
    /// This id, which must be greater than the last one.
    Exactly(EntryId) = 2,
}

/// Removes the oldest entries.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// Which entries stay.
    pub keep: TrimStrategy,
    /// Approximate: up to a hundred surplus entries may stay, which costs less.
    pub roughly: bool,
    /// The most entries to remove; 0: as many as possible, see [`ENTRIES_MAX`].
    pub most: u64,
}

/// Which entries of a trimmed stream stay.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimStrategy {
    /// This many of the newest entries (MAXLEN).
    Length(u64) = 0,
    /// The entries from this id on (MINID).
    From(EntryId) = 1,
}

/// Where a consumer group begins to read.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartPosition {
    /// After the last entry that exists now (`$`).
    Now = 0,
    /// After this id.
    After(EntryId) = 1,
}

/// The options of XCLAIM and XAUTOCLAIM.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// Only entries that were delivered at least this many milliseconds ago.
    pub idle_ms: u64,
    /// Return only ids, and do not count this as a delivery (JUSTID).
    pub names_only: bool,
    /// The new delivery time; `None`: now.
    #[wire(ZeroIsNone)]
    pub delivered: Option<Delivered>,
    /// The new number of deliveries; `None`: one more.
    pub deliveries: Option<u64>,
    /// Claim entries that are not pending, too (FORCE).
    pub force: bool,
}

/// A delivery time in the past. One in the future or before 1970 means now.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivered {
    /// This many milliseconds ago.
    Ago(u64) = 1,
    /// This many milliseconds after 1970.
    At(u64) = 2,
}

impl Delivered {
    /// The time in milliseconds since 1970.
    pub fn at_ms(self, now_ms: u64) -> u64 {
        match self {
            Delivered::Ago(ms) => now_ms.checked_sub(ms).unwrap_or(now_ms),
            Delivered::At(ms) => ms.min(now_ms),
        }
    }
}

impl EntryId {
    /// The greatest id.
    pub const MAX: EntryId = EntryId { ms: u64::MAX, sequence: u64::MAX };

    /// The next id; `None` after the greatest.
    pub fn next(self) -> Option<EntryId> {
        match self.sequence.checked_add(1) {
            Some(sequence) => Some(EntryId { sequence, ..self }),
            None => Some(EntryId { ms: self.ms.checked_add(1)?, sequence: 0 }),
        }
    }

    /// The previous id; `None` before 0-0.
    pub fn previous(self) -> Option<EntryId> {
        match self.sequence.checked_sub(1) {
            Some(sequence) => Some(EntryId { sequence, ..self }),
            None => Some(EntryId { ms: self.ms.checked_sub(1)?, sequence: u64::MAX }),
        }
    }

    /// Parses `ms-sequence`, or `ms` alone, which gets this `sequence`.
    ///
    /// # Errors
    /// [`Refusal::MalformedEntryId`] for anything else.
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
    /// An approximate trim to a length removes a multiple of this many entries.
    pub const ROUGH_STEP: u64 = 100;
}
