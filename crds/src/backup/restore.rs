//! The initial data of a new FlinCluster.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::store::BackupStore;
use crate::quantity::Quantity;
use crate::spec::PodTemplate;

/// The initial data of a new cluster.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapSpec {
    /// Restores a backup before clients are served. The node and partition counts may differ from
    /// the backup's. Has no effect on an existing cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<RestoreFrom>,
}

/// The backup that initializes a new cluster.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreFrom {
    /// Where the backup is stored.
    pub store: BackupStore,

    /// The backup's name in the store (`status.backup.name` of a FlinBackup). Defaults to the
    /// newest backup, or the newest before `time` if set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = r"^[a-z0-9][-.a-z0-9]*$"))]
    pub backup_name: Option<String>,

    /// The id of the cluster that was backed up, if the store holds several clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = r"^[-.\w]+$"))]
    pub cluster_id: Option<String>,

    /// Replays the log archive up to this time, such as `2026-03-01T14:30:00.250Z`, or to the end
    /// with `latest`. The default is `latest`, or the backup's own time if `backupName` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 40),
        regex(pattern = r"^(latest|\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[-+]\d\d:\d\d))$")
    )]
    pub time: Option<String>,

    /// The name of a PersistentVolumeClaim with space for the replayed log and the keys that it
    /// changes. By default, they are kept on the host's disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub scratch_claim_name: Option<String>,

    /// How much of the host's disk to reserve and allow if `scratchClaimName` is unset. By default,
    /// 1Gi is reserved and 20Gi is allowed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scratch_size: Option<Quantity>,

    /// The time limit in seconds, after which an incomplete restore fails. Defaults to one day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub deadline_seconds: Option<i32>,

    /// A strategic merge patch for the pod, to set resources, variables, volumes, labels,
    /// annotations and so on. The container is named `flin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
}
