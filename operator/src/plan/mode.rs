//! Determines whether a cluster is active, paused or hibernated.

use flin_crds::ScalePhase;

use crate::observe::Observed;
use crate::validate::ValidatedCluster;

/// The extent to which the operator manages the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The operator applies the spec.
    Active,
    /// The operator only updates the status, the PodDisruptionBudget, the leader Service, the
    /// Secrets and the owners of the volume claims.
    Paused,
    /// The StatefulSet has no pods.
    Hibernated,
}

impl Mode {
    /// Returns the cluster's mode. A cluster hibernates only after it is formed and any scaling has
    /// finished.
    pub(super) fn of(cluster: &ValidatedCluster, observed: &Observed) -> Self {
        let is_idle =
            observed.is_published_as_formed() && cluster.recorded.scale.phase == ScalePhase::Idle;
        if cluster.spec.paused {
            Self::Paused
        } else if cluster.spec.hibernated && (is_idle || observed.statefulset_replicas() == Some(0))
        {
            Self::Hibernated
        } else {
            Self::Active
        }
    }
}
