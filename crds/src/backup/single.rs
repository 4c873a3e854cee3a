//! The `FlinBackup` resource.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use super::status::{TransferPhase, TransferStatus};
use super::store::{BackupStore, Retention};
use crate::spec::PodTemplate;

/// A one-time full backup. The spec cannot be changed.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "flin.io",
    version = "v1alpha1",
    kind = "FlinBackup",
    shortname = "fb",
    namespaced,
    status = "FlinBackupStatus",
    derive = "PartialEq",
    doc = "A full backup of a FlinCluster. Deleting the resource keeps the data in the store.",
    cel,
    validation = Rule::new("size(self.metadata.name) <= 54")
        .message("the name of a FlinBackup may have at most 54 characters, because names of Jobs \
                  are derived from it")
)]
#[x_kube(validation = Rule::new("self == oldSelf").message(
    "a FlinBackup cannot be changed: create another one"
))]
#[serde(rename_all = "camelCase")]
pub struct FlinBackupSpec {
    /// The FlinCluster to back up, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub cluster: String,

    /// Where the backup is stored.
    pub store: BackupStore,

    /// Which of the backups with this same retention to keep in the store after this backup. By
    /// default, all backups are kept. Retention is not applied if the cluster has had a FlinBackup
    /// with the same name before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,

    /// The number of seconds after which the backup fails if it has not finished. The default is
    /// one day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub deadline_seconds: Option<i32>,

    /// A strategic merge patch for the backup pod, for setting resources, environment variables,
    /// volumes, labels, annotations and so on. The container is named `flin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
}

impl FlinBackup {
    /// Returns the backup's current phase.
    pub fn phase(&self) -> TransferPhase {
        self.status.as_ref().map(|status| status.transfer.phase).unwrap_or_default()
    }

    /// Returns whether the backup has reached a final phase: succeeded, failed or skipped.
    pub fn is_finished(&self) -> bool {
        !matches!(self.phase(), TransferPhase::Pending | TransferPhase::Running)
    }
}

/// The observed state of a backup.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FlinBackupStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// The backup's phase, progress and result.
    #[serde(flatten)]
    pub transfer: TransferStatus,

    /// The Ready condition, which is true once the backup is complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
