//! Serves reads that span many keys: scans in hash order, scans in key order, and key counts.

mod browse;
mod catalog;

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::collection::continue_if;
use crate::collection::page::PageBuilder;
use crate::database::Database;
use crate::database::operation::DatabaseRead;
use crate::glob;
use crate::keys::{
    EngineKey, Kind, Record, RecordHeader, Space, expiry_range, hash_of, hash_range, space_range,
    timer_range, user_key_from_data_key,
};
use crate::limits::{PAGE_BYTES_MAX, SCAN_COUNT_MAX};
use crate::read::view::{PartitionView, ReadError, ReadResult};
use crate::reply::{KeyPage, PairPage, Reply};
use crate::string;
use crate::string::chunks::length_of;
use flin_storage::engine::{Reader, Result, Visit};
use flin_storage::ids::{PartitionId, Timestamp};

/// The maximum number of expired but not yet removed keys that a key count subtracts. Any expired
/// keys beyond this limit are included in the count.
const DUE_COUNTED_MAX: usize = 10_000;

/// The number of keys with a pattern's prefix that fit into a page, however small it is. A page
/// with that many keys is much cheaper than a scan of the whole partition.
const PREFIX_KEYS_MIN: u32 = 64;

/// The number of keys that are sampled to estimate a database's statistics.
const SAMPLE_KEYS: u64 = 32;

/// Returns whether any key in `partition` expires or has a timer between `from` and `now`, in which
/// case [`crate::operation::Write::ExpireDue`] has work to do.
///
/// # Errors
/// Returns storage engine errors.
pub fn has_due_work(
    reader: &dyn Reader,
    partition: PartitionId,
    from: Timestamp,
    now: Timestamp,
) -> Result<bool> {
    Ok(first_expiry(reader, partition, from, now)?.is_some()
        || has_due_timers(reader, partition, from, now)?)
}

/// Returns the first time between `from` and `until` at which a key in `partition` expires.
///
/// # Errors
/// Returns storage engine errors.
pub fn first_expiry(
    reader: &dyn Reader,
    partition: PartitionId,
    from: Timestamp,
    until: Timestamp,
) -> Result<Option<Timestamp>> {
    let (from, to) = expiry_range(partition, from, until);
    let mut first = None;
    reader.scan(&from, &to, &mut |engine_key, _| {
        if let Some((_, EngineKey::Expiry(expires, _))) = EngineKey::parse(engine_key) {
            first = Some(expires);
        }
        continue_if(first.is_none())
    })?;
    Ok(first)
}

/// Returns whether any key in `partition` has a timer between `from` and `now`.
///
/// # Errors
/// Returns storage engine errors.
pub fn has_due_timers(
    reader: &dyn Reader,
    partition: PartitionId,
    from: Timestamp,
    now: Timestamp,
) -> Result<bool> {
    let (from, to) = timer_range(partition, from, now);
    reader.has_any(&from, &to)
}

impl PartitionView<'_> {
    pub(super) fn read_databases(&self, read: &DatabaseRead) -> ReadResult {
        Ok(match read {
            DatabaseRead::Count(database) => Reply::from_count(self.key_count(*database)?),
            DatabaseRead::Scan { database, position, count, pattern, kind } => {
                self.scan_by_hash(*database, *position, *count, pattern.as_deref(), *kind)?
            }
            DatabaseRead::Statistics => {
                let mut numbers = Vec::new();
                for database in Database::selected(None) {
                    numbers.extend(self.statistics(database)?.map(Reply::from_count));
                }
                Reply::Array(numbers)
            }
            DatabaseRead::Browse(request) => browse::page(self, request)?,
            DatabaseRead::Catalog { from } => catalog::page(self, from)?,
            DatabaseRead::Size(key) => self.record(key)?.map_or(Reply::Nil, |record| {
                let head_bytes = key.len() + record.header().size_bytes();
                Reply::from_count(head_bytes as u64 + record.data_bytes())
            }),
        })
    }

    /// Returns the number of keys that have not expired.
    pub(super) fn key_count(&self, database: Database) -> ReadResult<u64> {
        if !self.has_due_keys()? {
            return Ok(self.state.keys_in(database));
        }

        self.ensure_none_newly_due()?;
        let due = self.due(self.state.due_from, self.state.last_time, DUE_COUNTED_MAX)?;
        let due = due.into_iter().filter(|other| *other == database).count();
        Ok(self.state.keys_in(database).saturating_sub(due as u64))
    }

    /// Serves [`DatabaseRead::Statistics`]. The first keys in hash order serve as a random sample.
    fn statistics(&self, database: Database) -> Result<[u64; 3]> {
        let keys = self.state.keys_in(database);
        let mut sampled = 0;
        let mut expiring = 0;
        let mut ttl_ms = 0_u64;
        if keys > 0 {
            let (from, to) = hash_range(self.partition, database, 0);
            self.reader.scan(&from, &to, &mut |_, header| {
                if let Some(expires) =
                    RecordHeader::parse(header).and_then(|(head, _)| head.expires)
                {
                    expiring += 1;
                    ttl_ms = ttl_ms.saturating_add(self.ttl_ms(expires).unsigned_abs());
                }
                sampled += 1;
                continue_if(sampled < keys.min(SAMPLE_KEYS))
            })?;
        }

        let scaled = |number: u64| number.saturating_mul(keys) / sampled.max(1);
        Ok([keys, scaled(expiring), scaled(ttl_ms)])
    }

    pub(super) fn scan_by_hash(
        &self,
        database: Database,
        position: u64,
        count: u32,
        pattern: Option<&[u8]>,
        kind: Option<Kind>,
    ) -> ReadResult {
        let Some(mut page) = PageBuilder::new(position, count) else {
            return Ok(Reply::Keys(KeyPage::default()));
        };

        let has_due_keys = self.has_due_keys()?;
        if has_due_keys {
            self.ensure_none_newly_due()?;
        }

        let is_wanted = |name: &[u8], header: &[u8]| {
            // Older builds left the header empty and only supported strings.
            let is_kind = |kind| {
                RecordHeader::parse(header).map_or(Kind::String, |(header, _)| header.kind) == kind
            };
            pattern.is_none_or(|pattern| glob::matches(pattern, name)) && kind.is_none_or(is_kind)
        };

        let prefix =
            pattern.filter(|_| position == 0).map(glob::literal_prefix).unwrap_or_default();
        if let Some(names) = self.few_keys_under(database, prefix.into(), count, is_wanted)? {
            names.iter().for_each(|name| page.push(name));
        } else {
            let (from, to) = hash_range(self.partition, database, position);
            let prefix_bytes = database.key(&Bytes::new()).len();
            self.reader.scan(&from, &to, &mut |engine_key, header| {
                let Some((_, EngineKey::Hash(hash, key))) = EngineKey::parse(engine_key) else {
                    return ControlFlow::Continue(());
                };
                page.examine(hash)?;
                page.add_bytes(key.len());

                if is_wanted(&key[prefix_bytes..], header) {
                    page.push(&key[prefix_bytes..]);
                }
                ControlFlow::Continue(())
            })?;
        }

        let mut page = page.finish();
        if has_due_keys {
            page.keys = self.without_expired(database, page.keys)?;
        }
        Ok(Reply::Keys(page))
    }

    /// Returns the wanted names that start with `prefix`, in hash order. Returns `None` if the
    /// prefix is empty, or if its keys do not fit into a page of `count` keys.
    fn few_keys_under(
        &self,
        database: Database,
        prefix: Bytes,
        count: u32,
        is_wanted: impl Fn(&[u8], &[u8]) -> bool,
    ) -> Result<Option<Vec<Bytes>>> {
        if prefix.is_empty() || database.check(&database.key(&prefix)).is_err() {
            return Ok(None);
        }

        let keys_max = count.clamp(PREFIX_KEYS_MIN, SCAN_COUNT_MAX);
        let mut names = Vec::new();
        let mut keys = 0;
        let mut bytes = 0;
        let mut fits = true;
        browse::scan(self, database, &prefix, &prefix, &mut |name, record| {
            keys += 1;
            bytes += name.len() + record.len();
            fits = keys <= keys_max && bytes <= PAGE_BYTES_MAX;
            if is_wanted(name, record) {
                names.push(Bytes::copy_from_slice(name));
            }
            continue_if(fits)
        })?;

        if !fits {
            return Ok(None);
        }
        names.sort_by_cached_key(|name| hash_of(&database.key(name)));
        Ok(Some(names))
    }

    pub(super) fn scan_range(&self, from: &[u8], to: Option<&[u8]>, limit: u32) -> ReadResult {
        let mut found = Vec::new();
        let mut next = None;
        let limit = limit.clamp(1, SCAN_COUNT_MAX) as usize;
        let mut examined = 0;
        let mut bytes = 0;
        let mut result = Ok(());

        self.scan_default_database(from, to, &mut |engine_key, record| {
            let key = user_key_from_data_key(engine_key);
            if found.len() >= limit || bytes >= PAGE_BYTES_MAX || examined >= SCAN_COUNT_MAX {
                next = Some(Bytes::copy_from_slice(key));
                return ControlFlow::Break(());
            }
            examined += 1;
            match self.string_record(record) {
                Ok(None) => {}
                Ok(Some((record, length))) => {
                    bytes += key.len() + length;
                    found.push((Bytes::copy_from_slice(key), record));
                }
                Err(error) => result = Err(error),
            }
            continue_if(result.is_ok())
        })?;
        result?;

        // Load the chunks after the scan, because an engine may not support lookups during a scan.
        let pair = |(key, record): (Bytes, Record)| {
            string::read::whole(self, &key, record).map(|value| (key, value))
        };
        let pairs = found.into_iter().map(pair).collect::<ReadResult<_>>()?;
        Ok(Reply::Pairs(PairPage { pairs, next }))
    }

    /// Visits the records with `from <= key < to`, skipping the records of databases other than 0.
    fn scan_default_database(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: Visit<'_>,
    ) -> Result<()> {
        let data = |key: &[u8]| EngineKey::Data(key).to_bytes(self.partition);
        let to = to.map_or_else(|| space_range(self.partition, Space::Data).1.into(), data);
        let gaps = Database::prefixed_ranges().map(|gap| gap.map(|key| data(&key)));

        let mut from = data(from);
        let mut flow = ControlFlow::Continue(());
        for [start, end] in gaps.into_iter().chain([[to.clone(), to.clone()]]) {
            let until = start.min(to.clone());
            if from < until && flow.is_continue() {
                self.reader.scan(&from, &until, &mut |key, record| {
                    flow = visit(key, record);
                    flow
                })?;
            }
            from = from.max(end);
        }
        Ok(())
    }

    /// Parses a record and returns it with the length of its value. Returns `None` if the record is
    /// not a string or has expired.
    fn string_record(&self, row: &[u8]) -> ReadResult<Option<(Record, usize)>> {
        let record = Record::read(&Bytes::copy_from_slice(row), self.partition)?;
        if record.kind != Kind::String || self.has_expired(record.expires)? {
            return Ok(None);
        }
        let length = length_of(&record)?;
        Ok(Some((record, length)))
    }

    fn without_expired(&self, database: Database, keys: Vec<Bytes>) -> ReadResult<Vec<Bytes>> {
        let mut existing = Vec::with_capacity(keys.len());
        for key in keys {
            if self.record(&database.key(&key))?.is_some() {
                existing.push(key);
            }
        }
        Ok(existing)
    }

    /// Returns whether any key has expired by either clock. This takes a single scan of the expiry
    /// index, and usually shows that a read need not look at expiries again.
    fn has_due_keys(&self) -> Result<bool> {
        let first = self.state.due_from.min(self.state.last_time);
        Ok(!self.due(first, self.now, 1)?.is_empty())
    }

    /// Aborts a read of all keys if any key has expired according to the reader's clock but not
    /// according to the partition's time.
    fn ensure_none_newly_due(&self) -> ReadResult<()> {
        match self.state.last_time.0.checked_add(1).map(Timestamp) {
            Some(after) if !self.due(after, self.now, 1)?.is_empty() => Err(ReadError::ExpireFirst),
            _ => Ok(()),
        }
    }

    /// Returns the database of each key that expires between `first` and `last`, up to `limit`
    /// keys.
    fn due(&self, first: Timestamp, last: Timestamp, limit: usize) -> Result<Vec<Database>> {
        let (from, to) = expiry_range(self.partition, first, last);
        let mut found = Vec::new();
        if from < to {
            self.reader.scan(&from, &to, &mut |engine_key, _| {
                if let Some((_, EngineKey::Expiry(_, key))) = EngineKey::parse(engine_key) {
                    found.push(Database::of(key));
                }
                continue_if(found.len() < limit)
            })?;
        }
        Ok(found)
    }
}
