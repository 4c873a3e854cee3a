//! A FlinCluster that follows the archive of another one.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::store::BackupStore;
use crate::quantity::Quantity;
use crate::spec::PodTemplate;

/// The archive that a standby follows.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StandbySpec {
    /// The `store` of the source's FlinBackupSchedule, which needs `logArchive`. It is only read.
    pub store: BackupStore,

    /// The id of the source, if the store has backups of several other clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = r"^[-.\w]+$"))]
    pub cluster_id: Option<String>,

    /// Opens the standby for clients. `Planned` waits until the source is `demoted`, and loses no
    /// write. `Forced` takes what the archive has, or what the standby has if the store is away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promote: Option<Promotion>,

    /// How much of the machine's disk is reserved and may be used for the log of one round. By
    /// default 1Gi is reserved and 20Gi may be used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scratch_size: Option<Quantity>,

    /// A strategic merge patch of the pod that follows the archive: resources, variables, volumes,
    /// labels, annotations and so on. The container is named `flin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
}

/// How a standby is promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Promotion {
    /// Once it has all writes of its demoted source.
    Planned,
    /// At once.
    Forced,
}

/// The state of a standby.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StandbyStatus {
    /// The current phase.
    #[serde(default)]
    pub phase: StandbyPhase,

    /// What it does or waits for.
    #[serde(default)]
    pub message: String,

    /// Why it does not go on, such as a gap in the archive. The message repeats it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,

    /// The cluster id of the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,

    /// The moment of the source that a promotion would give now. Its age is the lag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub followed_until: Option<Time>,

    /// The moment of the source that the promotion has given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_as_of: Option<Time>,

    /// Why it has last discarded its data, and begun again with a full backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reloaded_because: Option<String>,
}

/// The phases of a standby.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StandbyPhase {
    /// The cluster existed before, and still has its own data.
    #[default]
    Pending,
    /// It has no complete moment of the source, and cannot be promoted.
    Loading,
    /// It can be promoted.
    Following,
    /// It is being promoted, or waits for the demotion of the source.
    Promoting,
    /// It serves clients.
    Promoted,
}

/// How far `spec.demoted` has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Demotion {
    /// Some partitions may refuse clients.
    Partial,
    /// All do.
    Complete,
}
