//! Restores some of a backup's keys into a temporary engine, where they can be read.

use std::path::Path;
use std::sync::Mutex;

use flin_data::command::Command;
use flin_data::keys::{Kind, PartitionState, RecordHeader, is_user_record};
use flin_data::operation::Write;
use flin_data::restore::{RestoreWrite, Row};
use flin_data::standby::ArchivedEntry;
use flin_storage::engine::Reader;
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};
use flin_storage::mutex::lock;

use crate::catalog::{Selection, Until};
use crate::error::Result;
use crate::format::manifest::Manifest;
use crate::repository::Repository;
use crate::restore::replay::Replay;
use crate::restore::{Log, Scratch, cut, send_partitions};

/// The keys to extract, in their stored form.
#[derive(Clone, Copy)]
pub enum WantedKeys<'a> {
    /// A single key, for which only one partition has to be read.
    One(&'a [u8]),
    /// The keys for which the function returns true.
    Matching(&'a (dyn Fn(&[u8]) -> bool + Sync)),
}

/// Keys as they were at one point in time. Their files are deleted when this is dropped.
pub struct Extract<'a> {
    scratch: Scratch<'a>,
    /// The state of the single partition that holds all the keys.
    pub state: PartitionState,
    /// The backup that the keys were taken from.
    pub backup: Manifest,
    /// The point in time.
    pub time: Timestamp,
}

impl Extract<'_> {
    /// Returns the rows of the keys. They also include the record of every topic, by which a
    /// topic's shards can be told from other streams.
    pub fn rows(&self) -> &dyn Reader {
        &self.scratch.engine
    }
}

impl WantedKeys<'_> {
    fn contains(self, row: &Row) -> bool {
        let Some(key) = row.user_key() else { return false };
        let is_wanted = match self {
            WantedKeys::One(wanted) => key == wanted,
            WantedKeys::Matching(is_wanted) => is_wanted(key),
        };
        is_wanted || is_topic_record(row)
    }
}

impl Repository {
    /// Extracts the `wanted` keys from the newest selected backup that covers `until`. They are
    /// kept under `scratch`, as are the log and the keys that it touches while it is replayed.
    ///
    /// # Errors
    /// Returns [`crate::Error::Refused`] if there is no such backup, or any error from the store.
    pub fn extract(
        &self,
        selection: &Selection,
        until: Until,
        wanted: WantedKeys<'_>,
        scratch: &Path,
    ) -> Result<Extract<'_>> {
        let (backup, time_ms) = self.find(selection, until)?;
        let objects = self.open(&backup)?;
        self.progress.begin(backup.partitions());

        let work = Scratch::create(scratch, &self.progress)?;
        let span = objects.log_until(&backup, time_ms)?;
        let mut log = Log::download(&work, (&objects, &backup), &span, time_ms, |_, _| {})?;
        cut::make_consistent(&mut log)?;

        // The keys are stored in the same way as by a cluster with a single partition.
        let target = Scratch::create(scratch, &self.progress)?;
        let state = Mutex::new(PartitionState::initial());
        let step = |write| target.apply(PartitionId(0), &mut lock(&state), [restore_entry(write)]);
        step(RestoreWrite::Begin { index_offset: log.index_max })?;

        let sink = |mut rows: Vec<Row>| {
            rows.retain(|row| wanted.contains(row));
            if rows.is_empty() { Ok(()) } else { step(RestoreWrite::Rows(rows)) }
        };
        let progress = &self.progress;
        let replay = Replay { objects: &objects, scratch: &work, log: &log, sink: &sink, progress };
        match wanted {
            WantedKeys::One(key) => send_key(&replay, &backup, key)?,
            WantedKeys::Matching(_) => send_partitions(&replay, &backup.snapshots)?,
        }
        step(RestoreWrite::Finish)?;

        // Reads treat everything as absent that has expired by the partition's own time.
        let time = Timestamp(time_ms);
        let state = PartitionState { last_time: time, ..lock(&state).clone() };
        Ok(Extract { scratch: target, state, backup, time })
    }
}

/// Sends the partition of `key`. The other partitions only matter if they decide a transaction that
/// has locked the key.
fn send_key(replay: &Replay<'_>, backup: &Manifest, key: &[u8]) -> Result<()> {
    let snapshot = backup.snapshot_of(key);
    let state = replay.run(snapshot)?;
    if !state.transactions.is_locked(key) {
        return replay.send(snapshot.partition);
    }

    replay.discard(snapshot.partition)?;
    send_partitions(replay, &backup.snapshots)
}

fn restore_entry(write: RestoreWrite) -> ArchivedEntry {
    let command = Command { stamp: Timestamp(0), writes: vec![Write::Restore { id: 1, write }] };
    ArchivedEntry { level: FeatureLevel::NEWEST, command: Some(command), link: 0, digest: None }
}

fn is_topic_record(row: &Row) -> bool {
    is_user_record(&row.key)
        && RecordHeader::parse(&row.value).is_some_and(|(header, _)| header.kind == Kind::Topic)
}
