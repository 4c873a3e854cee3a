//! The first data of a new FlinCluster.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::store::BackupStore;
use crate::quantity::Quantity;
use crate::spec::PodTemplate;

/// The first data of a new cluster.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapSpec {
    /// Restore a backup before clients are served. The numbers of nodes and partitions may differ
    /// from those of the backup. It has no effect on a cluster that exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<RestoreFrom>,
}

/// The backup that a new cluster begins with.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreFrom {
    /// Where the backup is.
    pub store: BackupStore,

    /// The name of the backup in the store: `status.backup.name` of a FlinBackup. The default is
    /// the newest backup, before `time` if that is given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = r"^[a-z0-9][-.a-z0-9]*$"))]
    pub backup_name: Option<String>,

    /// The id of the cluster that was backed up, if the store has backups of several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = r"^[-.\w]+$"))]
    pub cluster_id: Option<String>,

    /// Replay the log archive up to this time, for example `2026-03-01T14:30:00.250Z`, or all of
    /// it with `latest`. By default only the backup is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 40),
        regex(pattern = r"^(latest|\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[-+]\d\d:\d\d))$")
    )]
    pub time: Option<String>,

    /// The name of a PersistentVolumeClaim with room for the replayed log and the keys that it
    /// changes. By default they are kept on the disk of the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub scratch_claim_name: Option<String>,

    /// Without `scratchClaimName`, how much of the machine's disk is reserved and may be used. By
    /// default 1Gi is reserved and 20Gi may be used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scratch_size: Option<Quantity>,

    /// The restore fails if it is not complete after this number of seconds. The default is a day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub deadline_seconds: Option<i32>,

    /// A strategic merge patch of the pod: resources, variables, volumes, labels,
    /// annotations and so on. The container is named `flin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
}
