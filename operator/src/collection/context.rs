//! The context shared by all reconcile passes for one kind of collection.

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

/// The state shared by all reconcile passes for one kind of collection.
pub struct Context<K: Collection> {
    /// The API server client.
    pub client: Client,
    /// The client for calls to clusters.
    pub collections: Arc<dyn Collections<K>>,
    /// All resources of this kind.
    pub all: Store<K>,
    /// The operator's metrics.
    pub metrics: Arc<Metrics>,
    /// The number of consecutive failures for each resource.
    pub failures: Failures,
}

/// The reason why a collection or user does not match its spec.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SyncError {
    /// An administrator must change something. The status explains what.
    #[error(transparent)]
    NotReady(#[from] NotReady),
    /// The pass failed and will be retried.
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
    /// Fetches a collection from its cluster, or returns `None` if it does not exist.
    pub(super) async fn get(
        &self,
        reference: &CollectionRef<'_>,
        endpoint: &ClusterEndpoint,
    ) -> Result<Option<K::Observed>, NotReady> {
        let observed = self.collections.get(endpoint, reference.key).await;
        observed.map_err(|error| NotReady::from_call(reference, &error))
    }
}
