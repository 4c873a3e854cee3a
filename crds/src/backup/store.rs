//! The settings for backup storage and retention.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Where backups are stored: in S3 or on a volume. Clusters can share a store.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.s3) != has(self.volume)").message(
    "a store needs either s3 or volume"
))]
#[serde(rename_all = "camelCase")]
pub struct BackupStore {
    /// A bucket in S3 or an S3-compatible service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Store>,

    /// A persistent volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeStore>,

    /// The directory in the bucket or on the volume, for example `flin/daily`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = r"^\w[-.\w]*(/\w[-.\w]*)*/?$"))]
    pub path: Option<String>,

    /// The name of a Secret whose `passphrase` key is used to encrypt the backups. The backups
    /// cannot be restored without the passphrase, so keep a copy of it outside Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub encryption_secret_name: Option<String>,

    /// The maximum transfer rate in bytes per second, for example `50Mi`. There is no limit by
    /// default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 12), regex(pattern = r"^[1-9][0-9]*(Mi|Gi)$"))]
    pub bytes_per_second: Option<String>,
}

/// A bucket in S3 or an S3-compatible service.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("has(self.credentialsSecretName) != has(self.serviceAccountName)")
        .message("s3 needs either credentialsSecretName or serviceAccountName")
)]
#[serde(rename_all = "camelCase")]
pub struct S3Store {
    /// The name of the bucket.
    #[schemars(length(max = 255), regex(pattern = r"^[-.\w]+$"))]
    pub bucket: String,

    /// The URL of a service other than AWS, for example `https://s3.example.com`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = r"^https?://[^\s$]+$"))]
    pub endpoint: Option<String>,

    /// The region of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), regex(pattern = r"^[-\w]+$"))]
    pub region: Option<String>,

    /// The name of a Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and
    /// optionally `AWS_SESSION_TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,

    /// The name of a ServiceAccount whose pods get credentials from the cloud provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A persistent volume that stores backups.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStore {
    /// The name of a PersistentVolumeClaim in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
}

/// Which backups to keep after a successful backup. The policy applies to all of the cluster's
/// backups in the same store and path, regardless of how they were created. The newest backup is
/// always kept.
#[derive(KubeSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// The number of most recent backups to keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub count: Option<i32>,

    /// Keeps the backups that are needed to go back this many days, even if that exceeds `count`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 36500))]
    pub days: Option<i32>,
}
