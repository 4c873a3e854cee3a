//! What all passes over one kind of collection share.

use std::sync::Arc;

use flin_crds::reason;
use kube::Client;
use kube::runtime::reflector::Store;

use super::{Collection, CollectionRef, Collections};
use crate::metrics::Metrics;
use crate::nodes::ClusterEndpoint;
use crate::not_ready::NotReady;
use crate::observe;
use crate::reconcile::{Error, Failures};
use crate::secrets;

/// The context of passes over one kind.
pub struct Context<K: Collection> {
    /// The client of the API server.
    pub client: Client,
    /// The calls to clusters.
    pub collections: Arc<dyn Collections<K>>,
    /// All resources of the kind.
    pub all: Store<K>,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// The consecutive failures of each resource.
    pub failures: Failures,
}

/// Why a collection or user is not as its spec says.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SyncError {
    /// A user must change something; the status says what.
    #[error(transparent)]
    NotReady(#[from] NotReady),
    /// The pass failed and is tried again.
    #[error(transparent)]
    Failed(#[from] Error),
}

impl From<observe::Error> for SyncError {
    fn from(error: observe::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<secrets::Error> for SyncError {
    fn from(error: secrets::Error) -> Self {
        match error {
            secrets::Error::NotOurs(_) => {
                NotReady { reason: reason::OBJECT_NOT_OURS, message: error.to_string() }.into()
            }
            secrets::Error::Request(..) => Self::Failed(error.into()),
        }
    }
}

impl<K: Collection> Context<K> {
    /// Gets a collection from its cluster; `None` if it does not exist.
    pub(super) async fn get(
        &self,
        reference: &CollectionRef<'_>,
        endpoint: &ClusterEndpoint,
    ) -> Result<Option<K::Observed>, NotReady> {
        let observed = self.collections.get(endpoint, reference.key).await;
        observed.map_err(|error| NotReady::from_call(reference, &error))
    }
}
