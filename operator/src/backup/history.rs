//! Recognizes a FlinBackup that is created a second time.
//!
//! Velero and GitOps create objects again without their status, typically after an accident. A
//! FlinBackup that then ran as usual would copy the damaged data, and its retention would delete
//! the backups that are needed now. So a finished FlinBackup leaves two traces:
//!
//! - An annotation with its result. A saved copy has it, shows that result, and does not run.
//! - Its name in a ConfigMap of the cluster, if it has a retention. A manifest from Git cannot be
//!   told from a person who wants a new backup, so it does run, but deletes and displaces nothing.
//!
//! The FlinBackups of a schedule need no ConfigMap: they run only as the schedule created them.

use flin_crds::{FlinBackup, FlinCluster, TransferPhase, TransferStatus, names};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Client, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::fingerprint::ANNOTATION_FINGERPRINT;
use super::pod::{owned_by, short_hash};
use crate::apply::Applier;
use crate::observe::read;
use crate::reconcile::{Error, Result};
use crate::requests::namespace_of;

/// The annotation of a FlinBackup that a schedule starts between its times.
pub(super) const ANNOTATION_EXTRA: &str = "flin.io/extra-backup";
/// The annotation of a finished FlinBackup, with a [`Record`].
const ANNOTATION_RESULT: &str = "flin.io/backup-result";

/// The most names in the ConfigMap, which keeps it well below its limit. The oldest go first.
const NAMES_MAX: usize = 5000;
/// A FlinCluster that adopts volumes has lost the ConfigMap. FlinBackups that are created within
/// this time after it may have come back with it.
const ADOPTION_SECONDS: i64 = 86_400;

/// The result of a FlinBackup. It is stored: keep the names of the fields.
#[derive(Serialize, Deserialize)]
struct Record {
    /// A hash of name, cluster and store, because people copy an object to make another from it.
    subject: String,
    uid: Option<String>,
    status: TransferStatus,
}

/// The result of the earlier FlinBackup that this one is a saved copy of.
pub(super) fn earlier_result(backup: &FlinBackup) -> Option<TransferStatus> {
    record(backup).filter(|record| record.uid != backup.uid()).map(|record| record.status)
}

pub(super) fn is_scheduled(backup: &FlinBackup) -> bool {
    backup.labels().contains_key(names::LABEL_BACKUP_SCHEDULE)
}

/// Whether a FlinBackup has the label of a schedule, but is not as the schedule created it.
pub(super) fn is_copy_of_scheduled(backup: &FlinBackup) -> bool {
    let is_original = !backup.owner_references().is_empty()
        && backup.annotations().contains_key(ANNOTATION_FINGERPRINT)
        && earlier_result(backup).is_none();
    is_scheduled(backup) && !is_original
}

/// Whether the retention of this FlinBackup may have been applied before.
pub(super) async fn may_be_repeated(
    client: &Client,
    backup: &FlinBackup,
    cluster: &FlinCluster,
) -> Result<bool> {
    if !needs_entry(backup) {
        return Ok(false);
    }
    let times = backup.creation_timestamp().zip(cluster.creation_timestamp());
    let follows_adoption = cluster.spec.adopt
        && times.is_some_and(|(own, of_cluster)| {
            own.0.as_second() < of_cluster.0.as_second() + ADOPTION_SECONDS
        });
    let entries = config_map(client, backup).await?.and_then(|history| history.data);
    let is_listed = entries.is_some_and(|entries| entries.contains_key(&backup.name_any()));
    Ok(is_listed || follows_adoption || earlier_result(backup).is_some())
}

/// Leaves the traces of a finished FlinBackup, unless it has the annotation.
pub(super) async fn remember(
    applier: Applier<'_>,
    backup: &FlinBackup,
    status: &TransferStatus,
) -> Result<()> {
    // A copy keeps the record of its original, unless it has run itself.
    let is_recorded = record(backup).is_some_and(|record| {
        record.uid == backup.uid() || record.status.phase == TransferPhase::Succeeded
    });
    if is_recorded || status.phase == TransferPhase::Skipped {
        return Ok(());
    }
    if needs_entry(backup) {
        add_entry(applier, backup).await?;
    }
    let record = Record { subject: subject(backup), uid: backup.uid(), status: status.clone() };
    let annotations = json!({ANNOTATION_RESULT: json!(record).to_string()});
    let patch = json!({"metadata": {"annotations": annotations}});
    Ok(applier.patch_observed::<FlinBackup>(&backup.metadata, patch).await?)
}

fn record(backup: &FlinBackup) -> Option<Record> {
    let record: Record = serde_json::from_str(backup.annotations().get(ANNOTATION_RESULT)?).ok()?;
    (record.subject == subject(backup)).then_some(record)
}

fn subject(backup: &FlinBackup) -> String {
    short_hash(&json!([backup.name_any(), backup.spec.cluster, backup.spec.store]).to_string())
}

fn needs_entry(backup: &FlinBackup) -> bool {
    backup.spec.retention.is_some() && !is_scheduled(backup)
}

async fn config_map(client: &Client, backup: &FlinBackup) -> Result<Option<ConfigMap>> {
    Ok(read((client, namespace_of(backup)), names::backup_history(&backup.spec.cluster)).await?)
}

async fn add_entry(applier: Applier<'_>, backup: &FlinBackup) -> Result<()> {
    let cluster = &backup.spec.cluster;
    let at = (applier.client, namespace_of(backup));
    let Some(owner) = read::<FlinCluster>(at, cluster.clone()).await? else {
        return Ok(());
    };
    let metadata = owned_by(&owner, &names::backup_history(cluster));
    applier.create_missing(&ConfigMap { metadata, ..ConfigMap::default() }).await?;
    let history = config_map(applier.client, backup).await?.ok_or(Error::Conflict)?;

    let mut entries: Vec<_> = history.data.into_iter().flatten().collect();
    entries.sort_by(|(_, one), (_, other)| other.cmp(one));
    let oldest = entries.into_iter().skip(NAMES_MAX - 1);
    let mut changes: Map<_, _> = oldest.map(|(name, _)| (name, Value::Null)).collect();
    let created = backup.creation_timestamp().map(|time| time.0.to_string());
    changes.insert(backup.name_any(), created.unwrap_or_default().into());
    Ok(applier.patch_observed::<ConfigMap>(&history.metadata, json!({"data": changes})).await?)
}
