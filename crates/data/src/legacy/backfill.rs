//! Brings a partition's bookkeeping up to date with the keys that older levels wrote. A leader
//! proposes these steps in the background until they have covered all keys.

use crate::apply::context::ApplyContext;
use crate::apply::write_buffer::PartitionBuffer;
use crate::collection::Stored;
use crate::database::Database;
use crate::keys::{DataSize, Kind, Record};
use crate::queue::state::QueueState;
use crate::stream::layout::StreamState;
use crate::{queue, stream};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

/// The limits on one counting step: the number of keys, and the size of the values that the step
/// may have had to read. The step ends when either limit is reached.
const COUNTED_KEYS_MAX: usize = 128;
const COUNTED_BYTES_MAX: u64 = 4 << 20;

/// The maximum number of keys that one `IndexTimers` visits.
const VISITED_KEYS_MAX: usize = 1_000;

impl PartitionBuffer<'_> {
    /// Returns the first non-empty database that may have keys at or after this
    /// [position](DataSize::position).
    fn database_from(&self, position: u64) -> Option<Database> {
        self.key_counts()
            .map(|(database, _)| database)
            .find(|candidate| DataSize::end_of(*candidate) > position)
    }

    /// Counts the bytes of the next batch of keys. See [`DataSize`].
    pub fn backfill_size(&mut self) -> Result<()> {
        let from = self.ledger.size.counted_until;
        let end = DataSize::end_of;
        let Some(database) = self.database_from(from) else {
            self.ledger.size.counted_until = u64::MAX;
            return Ok(());
        };

        // Keys with the same hash are always counted in the same step, no matter how many there
        // are.
        let first = from.saturating_sub(DataSize::position(database, 0));
        let mut limit = COUNTED_KEYS_MAX;
        let mut keys = self.keys_by_hash(database, first, limit)?;
        while keys.len() == limit && keys[0].0 == keys[limit - 1].0 {
            limit *= 2;
            keys = self.keys_by_hash(database, first, limit)?;
        }
        let incomplete = keys.get(limit - 1).map(|(hash, _)| *hash);

        let mut bytes = 0;
        let mut until = end(database);
        for same in keys.chunk_by(|a, b| a.0 == b.0) {
            if Some(same[0].0) == incomplete || bytes >= COUNTED_BYTES_MAX {
                until = DataSize::position(database, same[0].0);
                break;
            }
            for (_, key) in same.iter().filter(|(_, key)| !Database::is_temporary_key(key)) {
                let entry = self.entry_without_value(key, Timestamp(0))?;
                bytes += entry.data_bytes().map_or(0, |value| value + key.len() as u64);
            }
        }

        let is_done = self.key_counts().all(|(database, _)| end(database) <= until);
        self.ledger.size.bytes += bytes;
        self.ledger.size.counted_until = if is_done { u64::MAX } else { until };
        Ok(())
    }
}

impl ApplyContext<'_> {
    /// Adds the next batch of queues and streams that predate feature level 4 to the timer index.
    /// Stops at the first one that is locked.
    pub fn backfill_timers(&mut self) -> Result<()> {
        let from = self.state.timers_indexed_until;
        let Some(database) = self.buffer.database_from(from) else {
            self.state.timers_indexed_until = u64::MAX;
            return Ok(());
        };

        let position = |hash| DataSize::position(database, hash);
        let first = from.saturating_sub(position(0));
        let keys = self.buffer.keys_by_hash(database, first, VISITED_KEYS_MAX)?;
        let last = keys.get(VISITED_KEYS_MAX - 1);
        let mut until =
            last.map_or(DataSize::end_of(database), |(hash, _)| position(*hash).max(from + 1));

        for (hash, key) in keys {
            let kind = self.buffer.kind(&key)?;
            if !matches!(kind, Some(Kind::Queue | Kind::Stream))
                || !self.buffer.record(&key)?.is_some_and(|record| record.has_unindexed_timers())
            {
                continue;
            }
            if self.state.transactions.is_locked(&key) {
                until = position(hash);
                break;
            }
            match kind {
                Some(Kind::Queue) => queue::apply::fire_timers(self, &key, 0).map(drop)?,
                _ => stream::apply::set_timer(self, &key)?,
            }
        }

        self.state.timers_indexed_until = until;
        Ok(())
    }
}

impl Record {
    /// Returns whether this is a queue or stream that predates feature level 4 and still needs to
    /// be added to the timer index.
    pub(crate) fn has_unindexed_timers(&self) -> bool {
        let is_unindexed = || match self.kind {
            Kind::Queue => Some(!QueueState::decode(&self.metadata()?).ok()?.is_format_4()),
            Kind::Stream => {
                let stream = StreamState::decode(self.metadata()?).ok()?;
                Some(stream.timer_ms.is_none() && stream.end_of_retention().is_some())
            }
            _ => None,
        };
        is_unindexed() == Some(true)
    }
}
