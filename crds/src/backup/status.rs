//! The status of a backup or restore.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of a backup or restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TransferStatus {
    /// The current phase.
    #[serde(default)]
    pub phase: TransferPhase,

    /// What the backup or restore is waiting for, how far it has progressed, or why it failed.
    #[serde(default)]
    pub message: String,

    /// The most recent problem, for example a quota that rejects the pod. The message includes this
    /// text too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,

    /// The progress of the backup or restore while it is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<TransferProgress>,

    /// The backup that was created or restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSummary>,
}

impl TransferStatus {
    /// Creates a status that has no progress or result.
    pub fn new(phase: TransferPhase, message: impl Into<String>) -> Self {
        Self { phase, message: message.into(), problem: None, progress: None, backup: None }
    }
}

/// The phases of a backup or restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TransferPhase {
    /// The backup or restore has not started. The message explains why.
    #[default]
    Pending,
    /// The Job is running.
    Running,
    /// The backup or restore is complete.
    Succeeded,
    /// The Job has failed and will not be retried.
    Failed,
    /// Nothing was done, either because the cluster to restore into already existed or because the
    /// FlinBackup is a copy of one that a schedule created.
    Skipped,
}

/// The progress of a backup or restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TransferProgress {
    /// The number of partitions that have been copied completely.
    #[serde(alias = "partitions_done")]
    pub partitions_done: i32,

    /// The total number of partitions in the backup.
    pub partitions: i32,

    /// The number of bytes copied so far.
    pub bytes: i64,
}

/// A complete backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupSummary {
    /// The backup's name in the store. Use it as `restoreFrom.backupName`.
    pub name: String,

    /// The id of the cluster that was backed up.
    #[serde(alias = "cluster_id")]
    pub cluster_id: String,

    /// The point in time that the backup's data reflects.
    pub time: Time,

    /// The number of keys in the backup.
    pub keys: i64,

    /// The backup's size in the store, in bytes.
    #[serde(default, alias = "stored_bytes", skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<i64>,
}
