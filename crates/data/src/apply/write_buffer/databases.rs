//! Whole databases, with the changes of the run.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::WriteBuffer;
use crate::database::Database;
use crate::keys::{DataSize, EngineKey, HASH_BITS, hash_of, hash_range};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

/// One step of counting ends after so many keys, or bytes of values that it may have read.
const COUNTED_KEYS_MAX: usize = 128;
const COUNTED_BYTES_MAX: u64 = 4 << 20;

impl WriteBuffer<'_> {
    /// The databases that have records, with their numbers.
    pub fn key_counts(&self) -> impl Iterator<Item = (Database, u64)> {
        let others = self.database_keys.iter().map(|(database, keys)| (*database, *keys));
        [(Database::DEFAULT, self.default_keys)]
            .into_iter()
            .chain(others)
            .filter(|(_, keys)| *keys > 0)
    }

    /// Removes all records at once if they are all in `selected`. Otherwise returns those of `selected` that have records, ascending.
    pub fn flush_unless_shared(&mut self, selected: &[Database]) -> Vec<Database> {
        let databases = self.key_counts().map(|(database, _)| database);
        let (mut remaining, others): (Vec<_>, Vec<_>) =
            databases.partition(|database| selected.contains(database));
        if others.is_empty() {
            self.flush();
            remaining.clear();
        }
        remaining
    }

    /// Counts the bytes of the next keys, see [`DataSize`].
    pub fn count_bytes(&mut self) -> Result<()> {
        let from = self.ledger.size.counted_until;
        let end = |database| DataSize::position(database, 0) + (1 << HASH_BITS);
        let Some((database, _)) = self.key_counts().find(|(database, _)| end(*database) > from)
        else {
            self.ledger.size.counted_until = u64::MAX;
            return Ok(());
        };

        // Keys with the same hash are counted in one step, however many they are.
        let (first, mut limit) =
            (from.saturating_sub(DataSize::position(database, 0)), COUNTED_KEYS_MAX);
        let mut keys = self.keys_by_hash(database, first, limit)?;
        while keys.len() == limit && keys[0].0 == keys[limit - 1].0 {
            limit *= 2;
            keys = self.keys_by_hash(database, first, limit)?;
        }
        let incomplete = keys.get(limit - 1).map(|(hash, _)| *hash);

        let (mut bytes, mut until) = (0, end(database));
        for same in keys.chunk_by(|a, b| a.0 == b.0) {
            if Some(same[0].0) == incomplete || bytes >= COUNTED_BYTES_MAX {
                until = DataSize::position(database, same[0].0);
                break;
            }
            for (_, key) in same.iter().filter(|(_, key)| !Database::is_staging_key(key)) {
                let entry = self.find(key, Timestamp(0), false)?;
                bytes += entry.key.data_bytes().map_or(0, |value| value + key.len() as u64);
            }
        }
        let is_done = self.key_counts().all(|(database, _)| end(database) <= until);
        self.ledger.size.bytes += bytes;
        self.ledger.size.counted_until = if is_done { u64::MAX } else { until };
        Ok(())
    }

    /// The first `limit` keys of `database` whose hashes are at least `position`, with their hashes. Expired keys are included.
    pub fn keys_by_hash(
        &self,
        database: Database,
        position: u64,
        limit: usize,
    ) -> Result<Vec<(u64, Bytes)>> {
        let mut found = Vec::new();
        if !self.flushed {
            let (from, to) = hash_range(self.partition, database, position);
            self.reader.scan(&from, &to, &mut |row, _| {
                if let Some((_, EngineKey::Hash(hash, key))) = EngineKey::parse(row)
                    && !self.keys.contains_key(key)
                {
                    found.push((hash, Bytes::copy_from_slice(key)));
                }
                if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        let buffered = self
            .keys
            .iter()
            .filter(|(key, buffered)| buffered.current.is_some() && Database::of(key) == database)
            .map(|(key, _)| (hash_of(key), key.clone()));
        found.extend(buffered.filter(|(hash, _)| *hash >= position));
        found.sort_unstable();
        found.truncate(limit);
        Ok(found)
    }
}
