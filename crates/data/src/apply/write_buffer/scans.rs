//! Operations on many keys of a partition, such as whole databases or all expired keys. They merge
//! the engine's indexes with the keys in the buffer.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::PartitionBuffer;
use crate::apply::buffered_key::BufferedKey;
use crate::collection::continue_if;
use crate::database::Database;
use crate::keys::{
    EngineKey, PartitionState, Record, expiry_range, hash_of, hash_range, timer_range,
};
use flin_storage::engine::Result;
use flin_storage::ids::Timestamp;

impl PartitionBuffer<'_> {
    /// Returns the databases that have records, each with its record count.
    pub fn key_counts(&self) -> impl Iterator<Item = (Database, u64)> {
        let others = self.own.database_keys.iter().map(|(database, keys)| (*database, *keys));
        let all = [(Database::DEFAULT, self.own.default_keys)].into_iter().chain(others);
        all.filter(|(_, keys)| *keys > 0)
    }

    /// Flushes the whole partition if all its records are in the `selected` databases. Otherwise,
    /// returns the `selected` databases that have records, in ascending order.
    pub fn flush_if_all_selected(&mut self, selected: &[Database]) -> Vec<Database> {
        let databases = self.key_counts().map(|(database, _)| database);
        let (mut remaining, others): (Vec<_>, Vec<_>) =
            databases.partition(|database| selected.contains(database));
        if others.is_empty() {
            self.flush();
            remaining.clear();
        }
        remaining
    }

    /// Returns the first `limit` keys in `database` whose hash is at least `position`, together
    /// with their hashes. Expired keys are included.
    pub fn keys_by_hash(
        &self,
        database: Database,
        position: u64,
        limit: usize,
    ) -> Result<Vec<(u64, Bytes)>> {
        let mut found = Vec::new();
        if !self.own.flushed {
            let (from, to) = hash_range(self.own.partition, database, position);
            self.reader.scan(&from, &to, &mut |row, _| {
                if let Some((_, EngineKey::Hash(hash, key))) = EngineKey::parse(row)
                    && self.get(key).is_none()
                {
                    found.push((hash, Bytes::copy_from_slice(key)));
                }
                continue_if(found.len() < limit)
            })?;
        }

        let buffered = self
            .keys_at(&self.own.positions)
            .filter(|(key, buffered)| buffered.current.is_some() && Database::of(key) == database)
            .map(|(key, _)| (hash_of(key), key.clone()));
        found.extend(buffered.filter(|(hash, _)| *hash >= position));
        found.sort_unstable();
        found.truncate(limit);
        Ok(found)
    }

    /// Removes at most `limit` expired records from the partition that is in `state`, earliest
    /// first. Locked keys are kept. Returns the number of removed records and the new
    /// [`PartitionState::due_from`].
    pub fn remove_due(
        &mut self,
        state: &PartitionState,
        limit: usize,
    ) -> Result<(usize, Timestamp)> {
        let from = state.due_from;
        let now = state.last_time;

        let mut due: Vec<(Timestamp, Bytes, Record)> = Vec::new();
        for (key, buffered) in self.keys_at(&self.own.positions) {
            let Some(record) = &buffered.current else { continue };
            let expires = record.expires.filter(|expires| *expires <= now);
            due.extend(expires.map(|expires| (expires, key.clone(), record.without_value())));
        }
        if !self.own.flushed {
            self.collect_expired_from_engine(from, now, limit, &mut due)?;
        }
        due.sort_unstable_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
        due.truncate(limit);

        let next = match due.last() {
            // Other keys may expire in the same millisecond.
            last if due.len() == limit => last.map_or(from, |(expires, ..)| *expires),
            // Anything that is written from here on expires after `now`.
            _ => Timestamp(now.0.saturating_add(1)),
        };
        let locked = due.extract_if(.., |(_, key, _)| state.transactions.is_locked(key));
        let next = locked.fold(next, |next, (expires, ..)| next.min(expires));

        for (_, key, header) in &due {
            // The expiry index saves a read, but it has no information about a key's size or its
            // elements.
            if !self.ledger.tracks_size() && !header.header().has_elements() {
                self.position(key, |_| Ok(BufferedKey::from_index_entry(header)))?;
            }
            // Looking up an expired key removes it.
            self.entry_without_value(key, now)?;
        }
        Ok((due.len(), next))
    }

    /// Scans the expiry index starting at `from`, and adds the first `limit` keys that have expired
    /// at `now` and are not in the buffer.
    fn collect_expired_from_engine(
        &self,
        from: Timestamp,
        now: Timestamp,
        limit: usize,
        due: &mut Vec<(Timestamp, Bytes, Record)>,
    ) -> Result<()> {
        let (from, to) = expiry_range(self.own.partition, from, now);
        let end = due.len().saturating_add(limit);
        self.reader.scan(&from, &to, &mut |engine_key, header| {
            if due.len() >= end {
                return ControlFlow::Break(());
            }
            if let Some((_, EngineKey::Expiry(expires, key))) = EngineKey::parse(engine_key)
                && self.get(key).is_none()
            {
                // The index stores no header for values without elements.
                let header = Record::parse(&Bytes::copy_from_slice(header));
                let header = header.unwrap_or_else(|| Record::string(Some(expires), Bytes::new()));
                due.push((expires, Bytes::copy_from_slice(key), header));
            }
            ControlFlow::Continue(())
        })
    }

    /// Returns the first `limit` keys that have a due timer in the partition that is in `state`,
    /// each with its earliest timer.
    pub fn due_timers(
        &self,
        state: &PartitionState,
        limit: usize,
    ) -> Result<Vec<(Timestamp, Bytes)>> {
        let from = state.due_from;
        let now = state.last_time;
        let mut due = Vec::new();
        if !self.own.flushed && from <= now {
            let (from, to) = timer_range(self.own.partition, from, now);
            self.reader.scan(&from, &to, &mut |row, _| {
                if let Some((_, EngineKey::Timer(first, key))) = EngineKey::parse(row)
                    && self.get(key).is_none()
                {
                    due.push((first, Bytes::copy_from_slice(key)));
                }
                continue_if(due.len() < limit)
            })?;
        }

        due.extend(self.keys_at(&self.own.positions).filter_map(|(key, buffered)| {
            let first = buffered.current.as_ref()?.first_timer()?;
            (from..=now).contains(&first).then(|| (first, key.clone()))
        }));
        due.sort_unstable();
        due.truncate(limit);
        Ok(due)
    }
}
