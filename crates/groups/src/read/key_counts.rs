//! Answers `DBSIZE` from memory.
//!
//! A partition's record has the number of its keys, but that number includes the keys that have
//! expired and are still stored. Looking for those keys takes a scan of the expiry index. The
//! leader's sweep performs that scan anyway, so it looks a little further ahead, and notes a time
//! before which no key expires. Each write lowers that time if necessary.
//!
//! The invariant is that **no stored key expires before [`KeyCounts::first_expiry`].** Until then,
//! the stored number is exact. A partition with expired keys or locks is read in the usual way.

use flin_data::database::Database;
use flin_data::keys::PartitionState;
use flin_storage::ids::{GroupId, PartitionId, Timestamp};

use crate::read::batches::ReadAccess;
use crate::read::partitions::Partitions;

/// The numbers of a partition's keys. Only the partition's executor changes them.
#[derive(Default)]
pub(crate) struct KeyCounts {
    /// The number of stored keys in each database, or `None` while the partition is changing.
    stored: Option<[u64; Database::COUNT as usize]>,
    /// A lower bound on the expiry times of the stored keys.
    pub(crate) first_expiry: Timestamp,
}

impl KeyCounts {
    pub(super) fn announce(&mut self) {
        self.stored = None;
    }

    /// Publishes the numbers in `state`. None of the new keys expires before `first_expiry`.
    pub(super) fn publish(&mut self, state: &PartitionState, first_expiry: Timestamp) {
        let mut stored = [0; Database::COUNT as usize];
        stored[0] = state.keys_in(Database::DEFAULT);
        for (database, keys) in &state.database_keys {
            if let Some(count) = stored.get_mut(usize::from(database.number())) {
                *count = *keys;
            }
        }

        self.stored = Some(stored);
        self.first_expiry = self.first_expiry.min(first_expiry);
    }

    /// Returns the number of keys in `database` at the time `now`, if none of them has expired.
    fn get(&self, database: Database, now: Timestamp) -> Option<u64> {
        let stored = self.stored.as_ref().filter(|_| now < self.first_expiry)?;
        stored.get(usize::from(database.number())).copied()
    }
}

impl Partitions {
    /// Returns the number of keys that `database` has in each of `partitions`, if this node leads
    /// the partition and knows the number.
    pub(crate) async fn known_key_counts(
        &self,
        partitions: &[PartitionId],
        database: Database,
    ) -> Vec<Option<u64>> {
        let place = |partition: &PartitionId| Some((*partition, self.group_of(*partition)?));
        let placed: Vec<_> = partitions.iter().map(place).collect();
        let led: Vec<_> = placed.iter().flatten().copied().collect();
        let accesses = self.leader_accesses(&led, &[]).await;

        let times = self.read_times();
        let count = |placed: Option<(PartitionId, GroupId)>| {
            let (partition, group) = placed?;
            self.count_at(partition, database, accesses.get(&group)?, times?)
        };
        placed.into_iter().map(count).collect()
    }

    /// Works like [`Partitions::known_key_counts`] for one partition that may be read with
    /// `access`.
    pub(super) fn known_key_count(
        &self,
        partition: PartitionId,
        database: Database,
        access: &ReadAccess,
    ) -> Option<u64> {
        self.count_at(partition, database, access, self.read_times()?)
    }

    /// Returns the wall clock and the boot clock, unless this node may not serve reads.
    fn read_times(&self) -> Option<(Timestamp, u64)> {
        let clock = &self.reader().filter(|_| !self.differs())?.clock;
        Some((clock.now(), clock.boot_us()))
    }

    fn count_at(
        &self,
        partition: PartitionId,
        database: Database,
        access: &ReadAccess,
        (now, boot_us): (Timestamp, u64),
    ) -> Option<u64> {
        let open = self.open_for(partition, access, boot_us)?;
        open.time_if_unlocked()?;

        // The partition's time is announced before its counts are published, so read it last.
        let counts = self.of(partition).key_counts();
        let count = counts.get(database, now.max(self.last_time(partition)));
        count.filter(|_| open.is_valid())
    }
}
