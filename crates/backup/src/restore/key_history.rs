//! Lists the changes of one key, by replaying its partition one entry at a time.
//!
//! Every write to a key changes the key's record, because transactions detect conflicts by it. The
//! keyspace events only supply the names of the changes. Flushes and optimistic transactions record
//! no events when they are applied.
//!
//! A transaction's change is listed at the time of its prepare, although a later entry applies it.
//! A restore to any time between the two may already [include it](super::cut).

use std::path::Path;

use bytes::Bytes;
use flin_data::event::EventLog;
use flin_data::keys::{EngineKey, Record};
use flin_storage::engine::Reader;
use flin_storage::ids::{PartitionId, Timestamp};

use crate::catalog::{Selection, Until};
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::objects::LogSpan;
use crate::repository::Repository;
use crate::restore::replay::Replay;
use crate::restore::{Log, Scratch};

/// What the archive knows about a key at one point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryEntry {
    /// The time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// What has happened to the key.
    pub change: KeyChange,
    /// The names of the key's keyspace events, such as `hset`, without repetitions.
    pub events: Vec<&'static str>,
}

/// The effect of a log entry on a key, or the key's state where the log begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyChange {
    /// The key exists. The history does not show what happened to it just before.
    Present,
    /// The key is missing. The history does not show what happened to it just before.
    Absent,
    /// The key was created.
    Created,
    /// The key's value or expiry time was changed.
    Changed,
    /// The key was deleted, flushed, renamed or emptied.
    Deleted,
    /// The key has expired.
    Expired,
    /// The key was evicted from a full cache.
    Evicted,
}

/// The last entry of the key's partition that has been listed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Listed {
    time: Timestamp,
    index: u64,
}

impl Repository {
    /// Calls `visit` with the changes of the stored key `key` in all selected backups, oldest
    /// first. Backups whose logs end before `since_ms` are not read, and neither are old backups
    /// with another passphrase. Returns the time at which the archive ends.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the archive ends before `since_ms`, or any error from the
    /// store or from `visit`.
    pub fn key_history(
        &self,
        selection: &Selection,
        key: &[u8],
        since_ms: u64,
        scratch: &Path,
        visit: &mut dyn FnMut(HistoryEntry) -> Result<()>,
    ) -> Result<u64> {
        let (last, end_ms) = self.find(selection, Until::Latest)?;
        if end_ms < since_ms {
            return Err(Error::Refused(
                "the archive ends before that time: `flin backup list` shows its range".into(),
            ));
        }

        let mut backups = self.list(selection)?.backups;
        backups.retain(|backup| backup.time_ms <= last.time_ms);
        let first = backups.iter().rposition(|backup| backup.time_ms <= since_ms).unwrap_or(0);
        self.progress.begin(backups.len() - first);

        let mut history = History { key, since_ms, state_before: None, listed: None, visit };
        for backup in &backups[first..] {
            match history.add_backup(self, backup, *backup == last, scratch) {
                Err(Error::Key(_)) if *backup != last => {}
                result => result?,
            }
            self.progress.finish_partition();
        }
        history.list_state_before()?;
        Ok(end_ms)
    }
}

struct History<'a> {
    key: &'a [u8],
    since_ms: u64,
    /// The key's state after its last change before `since_ms`, until that has been listed.
    state_before: Option<KeyChange>,
    listed: Option<Listed>,
    visit: &'a mut dyn FnMut(HistoryEntry) -> Result<()>,
}

impl History<'_> {
    /// Lists the changes in a backup's log. That log may overlap the previous backup's log.
    fn add_backup(
        &mut self,
        repository: &Repository,
        backup: &Manifest,
        is_last: bool,
        dir: &Path,
    ) -> Result<()> {
        let objects = repository.open(backup)?;
        let snapshot = backup.snapshot_of(self.key);
        let partition = snapshot.partition;
        let until_ms = repository.restorable_until_ms(backup)?;

        let progress = &repository.progress;
        let scratch = Scratch::create(dir, progress)?;
        let span = LogSpan { only: Some(partition), ..objects.log_until(backup, until_ms)? };
        let log = Log::download(&scratch, (&objects, backup), &span, until_ms, |_, _| {})?;
        let sink = &|_| Ok(());
        let replay = Replay { objects: &objects, scratch: &scratch, log: &log, sink, progress };
        let mut state = replay.begin(snapshot, Some(self.key))?;
        let mut record = self.live_record(&scratch, partition, state.last_time)?;

        // Show the key's state at the start, and after each gap in the archive.
        if self.listed.is_none_or(|listed| listed.index < snapshot.index) {
            let change = if record.is_some() { KeyChange::Present } else { KeyChange::Absent };
            self.list(HistoryEntry { time_ms: backup.time_ms, change, events: Vec::new() })?;
            self.listed = Some(Listed { time: state.last_time, index: snapshot.index });
        }

        let mut index = snapshot.index;
        let mut writer = state.transactions.writer_of(self.key);
        let mut prepared_at = state.last_time;
        log.entries(partition, |entry, _| {
            let mut event_log = EventLog { is_enabled: true, ..EventLog::default() };
            scratch.apply_with_events(partition, &mut state, [entry], &mut event_log)?;
            let time = state.last_time;
            let before =
                std::mem::replace(&mut record, self.live_record(&scratch, partition, time)?);

            let changed_at = if writer.is_some() { prepared_at } else { time };
            let next_writer = state.transactions.writer_of(self.key);
            if next_writer != writer {
                writer = next_writer;
                prepared_at = time;
            }

            index += 1;
            let position = Some(Listed { time, index });
            if position <= self.listed {
                return Ok(());
            }
            self.listed = position;
            let before = self.expire(before, time)?;
            self.add_entry(before.as_ref(), record.as_ref(), &event_log, changed_at)
        })?;

        if is_last {
            self.expire(record, Timestamp(until_ms))?;
        }
        Ok(())
    }

    /// Lists the expiry of `record` if it is due at `time`, and otherwise returns the record. The
    /// entry that removes an expired key comes later.
    fn expire(&mut self, record: Option<Bytes>, time: Timestamp) -> Result<Option<Bytes>> {
        let Some(expires) = record.as_ref().and_then(|record| expiry_if_due(record, time)) else {
            return Ok(record);
        };
        let change = KeyChange::Expired;
        self.list(HistoryEntry { time_ms: expires.0, change, events: Vec::new() })?;
        Ok(None)
    }

    /// Lists what one log entry has done to the key.
    fn add_entry(
        &mut self,
        before: Option<&Bytes>,
        after: Option<&Bytes>,
        event_log: &EventLog,
        time: Timestamp,
    ) -> Result<()> {
        let mut events = Vec::new();
        for event in event_log.events.iter().filter(|event| event.key == self.key) {
            if event.name != "expired" && !events.contains(&event.name) {
                events.push(event.name);
            }
        }
        if before == after && events.is_empty() {
            return Ok(());
        }

        let change = match after {
            Some(_) if before.is_none() => KeyChange::Created,
            Some(_) => KeyChange::Changed,
            None if events.last() == Some(&"evicted") => KeyChange::Evicted,
            None if before.is_none() && events == ["hexpired"] => return Ok(()),
            None => KeyChange::Deleted,
        };
        self.list(HistoryEntry { time_ms: time.0, change, events })
    }

    /// Lists an entry. All entries before `since_ms` are reduced to the state that they leave.
    fn list(&mut self, entry: HistoryEntry) -> Result<()> {
        if entry.time_ms >= self.since_ms {
            self.list_state_before()?;
            return (self.visit)(entry);
        }

        self.state_before = Some(match entry.change {
            KeyChange::Present | KeyChange::Created | KeyChange::Changed => KeyChange::Present,
            _ => KeyChange::Absent,
        });
        Ok(())
    }

    fn list_state_before(&mut self) -> Result<()> {
        let Some(change) = self.state_before.take() else { return Ok(()) };
        (self.visit)(HistoryEntry { time_ms: self.since_ms, change, events: Vec::new() })
    }

    /// Returns the key's record, unless the key has expired by `time`.
    fn live_record(
        &self,
        scratch: &Scratch<'_>,
        partition: PartitionId,
        time: Timestamp,
    ) -> Result<Option<Bytes>> {
        let record = scratch.engine.get(&EngineKey::Data(self.key).to_bytes(partition))?;
        Ok(record.filter(|record| expiry_if_due(record, time).is_none()))
    }
}

fn expiry_if_due(record: &Bytes, time: Timestamp) -> Option<Timestamp> {
    Record::parse(record).filter(|record| record.is_due(time))?.expires
}
