//! Ids that are never issued twice within a partition.

use flin_storage::ids::{LogIndex, PARTITIONS_MAX, PartitionId};

/// The maximum number of ids that one log entry can issue.
const IDS_PER_ENTRY: u64 = 1 << 20;

/// An id generator that combines the index of the log entry being applied with a counter.
pub(crate) struct UniqueIds<'a> {
    log_index: LogIndex,
    /// The lowest counter value to issue.
    first: u64,
    /// The next unused counter value. The log entry has not issued this value or any higher one.
    given: &'a mut u64,
}

impl<'a> UniqueIds<'a> {
    pub fn new(log_index: LogIndex, first: u64, given: &'a mut u64) -> Self {
        UniqueIds { log_index, first, given }
    }

    /// Returns the initial counter value for `partition` from feature level 4, which makes
    /// different partitions issue different ids (docs/internals/queues.md). Reversing the bits of
    /// the partition id spreads any number of partitions evenly over the first half of the
    /// counter's range.
    pub fn initial_counter(partition: PartitionId) -> u64 {
        let reversed = partition.0.reverse_bits() >> (u16::BITS - PARTITIONS_MAX.ilog2());
        u64::from(reversed) * (IDS_PER_ENTRY / 2 / u64::from(PARTITIONS_MAX))
    }

    /// Returns the next id, or `None` once the log entry has used up its ids.
    pub fn next(&mut self) -> Option<u64> {
        let number = self.first.max(*self.given);
        *self.given = number + 1;
        (number < IDS_PER_ENTRY).then(|| self.log_index.0.wrapping_mul(IDS_PER_ENTRY) + number)
    }
}
