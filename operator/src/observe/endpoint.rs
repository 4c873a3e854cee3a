//! Finds a cluster's address and credentials for the queue, topic and user controllers.

use flin_crds::{BootstrapPhase, FlinCluster, FlinClusterStatus};
use futures::try_join;
use k8s_openapi::api::core::v1::Service;
use kube::{Client, ResourceExt};

use super::{Result, address, passwords, read};
use crate::nodes::ClusterEndpoint;
use crate::requests::{is_owned_by, namespace_of};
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
    /// Finds the endpoint of a FlinCluster that [`read_cluster`] has returned.
    ///
    /// # Errors
    /// Returns an [`Error`](super::Error) if reading from the API server fails.
    pub async fn of(client: &Client, cluster: Option<&FlinCluster>) -> Result<Self> {
        match cluster {
            Some(cluster) => access(client, cluster).await,
            None => Ok(Self::NotFound),
        }
    }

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
    let cluster = read_cluster(client, namespace, name).await?;
    ClusterAccess::of(client, cluster.as_ref()).await
}

/// Reads a FlinCluster. Returns `None` if it does not exist or is being deleted.
///
/// # Errors
/// Returns an [`Error`](super::Error) if reading from the API server fails.
pub async fn read_cluster(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<Option<FlinCluster>> {
    let found = read::<FlinCluster>((client, namespace), name.to_owned()).await?;
    Ok(found.filter(|cluster| cluster.metadata.deletion_timestamp.is_none()))
}

async fn access(client: &Client, cluster: &FlinCluster) -> Result<ClusterAccess> {
    let at = (client, namespace_of(cluster));
    let name = &cluster.name_any();
    let Some(bootstrap) = cluster.status.as_ref().and_then(|status| status.bootstrap.as_ref())
    else {
        return Ok(ClusterAccess::Unavailable { cluster_id: None });
    };

    let cluster_id = bootstrap.cluster_id.clone();
    let secret = PasswordSource::of(name, cluster.spec.auth.as_ref());
    let tls_mode = cluster.status.as_ref().map(FlinClusterStatus::tls_mode).unwrap_or_default();
    let (service, (passwords, _)) = try_join!(
        read::<Service>(at, name.to_owned()),
        passwords::read(at, name, &secret, tls_mode)
    )?;

    // Only trust a Service that the operator created, because any other could route anywhere.
    let service = service.filter(|service| is_owned_by(service, cluster));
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
