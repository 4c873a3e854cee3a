//! A Redis client of the demo cluster, outside of Kubernetes.

use std::time::Duration;

use anyhow::Result;
use redis::aio::MultiplexedConnection;

use super::flincluster::FlinCluster;
use super::kubernetes::Kubernetes;
use super::namespace::TestNamespace;
use super::{DEMO, DEMO_NAMESPACE, DEMO_RESP};
use crate::client::Credentials;

/// How long one request may take.
const REQUEST: Duration = Duration::from_secs(5);

/// Connects a Redis client to the demo cluster.
///
/// # Errors
/// When the connection or the password is refused.
pub(crate) async fn connect_demo(kubernetes: &Kubernetes) -> Result<MultiplexedConnection> {
    let credentials = demo_credentials(kubernetes).await?;
    let config = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(Some(REQUEST))
        .set_response_timeout(Some(REQUEST));
    let client = redis::Client::build_with_tls(
        credentials.url(DEMO_RESP),
        credentials.redis_certificates(),
    )?;
    Ok(client.get_multiplexed_async_connection_with_config(&config).await?)
}

/// The credentials of the tests' user of the demo cluster, which is created if it is missing.
///
/// # Errors
/// When the user does not become ready.
pub(crate) async fn demo_credentials(kubernetes: &Kubernetes) -> Result<Credentials> {
    let namespace =
        TestNamespace { kubernetes: kubernetes.clone(), name: DEMO_NAMESPACE.to_owned() };
    let mut demo = FlinCluster::named(&namespace, DEMO);
    demo.add_user().await?;
    demo.user().credentials().await
}
