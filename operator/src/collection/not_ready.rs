//! The reasons why a queue or topic is not ready, each with a message that tells the user what to
//! do. The messages omit addresses and other details that vary between attempts, so that the status
//! stays stable.

use flin_crds::reason;
use tonic::{Code, Status};
use tracing::debug;

use super::CollectionRef;
use crate::error_chain::error_chain;
use crate::nodes::NodeError;
use crate::not_ready::NotReady;

impl NotReady {
    pub(crate) fn cluster_not_found(cluster: &str) -> Self {
        let message = format!("there is no FlinCluster {cluster} in this namespace: create it");
        Self { reason: reason::CLUSTER_NOT_FOUND, message }
    }

    pub(super) fn cluster_not_available(reference: &CollectionRef<'_>) -> Self {
        let message = format!(
            "FlinCluster {} is not responding for the key {:?}: see its conditions",
            reference.cluster, reference.key
        );
        Self { reason: reason::CLUSTER_NOT_AVAILABLE, message }
    }

    pub(super) fn key_in_use(reference: &CollectionRef<'_>, holds: &str) -> Self {
        let message = format!(
            "the key {:?} of FlinCluster {} holds {holds}, which the operator will not change: \
             delete it, or use another key",
            reference.key, reference.cluster
        );
        Self { reason: reason::KEY_IN_USE, message }
    }

    pub(super) fn claimed_twice(reference: &CollectionRef<'_>, kind: &str, older: &str) -> Self {
        let message = format!(
            "{kind} {older} is older and already uses the key {:?} of FlinCluster {}: delete one \
             of the two",
            reference.key, reference.cluster
        );
        Self { reason: reason::CLAIMED_TWICE, message }
    }

    fn refused_by_nodes(reference: &CollectionRef<'_>, status: &Status) -> Self {
        let message = format!("FlinCluster {} refused: {}", reference.cluster, status.message());
        Self { reason: reason::REFUSED_BY_NODES, message }
    }

    /// Converts the error from a failed change. The pass has just read the key, so a failed
    /// precondition concerns the change and not the key's type.
    pub(super) fn from_change(reference: &CollectionRef<'_>, error: &NodeError) -> Self {
        match error {
            NodeError::Call { status, .. } if status.code() == Code::FailedPrecondition => {
                Self::refused_by_nodes(reference, status)
            }
            _ => Self::from_call(reference, error),
        }
    }

    /// Converts the error from a failed call to a cluster.
    pub(super) fn from_call(reference: &CollectionRef<'_>, error: &NodeError) -> Self {
        debug!(
            cluster = reference.cluster,
            key = reference.key,
            error = %error_chain(error),
            "call to the cluster failed"
        );

        let NodeError::Call { status, .. } = error else {
            return Self::cluster_not_available(reference);
        };
        match status.code() {
            Code::FailedPrecondition => Self::key_in_use(reference, "something else"),
            // The nodes accept a new password only once the kubelet has updated their Secret.
            Code::Unauthenticated => {
                let message = format!(
                    "FlinCluster {} does not accept the operator's password: {}",
                    reference.cluster,
                    status.message()
                );
                Self { reason: reason::CLUSTER_NOT_AVAILABLE, message }
            }
            Code::InvalidArgument | Code::Unimplemented => {
                Self::refused_by_nodes(reference, status)
            }
            _ => Self::cluster_not_available(reference),
        }
    }

    /// Appends a hint on how to stop waiting for the data to be deleted.
    pub(super) fn while_deleting(mut self) -> Self {
        self.message += "; to keep the data and stop waiting, set spec.deletionPolicy to Retain";
        self
    }
}
