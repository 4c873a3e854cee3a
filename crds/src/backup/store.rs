//! The settings for backup storage and retention.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Where backups are stored: in S3, Google Cloud Storage or Azure Blob Storage, or on a volume.
/// Clusters can share a store.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new(
        "(has(self.s3) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.azure) ? 1 : 0) \
         + (has(self.volume) ? 1 : 0) == 1"
    )
    .message("a store needs exactly one of s3, gcs, azure and volume")
)]
#[serde(rename_all = "camelCase")]
pub struct BackupStore {
    /// A bucket in S3 or an S3-compatible service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Store>,

    /// A bucket in Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsStore>,

    /// A container in Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureStore>,

    /// A persistent volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeStore>,

    /// The directory in the bucket, container or volume, for example `flin/daily`.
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

    /// The name of a ServiceAccount whose pods get credentials from AWS, through EKS Pod Identity
    /// or IAM roles for service accounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A bucket in Google Cloud Storage.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("has(self.credentialsSecretName) != has(self.serviceAccountName)")
        .message("gcs needs either credentialsSecretName or serviceAccountName")
)]
#[serde(rename_all = "camelCase")]
pub struct GcsStore {
    /// The name of the bucket.
    #[schemars(length(max = 222), regex(pattern = r"^[a-z0-9][-._a-z0-9]*$"))]
    pub bucket: String,

    /// The URL of a regional or private endpoint. Defaults to `https://storage.googleapis.com`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = r"^https?://[^\s$?]+$"))]
    pub endpoint: Option<String>,

    /// The name of a Secret whose `GOOGLE_SERVICE_ACCOUNT_KEY` key contains the JSON key file of a
    /// Google service account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,

    /// The name of a ServiceAccount whose pods get credentials through Workload Identity Federation
    /// for GKE.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A container in Azure Blob Storage.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new(
        "(has(self.credentialsSecretName) ? 1 : 0) + (has(self.sasSecretName) ? 1 : 0) \
         + (has(self.serviceAccountName) ? 1 : 0) == 1"
    )
    .message(
        "azure needs exactly one of credentialsSecretName, sasSecretName and serviceAccountName"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct AzureStore {
    /// The name of the storage account.
    #[schemars(length(max = 24), regex(pattern = r"^[a-z0-9]+$"))]
    pub account: String,

    /// The name of the container.
    #[schemars(length(max = 63), regex(pattern = r"^[a-z0-9][-a-z0-9]*$"))]
    pub container: String,

    /// The URL of the account's blob service. Defaults to `https://ACCOUNT.blob.core.windows.net`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = r"^https?://[^\s$?]+$"))]
    pub endpoint: Option<String>,

    /// The name of a Secret with the key `AZURE_STORAGE_ACCOUNT_KEY`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,

    /// The name of a Secret whose `AZURE_STORAGE_SAS_TOKEN` key contains a shared access signature.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub sas_secret_name: Option<String>,

    /// The name of a ServiceAccount whose pods get credentials through Microsoft Entra Workload ID.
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

/// Which backups to keep after a successful backup. A schedule deletes only its own backups. A
/// FlinBackup deletes only backups that no schedule made and that had the same policy. The newest
/// backup is always kept.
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
