//! Ids that are never given twice in a partition.

use flin_storage::ids::LogIndex;

/// The most ids that one log entry can give.
const IDS_PER_ENTRY: u64 = 1 << 20;

/// Makes ids of the log index of the entry that is being applied, and a counter.
pub(crate) struct UniqueIds<'a> {
    log_index: LogIndex,
    /// How many ids the entry has given.
    given: &'a mut u64,
}

impl<'a> UniqueIds<'a> {
    pub fn new(log_index: LogIndex, given: &'a mut u64) -> Self {
        UniqueIds { log_index, given }
    }

    /// The next id; `None` once the entry has given as many as it can.
    pub fn next(&mut self) -> Option<u64> {
        let number = *self.given;
        *self.given += 1;
        (number < IDS_PER_ENTRY).then(|| self.log_index.0.wrapping_mul(IDS_PER_ENTRY) + number)
    }
}
