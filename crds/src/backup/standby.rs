//! The spec and status of a standby, which is a FlinCluster that follows another cluster's log
//! archive.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::store::BackupStore;
use crate::quantity::Quantity;
use crate::spec::PodTemplate;
use crate::{FlinCluster, FlinClusterSpec, reason};

/// The archive that a standby follows.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!has(self.skipStore) || !self.skipStore || (has(self.promote) && \
        self.promote == 'Forced')")
        .message("skipStore needs promote: Forced, because a standby cannot follow its source \
                  without the store")
)]
#[serde(rename_all = "camelCase")]
pub struct StandbySpec {
    /// The `store` of the source cluster's FlinBackupSchedule, which must have `logArchive`
    /// enabled. The standby writes to the store only during a planned promotion.
    pub store: BackupStore,

    /// The id of the source cluster. Required if the store contains backups of several other
    /// clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128), regex(pattern = r"^[-.\w]+$"))]
    pub cluster_id: Option<String>,

    /// Promotes the standby so that it serves clients. `Planned` waits until the source is
    /// `demoted` and loses no writes. `Forced` uses the data that is in the archive, or the data
    /// that the standby already has if the store is unreachable. It waits if the store's Secret or
    /// volume is missing, or if the store rejects the credentials or the passphrase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promote: Option<Promotion>,

    /// Makes a `Forced` promotion use only the data that the standby already has, so that it needs
    /// neither the store nor its Secrets. Archived writes that the standby has not applied are
    /// lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_store: bool,

    /// The disk space on the Kubernetes node for the log that is downloaded in one round. The size
    /// is both reserved and used as the limit. By default, 1Gi is reserved and the limit is 20Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scratch_size: Option<Quantity>,

    /// A strategic merge patch for the pod that follows the archive, for setting resources,
    /// environment variables, volumes, labels, annotations and so on. The container is named
    /// `flin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
}

impl StandbySpec {
    /// Returns whether the spec asks for a promotion that does not use the store.
    pub fn skips_store(&self) -> bool {
        self.skip_store && self.promote == Some(Promotion::Forced)
    }
}

/// How a standby is promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Promotion {
    /// Promotes the standby once it has received every write from its demoted source.
    Planned,
    /// Promotes the standby immediately.
    Forced,
}

/// The state of a standby.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StandbyStatus {
    /// The current phase.
    #[serde(default)]
    pub phase: StandbyPhase,

    /// What the standby is doing or waiting for.
    #[serde(default)]
    pub message: String,

    /// Why the standby is not making progress, for example a gap in the archive. The message
    /// includes this text too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,

    /// The cluster id of the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,

    /// The id of another cluster that has taken over from the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,

    /// The point in the source's history that the standby would serve if it were promoted now. The
    /// age of this timestamp is the standby's lag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub followed_until: Option<Time>,

    /// The point in the source's history at which the standby was promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_as_of: Option<Time>,

    /// What the promotion did not include, or that it lost nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_behind: Option<String>,

    /// Why the standby last discarded its data and started over from a full backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reloaded_because: Option<String>,
}

/// The phases of a standby.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StandbyPhase {
    /// The cluster existed before it became a standby and still has its own data.
    #[default]
    Pending,
    /// The standby does not have a consistent copy of the source yet, so it cannot be promoted.
    Loading,
    /// The standby is following the archive and can be promoted.
    Following,
    /// The standby is being promoted, or is waiting for the source to be demoted.
    Promoting,
    /// The standby has been promoted and serves clients.
    Promoted,
}

/// How far `spec.demoted` has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Demotion {
    /// Some partitions may already reject client requests.
    Partial,
    /// All partitions reject client requests.
    Complete,
}

impl FlinClusterSpec {
    /// Returns whether the spec asks a cluster in this standby phase to follow another cluster. A
    /// promotion that has been carried out ends that request.
    pub fn wants_to_follow(&self, phase: Option<StandbyPhase>) -> bool {
        let is_promoted = phase == Some(StandbyPhase::Promoted);
        self.standby.as_ref().is_some_and(|standby| !is_promoted || standby.promote.is_none())
    }
}

impl FlinCluster {
    /// Returns whether the spec asks the cluster to follow another cluster.
    pub fn wants_to_follow(&self) -> bool {
        let standby = self.status.as_ref().and_then(|status| status.standby.as_ref());
        self.spec.wants_to_follow(standby.map(|standby| standby.phase))
    }

    /// Returns [`reason::STANDBY`] or [`reason::DEMOTED`] if the cluster rejects clients and its
    /// spec asks for that.
    pub fn passive_reason(&self) -> Option<&'static str> {
        if !self.spec.demoted && !self.wants_to_follow() {
            return None;
        }
        if self.is_standby() {
            return Some(reason::STANDBY);
        }
        self.status.as_ref()?.demotion.map(|_| reason::DEMOTED)
    }
}
