//! Finds a cluster's address and credentials for the queue, topic and user controllers.

use flin_crds::{BootstrapPhase, FlinCluster};
use futures::try_join;
use k8s_openapi::api::core::v1::Service;
use kube::Client;

use super::{Result, address, passwords, read};
use crate::nodes::ClusterEndpoint;
use crate::requests::is_owned_by;
use crate::validate::PasswordSource;

/// Whether clients can connect to a FlinCluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterAccess {
    /// The FlinCluster does not exist, or is being deleted.
    NotFound,
    /// The cluster has not been formed or restored yet, or its Service or Secret is missing.
    Unavailable {
        /// The cluster's id, if it has been recorded.
        cluster_id: Option<String>,
    },
    /// Clients can connect.
    Available(ClusterEndpoint),
}

impl ClusterAccess {
    /// Returns the cluster's id, if it is known.
    pub fn cluster_id(&self) -> Option<&str> {
        match self {
            Self::NotFound => None,
            Self::Unavailable { cluster_id } => cluster_id.as_deref(),
            Self::Available(endpoint) => Some(&endpoint.cluster_id),
        }
    }
}

/// Finds the endpoint of a FlinCluster.
///
/// # Errors
/// Returns an [`Error`](super::Error) if reading from the API server fails.
pub async fn find_cluster(client: &Client, namespace: &str, name: &str) -> Result<ClusterAccess> {
    let at = (client, namespace);
    let found = read::<FlinCluster>(at, name.to_owned()).await?;
    let Some(cluster) = found.filter(|cluster| cluster.metadata.deletion_timestamp.is_none())
    else {
        return Ok(ClusterAccess::NotFound);
    };
    let Some(bootstrap) = cluster.status.as_ref().and_then(|status| status.bootstrap.as_ref())
    else {
        return Ok(ClusterAccess::Unavailable { cluster_id: None });
    };

    let cluster_id = bootstrap.cluster_id.clone();
    let secret = PasswordSource::of(name, cluster.spec.auth.as_ref());
    let (service, (passwords, _)) =
        try_join!(read::<Service>(at, name.to_owned()), passwords::read(at, name, &secret))?;

    // Only trust a Service that the operator created, because any other could route anywhere.
    let service = service.filter(|service| is_owned_by(service, &cluster));
    let is_open = bootstrap.phase == BootstrapPhase::Formed && !cluster.is_restoring();
    Ok(match (service.and_then(|service| service.spec?.cluster_ip), passwords.credentials()) {
        (Some(ip), Some(credentials)) if is_open => {
            let address = address(&ip);
            let credentials = credentials.clone();
            ClusterAccess::Available(ClusterEndpoint { address, credentials, cluster_id })
        }
        _ => ClusterAccess::Unavailable { cluster_id: Some(cluster_id) },
    })
}
