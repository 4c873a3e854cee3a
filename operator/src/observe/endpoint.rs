//! Finds the address and credentials of a cluster, for the controllers of queues, topics and users.

use std::time::Duration;

use flin_crds::{BootstrapPhase, FlinCluster};
use flin_proto::admin::GetClusterRequest;
use flin_proto::admin::admin_client::AdminClient;
use futures::try_join;
use k8s_openapi::api::core::v1::Service;
use kube::Client;

use super::{Error, address, passwords, read};
use crate::nodes::{Credentials, NodeConnection, NodeError};
use crate::validate::PasswordSource;

/// The timeout of a call.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether clients can connect to a FlinCluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterAccess {
    /// The FlinCluster does not exist, or is being deleted.
    NotFound,
    /// It is not formed or restored yet, or its Service or Secret is missing.
    Unavailable {
        /// Its id, if it is recorded.
        cluster_id: Option<String>,
    },
    /// Clients can connect.
    Available(ClusterEndpoint),
}

/// What a client needs to connect to a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEndpoint {
    /// The address of its Service, which leads to any ready node.
    pub address: String,
    /// What the operator logs in with.
    pub credentials: Credentials,
    /// Its id, to check that the address does not lead to another cluster.
    pub cluster_id: String,
}

impl ClusterEndpoint {
    /// Connects to the cluster, and checks its id.
    pub(crate) async fn connect(&self) -> Result<NodeConnection, NodeError> {
        let connection =
            NodeConnection::connect(&self.address, &self.credentials, CALL_TIMEOUT).await?;
        let mut admin = AdminClient::new(connection.channel());
        let response = admin.get_cluster(connection.request(GetClusterRequest {})).await;
        if connection.check("get cluster", response)?.cluster_id == self.cluster_id {
            Ok(connection)
        } else {
            Err(NodeError::WrongCluster { address: self.address.clone() })
        }
    }
}

impl ClusterAccess {
    /// The id of the cluster.
    #[must_use]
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
/// [`Error`] if the API server cannot be read.
pub async fn find_cluster(
    client: &Client,
    namespace: &str,
    name: &str,
) -> Result<ClusterAccess, Error> {
    let at = (client, namespace);
    let found = read::<FlinCluster>(at, name.to_owned()).await?;
    let Some(cluster) = found.filter(|cluster| cluster.metadata.deletion_timestamp.is_none())
    else {
        return Ok(ClusterAccess::NotFound);
    };
    let is_restoring = cluster.is_restoring();
    let Some(bootstrap) = cluster.status.and_then(|status| status.bootstrap) else {
        return Ok(ClusterAccess::Unavailable { cluster_id: None });
    };
    let cluster_id = bootstrap.cluster_id;
    let secret = PasswordSource::of(name, cluster.spec.auth.as_ref());
    let (service, (passwords, _)) =
        try_join!(read::<Service>(at, name.to_owned()), passwords::read(at, name, &secret),)?;
    // A Service that the operator did not create may lead anywhere.
    let ip = service
        .filter(|service| {
            let owners = service.metadata.owner_references.iter().flatten();
            owners.into_iter().any(|owner| Some(&owner.uid) == cluster.metadata.uid.as_ref())
        })
        .and_then(|service| service.spec?.cluster_ip);
    Ok(match (ip, passwords.credentials()) {
        (Some(ip), Some(credentials))
            if bootstrap.phase == BootstrapPhase::Formed && !is_restoring =>
        {
            let (address, credentials) = (address(&ip), credentials.clone());
            ClusterAccess::Available(ClusterEndpoint { address, credentials, cluster_id })
        }
        _ => ClusterAccess::Unavailable { cluster_id: Some(cluster_id) },
    })
}
