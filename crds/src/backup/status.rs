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

    /// What it waits for, how far it is, or why it failed.
    #[serde(default)]
    pub message: String,

    /// What went wrong last, such as a quota that refuses the pod. The message repeats it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,

    /// The progress while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<TransferProgress>,

    /// The backup that was made or restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSummary>,
}

impl TransferStatus {
    /// A status without progress and result.
    pub fn new(phase: TransferPhase, message: impl Into<String>) -> Self {
        Self { phase, message: message.into(), problem: None, progress: None, backup: None }
    }
}

/// The phases of a backup or restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TransferPhase {
    /// It has not started; the message says why.
    #[default]
    Pending,
    /// Its Job runs.
    Running,
    /// It is complete.
    Succeeded,
    /// Its Job has given up.
    Failed,
    /// Nothing was done: the cluster of a restore existed before, or a FlinBackup is a copy of one
    /// that a schedule made.
    Skipped,
}

/// The progress of a backup or restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TransferProgress {
    /// The number of complete partitions.
    #[serde(alias = "partitions_done")]
    pub partitions_done: i32,

    /// The number of partitions of the backup.
    pub partitions: i32,

    /// The bytes that were copied.
    pub bytes: i64,
}

/// A complete backup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupSummary {
    /// Its name in the store, for `restoreFrom.backupName`.
    pub name: String,

    /// The id of the cluster that it was made of.
    #[serde(alias = "cluster_id")]
    pub cluster_id: String,

    /// The time of its data.
    pub time: Time,

    /// The number of keys.
    pub keys: i64,

    /// Its size in the store in bytes.
    #[serde(default, alias = "stored_bytes", skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<i64>,
}
