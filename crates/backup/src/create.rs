//! Creates full backups.

use std::mem;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::PartitionState;
use flin_data::operation::Refusal;
use flin_data::restore::read_pages;
use flin_data::standby::Role;
use flin_engine::row_cache::exact_state;
use flin_storage::engine::Reader;
use flin_storage::ids::{FeatureLevel, PartitionId};

use crate::cluster::{Layout, Positions, Source};
use crate::error::{Error, Result};
use crate::format::key::random;
use crate::format::manifest::{EMBEDDED, Manifest, Snapshot};
use crate::format::payload::{PAYLOAD_BYTES, Position, SnapshotPart};
use crate::log_writer::{HOLD_DURATION, LogWriter, check_known_level};
use crate::objects::{Objects, part_path};
use crate::parallel;
use crate::repository::Repository;

/// The interval at which the log is copied while snapshots are being taken.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// How long a finished backup holds the log, so that an archiver can continue it. It is short,
/// because a drain waits this long if there is no archiver.
const HANDOVER_DURATION: Duration = Duration::from_secs(30);
/// The maximum number of attempts to copy a snapshot. An attempt fails if the node that serves it
/// stops.
const SNAPSHOT_ATTEMPTS: usize = 4;
const NAME_BYTES_MAX: usize = 200;
const NAME_TIME_FORMAT: &str = "%Y%m%d-%H%M%S";
const NAME_RANDOM_BYTES: usize = 3;

/// The result of [`Repository::create`].
#[derive(Clone, Debug)]
pub struct Created {
    /// The backup's manifest.
    pub backup: Manifest,
    /// Whether the backup already existed in the store, in which case nothing was written.
    pub existed: bool,
}

/// A summary of the data in a backup's objects.
struct Content {
    snapshots: Vec<Snapshot>,
    floors: Vec<u64>,
    time_ms: u64,
}

impl Repository {
    /// Backs up a cluster. If no name is given, one is generated from the backup's time. If the
    /// cluster already has a backup with that name, it is returned and nothing is written.
    ///
    /// # Errors
    /// Returns any error from the cluster or the store, or [`Error::Key`] if the backup already
    /// exists with a different key.
    pub fn create(&self, source: &dyn Source, name: Option<&str>) -> Result<Created> {
        let start = source.positions()?;
        self.write_backup(&start, name, |objects, log| {
            log.hold(source, HOLD_DURATION);
            let content = self.copy_cluster(source, start.ends.len(), objects, log);
            log.hold(source, if content.is_ok() { HANDOVER_DURATION } else { Duration::ZERO });
            content
        })
    }

    fn copy_cluster(
        &self,
        source: &dyn Source,
        partitions: usize,
        objects: &Objects<'_>,
        log: &mut LogWriter,
    ) -> Result<Content> {
        let snapshots = self.copy_snapshots(source, partitions, objects, log)?;
        let floors = source.positions()?.indexes();
        Ok(Content { snapshots, floors, time_ms: log.checkpoint(source, objects)? })
    }

    /// Backs up an embedded database. `view` is a snapshot of the database at `time_ms`, and none
    /// of its rows use a newer format than `format`.
    ///
    /// # Errors
    /// Returns any error from the engine or the store.
    pub fn create_embedded(
        &self,
        view: &dyn Reader,
        format: FeatureLevel,
        time_ms: u64,
    ) -> Result<Manifest> {
        let partition = PartitionId(0);
        let state = exact_state(view, partition)?.unwrap_or_else(PartitionState::blank);
        let ends = vec![Position {
            index: state.applied.0,
            term: state.applied_term.0,
            time_ms: state.last_time.0,
            fingerprint: 0,
        }];
        let at = Positions {
            cluster_id: EMBEDDED.into(),
            feature_level: format.max(FeatureLevel::THIRD),
            time_ms,
            revision: 0,
            ends,
            layout: Layout::default(),
        };

        let created = self.write_backup(&at, None, |objects, log| {
            let snapshot = self.write_snapshot(objects, partition, |take| {
                take(state.encode())?;
                read_pages(view, partition, take)?
            })?;
            log.put(objects, Vec::new(), Some(&at), &at.ends)?;
            Ok(Content { snapshots: vec![snapshot], floors: at.indexes(), time_ms })
        });
        Ok(created?.backup)
    }

    /// Calls `write` to store the backup's objects, and then stores the manifest.
    fn write_backup(
        &self,
        start: &Positions,
        name: Option<&str>,
        write: impl FnOnce(&Objects<'_>, &mut LogWriter) -> Result<Content>,
    ) -> Result<Created> {
        let Positions { cluster_id, feature_level, layout, .. } = start.clone();
        let name = name.map_or_else(|| default_name(start.time_ms), str::to_owned);
        check_name(&name)?;
        check_known_level(feature_level)?;
        if let Some((backup, _)) = self.read_manifest(&cluster_id, &name)? {
            return self.open(&backup).map(|_| Created { backup, existed: true });
        }

        let id = format!("{}-{}", start.time_ms, hex::encode(random::<16>()));
        let passphrase = self.passphrase.as_ref();
        let key = passphrase.map(|passphrase| passphrase.key(&id, passphrase.iterations));
        let objects = Objects::new(&*self.store, &cluster_id, &id, key);

        self.progress.begin(start.ends.len());
        let mut log = LogWriter::begin(&id, start);
        let written = write(&objects, &mut log);
        // Clean up after a failure. Any objects that cannot be deleted here are deleted later by
        // `prune`.
        let Content { snapshots, floors, time_ms } =
            written.inspect_err(|_| drop(objects.delete_all()))?;

        let manifest = Manifest {
            name,
            cluster_id,
            time_ms,
            keys: snapshots.iter().map(|snapshot| snapshot.keys).sum(),
            users: log.user_count(),
            data_bytes: objects.data_bytes.load(Relaxed),
            stored_bytes: objects.stored_bytes.load(Relaxed),
            id,
            feature_level: log.feature_level(),
            key_iterations: passphrase.map(|passphrase| passphrase.iterations),
            snapshots,
            floors,
            key_families: layout.key_families,
            tied_partitions: layout.tied_partitions,
            maker: self.maker.clone(),
        };

        let path = Manifest::path(&manifest.cluster_id, &manifest.name);
        self.store.put(&path, manifest.encode(objects.key.as_ref()))?;
        Ok(Created { backup: manifest, existed: false })
    }

    /// Copies all snapshots. The log is copied concurrently, because nodes do not retain it for
    /// long.
    fn copy_snapshots(
        &self,
        source: &dyn Source,
        partitions: usize,
        objects: &Objects<'_>,
        log: &mut LogWriter,
    ) -> Result<Vec<Snapshot>> {
        let partitions: Vec<_> = (0..).map(PartitionId).take(partitions).collect();
        let log_error = OnceLock::new();

        let snapshots = std::thread::scope(|scope| {
            // Dropping `_running` at the end of the scope tells the log thread to stop.
            let (_running, ended) = sync_channel::<()>(0);
            let log_error = &log_error;
            scope.spawn(move || {
                while ended.recv_timeout(LOG_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    if let Err(error) = log.catch_up(source, objects) {
                        return drop(log_error.set(error));
                    }
                }
            });
            parallel::map(&partitions, |partition| match log_error.get() {
                Some(_) => Err(Error::Cancelled),
                None => self.copy_snapshot(source, objects, *partition),
            })
        });
        log_error.into_inner().map_or(snapshots, Err)
    }

    fn copy_snapshot(
        &self,
        source: &dyn Source,
        objects: &Objects<'_>,
        partition: PartitionId,
    ) -> Result<Snapshot> {
        let attempt =
            || self.write_snapshot(objects, partition, |take| source.snapshot(partition, take));
        let mut earlier = std::iter::repeat_with(attempt).take(SNAPSHOT_ATTEMPTS - 1);
        earlier.find(|result| !matches!(result, Err(Error::Unavailable(_)))).unwrap_or_else(attempt)
    }

    /// Stores the snapshot that `read` produces, which is the partition's record followed by pages
    /// of rows.
    fn write_snapshot(
        &self,
        objects: &Objects<'_>,
        partition: PartitionId,
        read: impl FnOnce(&mut dyn FnMut(Bytes) -> Result<()>) -> Result<()>,
    ) -> Result<Snapshot> {
        let mut snapshot = Snapshot::default();
        let mut part = SnapshotPart::default();
        let put = |snapshot: &mut Snapshot, part: &mut SnapshotPart| {
            snapshot.parts += 1;
            objects.put(&part_path(snapshot, snapshot.parts - 1), mem::take(part))
        };

        read(&mut |page| {
            if snapshot.parts == 0 && part.state.is_empty() {
                snapshot = snapshot_from_record(partition, page.clone())?;
                part.state = page;
                return Ok(());
            }
            self.progress.add_bytes(page.len())?;
            part.pages.push(page);
            let is_full = part.pages.iter().map(Bytes::len).sum::<usize>() >= PAYLOAD_BYTES;
            if is_full { put(&mut snapshot, &mut part) } else { Ok(()) }
        })?;

        put(&mut snapshot, &mut part)?;
        self.progress.finish_partition();
        Ok(snapshot)
    }
}

/// Builds a snapshot's description from the partition record that the snapshot begins with.
fn snapshot_from_record(partition: PartitionId, record: Bytes) -> Result<Snapshot> {
    let state = PartitionState::decode(record).map_err(|error| {
        Error::Refused(format!("use a program of the cluster's version: {error}"))
    })?;

    if state.restore.is_running {
        return Err(Error::Unavailable("a restore has begun there and not finished".into()));
    }
    let succeeds = match state.role {
        Role::Standby(_) => return Err(Error::Unavailable(Refusal::Standby.to_string())),
        Role::Promoted { token } => Some(token),
        Role::Primary | Role::Demoted { .. } | Role::Superseded { .. } => None,
    };

    let keys =
        state.keys.saturating_sub(state.database_keys.get(&Database::SYSTEM).copied().unwrap_or(0));
    Ok(Snapshot {
        partition,
        index: state.applied.0,
        index_offset: state.restore.index_offset,
        keys,
        time_ms: state.last_time.0,
        parts: 0,
        succeeds,
    })
}

/// Checks that `name` is a valid backup name.
///
/// # Errors
/// Returns [`Error::Refused`] with a description of the naming rules.
pub fn check_name(name: &str) -> Result<()> {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-');
    if name.starts_with(char::is_alphanumeric)
        && name.len() <= NAME_BYTES_MAX
        && name.bytes().all(is_allowed)
    {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "a name has at most {NAME_BYTES_MAX} lower-case letters, digits, dots and dashes, and \
         begins with a letter or digit"
    )))
}

pub(crate) fn default_name(time_ms: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(time_ms.cast_signed()).unwrap_or_default();
    format!("{}-{}", time.strftime(NAME_TIME_FORMAT), hex::encode(random::<NAME_RANDOM_BYTES>()))
}

/// Returns whether `name` has the form that [`default_name`] produces.
pub(crate) fn is_default_name(name: &str) -> bool {
    let Some((time, random)) = name.rsplit_once('-') else { return false };
    jiff::civil::DateTime::strptime(NAME_TIME_FORMAT, time).is_ok()
        && hex::decode(random).is_ok_and(|bytes| bytes.len() == NAME_RANDOM_BYTES)
}
