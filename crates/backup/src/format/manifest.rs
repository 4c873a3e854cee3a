//! The manifest of a backup. It is JSON and never encrypted, so that backups can be listed and
//! deleted without their key.

use std::num::NonZeroU32;

use bytes::Bytes;
use flin_data::partitioner::KeyFamilies;
use flin_storage::ids::{FeatureLevel, PartitionId};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::{Error, Result};
use crate::format::key::{ITERATIONS_MAX, Key, Passphrase};

/// The format that this version writes, and the newest that it reads.
const FORMAT: u32 = 1;
/// In place of a cluster id, for an embedded database.
pub(crate) const EMBEDDED: &str = "embedded";
/// How far clocks may differ before one of them counts as wrong.
pub(crate) const CLOCK_SKEW_MS_MAX: u64 = 5 * 60_000;

/// A complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Its name among the backups of its cluster.
    pub name: String,
    /// The cluster, or `embedded`.
    pub cluster_id: String,
    /// It has the data of this time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The number of keys in its snapshots.
    pub keys: u64,
    /// The number of its users; `None` if the program, the nodes or the database could not include
    /// any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<usize>,
    /// The size of its objects before compression, without the log that was archived later.
    pub data_bytes: u64,
    /// Their size in the store.
    pub stored_bytes: u64,
    /// When it was begun, and a random number.
    pub(crate) id: String,
    /// That of its rows and of its log. Versions that do not know it refuse the backup.
    pub(crate) feature_level: FeatureLevel,
    /// Those of PBKDF2; `None` without encryption.
    pub(crate) key_iterations: Option<NonZeroU32>,
    pub(crate) snapshots: Vec<Snapshot>,
    /// The index of each partition after all snapshots were taken. Every restore includes at least
    /// these entries.
    pub(crate) floors: Vec<u64>,
    /// The key families of the cluster. A backup with any has feature level 5 or higher.
    #[serde(default, skip_serializing_if = "KeyFamilies::is_empty")]
    pub(crate) key_families: KeyFamilies,
    /// The partitions that its transactions were using together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) tied_partitions: Vec<u32>,
}

/// The snapshot of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub partition: PartitionId,
    /// The last entry that it includes.
    pub index: u64,
    /// See [`flin_data::restore::RestoreState::index_offset`].
    pub index_offset: u64,
    pub keys: u64,
    /// The time of the partition; 0 in backups from before 0.5.0.
    #[serde(default)]
    pub time_ms: u64,
    pub parts: u32,
    /// The token of the demotion after which the partition was
    /// [promoted](flin_data::standby::Role::Promoted), if it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub succeeds: Option<u64>,
}

/// A manifest as it is stored.
#[derive(Serialize, Deserialize)]
pub(crate) struct Envelope {
    format: u32,
    /// Of `seal` and `manifest`.
    checksum: String,
    /// Nothing, encrypted with the manifest as context; empty without encryption.
    seal: String,
    manifest: Box<RawValue>,
}

/// What the manifests of all formats have.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl Manifest {
    /// The number of partitions that the cluster had.
    pub fn partitions(&self) -> usize {
        self.snapshots.len()
    }

    /// Whether a restore needs a key.
    pub fn is_encrypted(&self) -> bool {
        self.key_iterations.is_some()
    }

    /// Whether a wrong clock has dated it ahead. Such a backup must not pass for the newest.
    pub(crate) fn is_from_future(&self, now_ms: u64) -> bool {
        is_from_future(self.time_ms, now_ms)
    }

    /// How many entries of all logs it includes. Unlike its time this depends on no clock, but a
    /// forced recovery can lower it.
    pub(crate) fn log_entries(&self) -> u128 {
        self.floors.iter().copied().map(u128::from).sum()
    }

    /// The last entry in the snapshot of each partition.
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
        begun_ms(&self.id).is_some()
            && self
                .snapshots
                .iter()
                .map(|snapshot| usize::from(snapshot.partition.0))
                .eq(0..self.floors.len())
            && self.key_iterations.is_none_or(|iterations| iterations.get() <= ITERATIONS_MAX)
    }
}

impl Envelope {
    /// The key of the backup, after a check that it has sealed this manifest.
    pub fn key(&self, manifest: &Manifest, passphrase: Option<&Passphrase>) -> Result<Option<Key>> {
        let refused = |what| Err(Error::Key(format!("the backup {} {what}", manifest.name)));
        let key = match (manifest.key_iterations, passphrase) {
            (None, None) => return Ok(None),
            // Anybody who can write to the store could have made it.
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

/// When the backup with this id was begun; `None` if it is not an id.
pub(crate) fn begun_ms(id: &str) -> Option<u64> {
    let (time, random) = id.split_once('-')?;
    hex::decode(random).ok().and(time.parse().ok())
}

fn checksum(seal: &str, manifest: &RawValue) -> String {
    format!("{:016x}", xxh3_64(format!("{seal}{manifest}").as_bytes()))
}

/// Whether a wrong clock has dated a backup or a checkpoint ahead.
pub(crate) fn is_from_future(time_ms: u64, now_ms: u64) -> bool {
    time_ms > now_ms.saturating_add(CLOCK_SKEW_MS_MAX)
}
