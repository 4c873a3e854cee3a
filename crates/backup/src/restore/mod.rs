//! Restores a backup into a target with any number of partitions.
//!
//! Log entries can only be applied to the partition that they were written for, so the log is
//! replayed locally instead of in the target:
//!
//! 1. [`log`] downloads the log into a temporary engine ([`scratch`]), and [`cut`] chooses the last
//!    entry to restore in each partition.
//! 2. [`replay`] loads the keys that the log touches into that engine, and applies the log. All
//!    other keys are sent straight to the target.
//! 3. Transactions that are prepared at the cut are finished, with the same outcome in all their
//!    partitions.
//! 4. [`ingest`] sends the rows to the target, and [`users`] adds the users that the target lacks.
//!
//! [`extract`] uses the same replay to get a few keys, and [`key_history`] to list a key's changes.

pub(crate) mod cut;
mod extract;
mod ingest;
mod key_history;
mod log;
mod replay;
mod scratch;
mod users;

use std::collections::BTreeSet;
use std::path::Path;

use flin_data::keys::PartitionState;
use flin_data::transaction::Phase;
use xxhash_rust::xxh3::xxh3_64;

use crate::catalog::{Selection, Until};
use crate::cluster::Target;
use crate::error::Result;
use crate::format::manifest::{Manifest, Snapshot};
use crate::parallel;
use crate::repository::Repository;
pub use extract::{Extract, WantedKeys};
use ingest::{EarlierAttempt, Ingest};
pub use key_history::{HistoryEntry, KeyChange};
pub(crate) use log::{Log, decode_entry};
use replay::Replay;
pub(crate) use scratch::Scratch;
pub use users::RestoredUsers;

/// The result of a finished restore.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The backup that the restore was based on.
    pub backup: Manifest,
    /// The point in time that was restored, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The number of keys that were sent, including keys that have since expired. It is `None` if
    /// an earlier attempt had already sent all keys.
    pub keys: Option<u64>,
    /// The outcome for the backup's users. It is `None` if the backup has no users for that time,
    /// and covers only `default` if an earlier attempt had already added the others.
    pub users: Option<RestoredUsers>,
}

impl Repository {
    /// Restores the newest selected backup that covers `until`. The restore can safely be retried,
    /// even after it has finished. The log and the keys that it touches are kept in a temporary
    /// directory under `scratch`.
    ///
    /// # Errors
    /// Returns [`crate::Error::Refused`] if there is no such backup, or if the target contains
    /// other keys. If the restore fails partway through, the target rejects clients until a
    /// restore finishes or the target is emptied.
    pub fn restore(
        &self,
        selection: &Selection,
        until: Until,
        target: &dyn Target,
        scratch: &Path,
    ) -> Result<Restored> {
        let (backup, time_ms) = self.find(selection, until)?;
        let objects = self.open(&backup)?;

        let ingest =
            Ingest::new(target, xxh3_64(format!("{} {time_ms}", backup.id).as_bytes()).max(1));
        let earlier = ingest.inquire(backup.feature_level)?;
        let archived_users = objects.users_at(time_ms)?;

        // `default` is restricted last, because the restore may be logged in as that user.
        let finish = |mut restored: Option<RestoredUsers>| -> Result<_> {
            ingest.finish()?;
            if let (Some(archived), Some(restored)) = (&archived_users, &mut restored) {
                users::restrict_default(archived, target, restored)?;
            }
            Ok(restored)
        };
        if earlier == EarlierAttempt::Complete {
            let users = finish(Some(RestoredUsers::default()))?;
            return Ok(Restored { backup, time_ms, keys: None, users });
        }

        self.progress.begin(backup.partitions());
        let scratch = Scratch::create(scratch, &self.progress)?;
        let span = objects.log_until(&backup, time_ms)?;

        // Downloading the log can take long, and clients would find an empty cluster meanwhile.
        if earlier != EarlierAttempt::Incomplete {
            ingest.close_target()?;
        }
        let mut log = Log::download(&scratch, (&objects, &backup), &span, time_ms, |_, _| {})?;
        cut::make_consistent(&mut log)?;
        if log.feature_level() > backup.feature_level {
            ingest.inquire(log.feature_level())?;
        }

        ingest.begin(log.index_max)?;
        let replay = Replay {
            objects: &objects,
            scratch: &scratch,
            log: &log,
            sink: &|rows| ingest.send(rows),
            progress: &self.progress,
        };
        send_partitions(&replay, &backup.snapshots)?;

        // Users that were deleted after a finished restore stay deleted.
        let users = match earlier {
            EarlierAttempt::CompleteWithoutKeys => Some(RestoredUsers::default()),
            _ => archived_users.as_ref().map(|users| users::add(users, target)).transpose()?,
        };

        // The target can only tell whether the tied partitions fit on one group's disks once it has
        // all the rows.
        if !backup.tied_partitions.is_empty() {
            target.adopt_ties(&backup)?;
        }
        let users = finish(users)?;
        Ok(Restored { backup, time_ms, keys: Some(ingest.keys()), users })
    }
}

/// Replays all partitions and sends them to the target. A partition with prepared transactions
/// stays in the scratch engine until all other partitions have been replayed.
fn send_partitions(replay: &Replay<'_>, snapshots: &[Snapshot]) -> Result<()> {
    let waits = |state: &PartitionState| {
        state.transactions.entries.values().any(|entry| entry.phase == Phase::Prepared)
    };
    let states = parallel::map(snapshots, |snapshot| {
        let state = replay.run(snapshot)?;
        if !waits(&state) {
            replay.send(snapshot.partition)?;
        }
        Ok(state)
    })?;

    let waiting: Vec<_> = snapshots.iter().zip(&states).filter(|(_, state)| waits(state)).collect();
    if waiting.is_empty() {
        return Ok(());
    }

    let committed = cut::committed(&states, &cut::forgotten(replay.log, &BTreeSet::new())?);
    let finish = |(snapshot, state): &(&Snapshot, &PartitionState)| {
        replay.commit(snapshot.partition, (*state).clone(), &committed)?;
        replay.send(snapshot.partition)
    };
    parallel::map(&waiting, finish).map(drop)
}
