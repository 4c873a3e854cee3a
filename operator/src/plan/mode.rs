//! Whether a cluster is run, paused or hibernated.

use flin_crds::ScalePhase;

use crate::observe::Observed;
use crate::validate::ValidatedCluster;

/// Whether the operator runs the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// It applies the spec.
    Active,
    /// It only updates the status, the PodDisruptionBudget, the Service for the leader, the Secrets
    /// and the owners of claims.
    Paused,
    /// The StatefulSet has no pods.
    Hibernated,
}

impl Mode {
    /// A cluster is formed, and scaling is finished, before it hibernates.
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
