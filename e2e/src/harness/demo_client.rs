//! A Redis client that connects to the demo cluster from outside Kubernetes.

use std::time::Duration;

use anyhow::Result;
use flin_bench::client::Credentials;
use redis::aio::MultiplexedConnection;

use super::flincluster::FlinCluster;
use super::kubernetes::Kubernetes;
use super::namespace::TestNamespace;
use super::{DEMO, DEMO_NAMESPACE, DEMO_RESP};

/// The timeout for a single request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects a Redis client to the demo cluster.
///
/// # Errors
/// Fails if the connection is refused or the password is rejected.
pub(crate) async fn connect_demo(kubernetes: &Kubernetes) -> Result<MultiplexedConnection> {
    let credentials = demo_credentials(kubernetes).await?;
    let config = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(Some(REQUEST_TIMEOUT))
        .set_response_timeout(Some(REQUEST_TIMEOUT));
    let client = redis::Client::build_with_tls(
        credentials.url(DEMO_RESP),
        credentials.redis_certificates(),
    )?;
    Ok(client.get_multiplexed_async_connection_with_config(&config).await?)
}

/// Returns the credentials of the demo cluster's test user, creating the user if necessary.
///
/// # Errors
/// Fails if the user does not become ready.
pub(crate) async fn demo_credentials(kubernetes: &Kubernetes) -> Result<Credentials> {
    let namespace =
        TestNamespace { kubernetes: kubernetes.clone(), name: DEMO_NAMESPACE.to_owned() };
    let mut demo = FlinCluster::named(&namespace, DEMO);
    demo.add_user().await?;
    demo.user().credentials().await
}
