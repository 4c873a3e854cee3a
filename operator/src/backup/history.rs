//! Recognizes a FlinBackup that has been created a second time.
//!
//! Velero and GitOps tools recreate objects without their status, typically after an incident. If
//! such a FlinBackup ran as usual, it would back up the corrupted data, and its retention policy
//! would delete the very backups that are needed for recovery. A finished FlinBackup therefore
//! leaves two traces:
//!
//! - An annotation with its result. A saved copy of the object carries the annotation, so it
//!   reports that result and does not run.
//! - Its name in one of the cluster's ConfigMaps, if it has a retention policy. A manifest that is
//!   reapplied from Git is indistinguishable from a user asking for a new backup, so that
//!   FlinBackup does run, but it does not delete or displace any backup.
//!
//! Scheduled FlinBackups need no ConfigMap entry, because only the original object that the
//! schedule created ever runs.

use flin_crds::{FlinBackup, FlinCluster, TransferPhase, TransferStatus, names};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Client, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::fingerprint::ANNOTATION_FINGERPRINT;
use super::pod::{owned_metadata, short_hash};
use crate::apply::Applier;
use crate::observe::read;
use crate::reconcile::{Error, Result};
use crate::requests::namespace_of;

/// The annotation that marks a FlinBackup that a schedule started outside its scheduled times.
pub(super) const ANNOTATION_EXTRA: &str = "flin.io/extra-backup";
/// The annotation that holds the [`Record`] of a finished FlinBackup.
const ANNOTATION_RESULT: &str = "flin.io/backup-result";

/// The maximum number of names in the ConfigMap, which keeps it well below its size limit. The
/// oldest names are removed first.
const NAMES_MAX: usize = 5000;
/// The period after the creation of a FlinCluster that adopts volumes, during which a new
/// FlinBackup counts as possibly recreated. Such a FlinCluster has lost the history ConfigMap, and
/// FlinBackups created this soon afterwards may have been restored along with the FlinCluster.
const ADOPTION_SECONDS: i64 = 86_400;

/// The result of a FlinBackup. Records are persisted, so the fields must not be renamed.
#[derive(Serialize, Deserialize)]
struct Record {
    /// A hash of the name, cluster and store. A user may copy the object in order to create a
    /// different backup, and the record must not apply to that backup.
    subject: String,
    uid: Option<String>,
    status: TransferStatus,
}

/// Returns the original's result if this FlinBackup is a saved copy of an earlier one.
pub(super) fn earlier_result(backup: &FlinBackup) -> Option<TransferStatus> {
    record(backup).filter(|record| record.uid != backup.uid()).map(|record| record.status)
}

pub(super) fn is_scheduled(backup: &FlinBackup) -> bool {
    backup.labels().contains_key(names::LABEL_BACKUP_SCHEDULE)
}

/// Returns whether a FlinBackup has a schedule's label but is not the original object that the
/// schedule created.
pub(super) fn is_copy_of_scheduled(backup: &FlinBackup) -> bool {
    let is_original = !backup.owner_references().is_empty()
        && backup.annotations().contains_key(ANNOTATION_FINGERPRINT)
        && earlier_result(backup).is_none();
    is_scheduled(backup) && !is_original
}

/// Returns whether this FlinBackup's retention policy may already have been applied.
pub(super) async fn may_have_applied_retention(
    client: &Client,
    backup: &FlinBackup,
    cluster: &FlinCluster,
) -> Result<bool> {
    if !needs_entry(backup) {
        return Ok(false);
    }

    let times = backup.creation_timestamp().zip(cluster.creation_timestamp());
    let follows_adoption = cluster.spec.adopt
        && times.is_some_and(|(backup_created, cluster_created)| {
            backup_created.0.as_second() < cluster_created.0.as_second() + ADOPTION_SECONDS
        });

    let entries = config_map(client, backup).await?.and_then(|history| history.data);
    let is_listed = entries.is_some_and(|entries| entries.contains_key(&backup.name_any()));
    Ok(is_listed || follows_adoption || earlier_result(backup).is_some())
}

/// Records a finished FlinBackup in its annotation and, if necessary, in the ConfigMap. Does
/// nothing if it already has the annotation.
pub(super) async fn record_result(
    applier: Applier<'_>,
    backup: &FlinBackup,
    status: &TransferStatus,
) -> Result<()> {
    // A copy keeps its original's record, unless the copy itself has run.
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

    let metadata = owned_metadata(&owner, &names::backup_history(cluster));
    applier.create_missing(&ConfigMap { metadata, ..ConfigMap::default() }).await?;
    let history = config_map(applier.client, backup).await?.ok_or(Error::Conflict)?;

    // Make space for the new entry by removing the oldest entries beyond the limit.
    let mut entries: Vec<_> = history.data.into_iter().flatten().collect();
    entries.sort_by(|(_, left), (_, right)| right.cmp(left));
    let oldest = entries.into_iter().skip(NAMES_MAX - 1);
    let mut changes: Map<_, _> = oldest.map(|(name, _)| (name, Value::Null)).collect();
    let created = backup.creation_timestamp().map(|time| time.0.to_string());
    changes.insert(backup.name_any(), created.unwrap_or_default().into());
    Ok(applier.patch_observed::<ConfigMap>(&history.metadata, json!({"data": changes})).await?)
}
