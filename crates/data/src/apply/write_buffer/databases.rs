//! Whole databases, with the changes of the run.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::WriteBuffer;
use crate::database::Database;
use crate::keys::{EngineKey, hash_of, hash_range};
use flin_storage::engine::Result;

impl WriteBuffer<'_> {
    /// The databases that have records, with their numbers.
    pub fn key_counts(&self) -> impl Iterator<Item = (Database, u64)> {
        self.key_counts
            .iter()
            .map(|(database, keys)| (*database, *keys))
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
