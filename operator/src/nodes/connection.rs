//! Authenticated gRPC connections to nodes. This module logs the operator in to a cluster's nodes
//! and verifies their identity.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flin_crds::{TlsMode, names};
use flin_proto::admin::GetClusterRequest;
use flin_proto::admin::admin_client::AdminClient;
use flin_tls::{Connector, Identity, Pem, grpc_endpoint};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::{NodeError, Result};

/// The timeout for connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for calls that manage a queue, topic or user.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The operator's credentials for one cluster. They are never printed.
#[derive(Clone, Default, PartialEq, Eq, derive_more::Debug)]
#[debug("Credentials(hidden)")]
pub struct Credentials {
    /// The password of the operator's own user, which users cannot change.
    pub operator_password: Option<String>,
    /// The client password, which is used while the operator's own password is missing.
    pub client_password: String,
    /// The nodes' TLS mode.
    pub tls_mode: TlsMode,
    /// Whether all nodes accept TLS.
    pub is_tls_available: bool,
    /// Whether applications are told to use plaintext even if TLS is available.
    pub is_tls_internal: bool,
    /// The CAs that signed the nodes' certificates, in PEM format.
    pub trust_bundle: String,
    /// The certificate that the operator presents, in PEM format. It is the nodes' own, because the
    /// operator cannot issue another one if the user provides the certificates.
    pub certificate: String,
    /// The certificate's private key, in PEM format.
    pub key: String,
    /// A server name that all of the nodes' certificates contain.
    pub server_name: String,
}

impl Credentials {
    /// Returns the value for the `authorization` header.
    fn authorization(&self) -> String {
        let Some(password) = &self.operator_password else {
            return format!("Bearer {}", self.client_password);
        };
        format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{password}", names::OPERATOR)))
    }

    pub(super) fn connector(&self) -> Result<Connector, flin_tls::Error> {
        if self.tls_mode == TlsMode::Off {
            return Ok(Connector::plain());
        }

        let pem = Pem {
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            ca: self.trust_bundle.clone(),
        };
        let tls = Connector::from_ca_pem(&pem.ca)?
            .with_server_name(&self.server_name)
            .with_identity(Identity::from_pem(&pem)?);

        // While TLS is being turned on, some nodes still accept only plaintext.
        Ok(if self.is_tls_available { tls } else { tls.with_plaintext_fallback() })
    }
}

/// Everything that the operator needs to call a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEndpoint {
    /// The address of a node, or of the Service, which routes to any ready node.
    pub address: String,
    /// The credentials that the operator logs in with.
    pub credentials: Credentials,
    /// The cluster's id, which is used to check that the address does not belong to another
    /// cluster.
    pub cluster_id: String,
}

impl ClusterEndpoint {
    /// Connects to the cluster and verifies its id.
    pub(crate) async fn connect(&self) -> Result<NodeConnection> {
        let connection =
            NodeConnection::connect(&self.address, &self.credentials, CALL_TIMEOUT).await?;
        let response = connection.admin().get_cluster(GetClusterRequest {}).await;
        let cluster = connection.check("get cluster", response)?;
        if cluster.cluster_id != self.cluster_id {
            return Err(NodeError::WrongCluster { address: self.address.clone() });
        }
        Ok(connection)
    }
}

/// A channel that adds the password to each request.
type AuthenticatedChannel = InterceptedService<Channel, Authorization>;

/// The value of the `authorization` header.
#[derive(Clone)]
pub(crate) struct Authorization(MetadataValue<Ascii>);

impl Interceptor for Authorization {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert("authorization", self.0.clone());
        Ok(request)
    }
}

/// An authenticated connection to a node.
pub(crate) struct NodeConnection {
    address: String,
    channel: Channel,
    authorization: MetadataValue<Ascii>,
}

impl NodeConnection {
    /// Connects to `address`. `timeout` applies to each subsequent call.
    ///
    /// # Errors
    /// Returns a [`NodeError`] if the connection fails or the address or password is invalid.
    pub(crate) async fn connect(
        address: &str,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<Self> {
        let connector =
            credentials.connector().map_err(|error| invalid(address, &error.to_string()))?;
        let endpoint = grpc_endpoint(address, CONNECT_TIMEOUT)
            .map_err(|_| invalid(address, "the address is invalid"))?;
        let channel = connector.channel(&endpoint.timeout(timeout)).await.map_err(|source| {
            NodeError::Connect { address: address.to_owned(), source: Box::new(source) }
        })?;

        let reason = "the client password has characters that are not allowed in a header";
        let authorization =
            credentials.authorization().try_into().map_err(|_| invalid(address, reason))?;
        Ok(Self { address: address.to_owned(), channel, authorization })
    }

    /// Returns the authenticated channel, for creating clients of the node's services.
    pub(crate) fn channel(&self) -> AuthenticatedChannel {
        InterceptedService::new(self.channel.clone(), Authorization(self.authorization.clone()))
    }

    /// Returns a client for the administration service.
    pub(super) fn admin(&self) -> AdminClient<AuthenticatedChannel> {
        AdminClient::new(self.channel())
    }

    /// Extracts the message from a response.
    ///
    /// # Errors
    /// Returns [`NodeError::Call`] if the node rejected the call or failed.
    pub(crate) fn check<T>(
        &self,
        call: &'static str,
        response: Result<Response<T>, Status>,
    ) -> Result<T> {
        response.map(Response::into_inner).map_err(|status| NodeError::Call {
            call,
            address: self.address.clone(),
            status: Box::new(status),
        })
    }
}

fn invalid(address: &str, reason: &str) -> NodeError {
    NodeError::Prepare { address: address.to_owned(), reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use flin_tls::{Acceptor, Authority, Mode, NodeTls, Protocol, Stream, valid_for};
    use tokio::net::TcpListener;

    use super::*;

    const SERVER_NAME: &str = "demo.flin.svc";

    fn issue() -> Pem {
        let valid = valid_for(Duration::from_secs(600));
        Authority::generate("test", valid.clone()).unwrap().issue(&[SERVER_NAME], valid).unwrap()
    }

    fn credentials(pem: Pem, tls_mode: TlsMode, is_tls_available: bool) -> Credentials {
        Credentials {
            tls_mode,
            is_tls_available,
            trust_bundle: pem.ca,
            certificate: pem.certificate,
            key: pem.key,
            server_name: SERVER_NAME.to_owned(),
            ..Credentials::default()
        }
    }

    #[tokio::test]
    async fn node_receives_a_certificate_from_the_operator() {
        let pem = issue();
        let directory = tempfile::tempdir().unwrap();
        pem.write(directory.path(), Mode::Internal).unwrap();
        let acceptor = Acceptor::new(NodeTls::load(directory.path()).unwrap(), Protocol::Grpc);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();

        let connector = credentials(pem, TlsMode::Internal, true).connector().unwrap();
        let endpoint = grpc_endpoint(&address, Acceptor::TIMEOUT).unwrap();
        let server = async { acceptor.accept(listener.accept().await.unwrap().0).await };
        let (_channel, accepted) = tokio::join!(connector.channel(&endpoint), server);

        let Stream::Tls(tls) = accepted.unwrap() else { panic!("the connection is plaintext") };
        assert!(tls.get_ref().1.peer_certificates().is_some());
    }

    #[tokio::test]
    async fn operator_falls_back_to_plaintext_only_until_all_nodes_accept_tls() {
        // The listener closes every connection, which makes a handshake fail.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move { while listener.accept().await.is_ok() {} });

        for (tls_mode, is_tls_available) in
            [(TlsMode::Optional, false), (TlsMode::Optional, true), (TlsMode::Internal, true)]
        {
            let credentials = credentials(issue(), tls_mode, is_tls_available);
            let connected = credentials.connector().unwrap().connect(&address).await;
            assert_eq!(connected.is_ok(), !is_tls_available, "{tls_mode:?}");
        }
        server.abort();
    }
}
