//! A backup's manifest. It is stored as JSON and never encrypted, so that backups can be listed and
//! deleted without their key.

use std::num::NonZeroU32;

use bytes::Bytes;
use flin_data::partitioner::{KeyFamilies, Partitioner};
use flin_storage::ids::{FeatureLevel, PartitionId};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::{Error, Result};
use crate::format::key::{ITERATIONS_MAX, Key, Passphrase};

/// The format version that this release writes, which is also the newest version that it can read.
const FORMAT: u32 = 1;
/// The placeholder that an embedded database uses instead of a cluster id.
pub(crate) const EMBEDDED: &str = "embedded";
/// The maximum difference between two clocks before one of them is considered wrong.
pub(crate) const CLOCK_SKEW_MS_MAX: u64 = 5 * 60_000;

/// The description of a complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The backup's name, which is unique within its cluster.
    pub name: String,
    /// The cluster id, or `embedded` for an embedded database.
    pub cluster_id: String,
    /// The point in time that the backup's data reflects, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The number of keys in the backup's snapshots.
    pub keys: u64,
    /// The number of users in the backup, or `None` if the backup tool, the nodes or the database
    /// could not include users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<usize>,
    /// The size of the backup's objects before compression, excluding any log that was archived
    /// later.
    pub data_bytes: u64,
    /// The size of the same objects in the store.
    pub stored_bytes: u64,
    /// The backup's id, which consists of its start time and a random number.
    pub(crate) id: String,
    /// The feature level of the backup's rows and log. Versions that do not know this level reject
    /// the backup. Entries that were archived after the backup's time can have a higher level.
    pub feature_level: FeatureLevel,
    /// The number of PBKDF2 iterations, or `None` if the backup is not encrypted.
    pub(crate) key_iterations: Option<NonZeroU32>,
    pub(crate) snapshots: Vec<Snapshot>,
    /// Each partition's log index after all snapshots were taken. Every restore includes at least
    /// the entries up to these indexes.
    pub(crate) floors: Vec<u64>,
    /// The cluster's key families. A backup that has any key families is at feature level 5 or
    /// higher.
    #[serde(default, skip_serializing_if = "KeyFamilies::is_empty")]
    pub(crate) key_families: KeyFamilies,
    /// The partitions that the cluster's transactions were using together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) tied_partitions: Vec<u32>,
    /// The job that made the backup. It is `None` for a one-off backup, for a backup that an
    /// archiver took, and for all backups from before 0.6.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maker: Option<Maker>,
}

/// A recurring job, whose retention applies only to the backups that it has made. A job is
/// identified by the name of its series or, if it has none, by its retention rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maker {
    /// The name of the job's series of backups.
    pub series: Option<String>,
    /// The number of backups that the job keeps.
    pub count: Option<usize>,
    /// How far back the job's backups must be able to restore, in milliseconds.
    pub window_ms: Option<u64>,
}

impl Maker {
    pub(crate) fn is_same_job(&self, other: &Maker) -> bool {
        if self.series.is_some() { self.series == other.series } else { self == other }
    }
}

/// The snapshot of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub partition: PartitionId,
    /// The index of the last entry that the snapshot includes.
    pub index: u64,
    /// See [`flin_data::restore::RestoreState::index_offset`].
    pub index_offset: u64,
    pub keys: u64,
    /// The partition's time, or 0 in backups from before 0.5.0.
    #[serde(default)]
    pub time_ms: u64,
    pub parts: u32,
    /// If the partition was [promoted](flin_data::standby::Role::Promoted), the token of the
    /// demotion that preceded the promotion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub succeeds: Option<u64>,
}

/// The stored form of a manifest.
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope {
    format: u32,
    /// The checksum of `seal` and `manifest`.
    checksum: String,
    /// An empty message, encrypted with the manifest as its context, which authenticates the
    /// manifest. It is empty if the backup is not encrypted.
    seal: String,
    manifest: Box<RawValue>,
}

/// The fields that are common to the manifests of all format versions.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl Manifest {
    /// Returns the number of partitions that the cluster had.
    pub fn partitions(&self) -> usize {
        self.snapshots.len()
    }

    /// Returns the snapshot of the partition that stores `key`.
    pub(crate) fn snapshot_of(&self, key: &[u8]) -> &Snapshot {
        let partitioner =
            Partitioner::new(self.partitions() as u16).with_families(self.key_families.clone());
        &self.snapshots[usize::from(partitioner.partition_of(key).0)]
    }

    /// Returns whether restoring the backup requires a key.
    pub fn is_encrypted(&self) -> bool {
        self.key_iterations.is_some()
    }

    /// Returns whether a wrong clock dated the backup in the future. Such a backup must not be
    /// mistaken for the newest.
    pub(crate) fn is_from_future(&self, now_ms: u64) -> bool {
        is_from_future(self.time_ms, now_ms)
    }

    /// Returns the total number of log entries that the backup includes, across all partitions.
    /// Unlike the backup's time, this does not depend on any clock, but a forced recovery can lower
    /// it.
    pub(crate) fn log_entries(&self) -> u128 {
        self.floors.iter().copied().map(u128::from).sum()
    }

    /// Returns the index of the last entry in each partition's snapshot.
    pub(crate) fn snapshot_indexes(&self) -> Vec<u64> {
        self.snapshots.iter().map(|snapshot| snapshot.index).collect()
    }

    pub(crate) fn path(cluster_id: &str, name: &str) -> String {
        format!("{cluster_id}/{name}.json")
    }

    pub(crate) fn encode(&self, key: Option<&Key>) -> Bytes {
        let manifest = to_raw_value(self).expect("a manifest is plain data");
        let seal = key.map(|key| key.seal(manifest.get().as_bytes(), Vec::new()));
        let seal = hex::encode(seal.unwrap_or_default());
        let envelope =
            Envelope { format: FORMAT, checksum: checksum(&seal, &manifest), seal, manifest };
        serde_json::to_vec(&envelope).expect("a manifest is plain data").into()
    }

    pub(crate) fn decode(path: &str, json: &[u8]) -> Result<(Manifest, Envelope)> {
        let damaged = |error| Error::damaged(path, error);
        let newer =
            |what| Error::Refused(format!("{path} has {what}: use a newer version of Flin"));

        let Versioned { format } = serde_json::from_slice(json).map_err(damaged)?;
        if format != FORMAT {
            return Err(newer(format!("format {format}")));
        }

        let envelope: Envelope = serde_json::from_slice(json).map_err(damaged)?;
        if envelope.checksum != checksum(&envelope.seal, &envelope.manifest) {
            return Err(Error::damaged(path, "its checksum is wrong"));
        }

        let manifest: Manifest = serde_json::from_str(envelope.manifest.get()).map_err(damaged)?;
        if manifest.feature_level > FeatureLevel::NEWEST {
            return Err(newer(format!("feature level {}", manifest.feature_level)));
        }
        let written = Manifest::path(&manifest.cluster_id, &manifest.name);
        if written != path {
            return Err(Error::damaged(path, format!("it has to keep its name {written}")));
        }
        manifest
            .is_valid()
            .then_some((manifest, envelope))
            .ok_or_else(|| Error::damaged(path, "its fields are invalid"))
    }

    fn is_valid(&self) -> bool {
        start_time_ms(&self.id).is_some()
            && self
                .snapshots
                .iter()
                .map(|snapshot| usize::from(snapshot.partition.0))
                .eq(0..self.floors.len())
            && self.key_iterations.is_none_or(|iterations| iterations.get() <= ITERATIONS_MAX)
    }
}

impl Envelope {
    /// Derives the backup's key, and verifies that this manifest was sealed with it.
    pub fn key(&self, manifest: &Manifest, passphrase: Option<&Passphrase>) -> Result<Option<Key>> {
        let refused = |what| Err(Error::Key(format!("the backup {} {what}", manifest.name)));
        let key = match (manifest.key_iterations, passphrase) {
            (None, None) => return Ok(None),
            // Anyone with write access to the store could have created an unencrypted backup.
            (None, Some(_)) => {
                return refused("is not encrypted: leave the key out if you trust it");
            }
            (Some(_), None) => return refused("is encrypted: give its key"),
            (Some(iterations), Some(passphrase)) => passphrase.key(&manifest.id, iterations),
        };

        match key
            .open(self.manifest.get().as_bytes(), &mut hex::decode(&self.seal).unwrap_or_default())
        {
            Some(_) => Ok(Some(key)),
            None => refused("is encrypted with another key"),
        }
    }
}

/// Returns the start time of the backup with this id, or `None` if `id` is not a valid backup id.
pub(crate) fn start_time_ms(id: &str) -> Option<u64> {
    let (time, random) = id.split_once('-')?;
    hex::decode(random).ok().and(time.parse().ok())
}

fn checksum(seal: &str, manifest: &RawValue) -> String {
    format!("{:016x}", xxh3_64(format!("{seal}{manifest}").as_bytes()))
}

/// Returns whether a wrong clock dated a backup or checkpoint in the future.
pub(crate) fn is_from_future(time_ms: u64, now_ms: u64) -> bool {
    time_ms > now_ms.saturating_add(CLOCK_SKEW_MS_MAX)
}
