//! Ids that are never given twice in a partition.

use flin_storage::ids::{LogIndex, PARTITIONS_MAX, PartitionId};

/// The most ids that one log entry can give.
const IDS_PER_ENTRY: u64 = 1 << 20;

/// Makes ids of the log index of the entry that is being applied, and a counter.
pub(crate) struct UniqueIds<'a> {
    log_index: LogIndex,
    /// The least number that the counter gives.
    first: u64,
    /// The entry has given no id with this number or a greater one.
    given: &'a mut u64,
}

impl<'a> UniqueIds<'a> {
    pub fn new(log_index: LogIndex, first: u64, given: &'a mut u64) -> Self {
        UniqueIds { log_index, first, given }
    }

    /// Where the counter of `partition` begins from feature level 4 on, so that other partitions
    /// have other ids (ADR 64). With its bits reversed, the numbers of any count of partitions
    /// spread evenly over the first half of the ids.
    pub fn first_of(partition: PartitionId) -> u64 {
        let reversed = partition.0.reverse_bits() >> (u16::BITS - PARTITIONS_MAX.ilog2());
        u64::from(reversed) * (IDS_PER_ENTRY / 2 / u64::from(PARTITIONS_MAX))
    }

    /// The next id; `None` once the entry has given as many as it can.
    pub fn next(&mut self) -> Option<u64> {
        let number = self.first.max(*self.given);
        *self.given = number + 1;
        (number < IDS_PER_ENTRY).then(|| self.log_index.0.wrapping_mul(IDS_PER_ENTRY) + number)
    }
}
