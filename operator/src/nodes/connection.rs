//! An authenticated gRPC connection to a node: how the operator logs in to the nodes of a cluster,
//! and how it recognizes them.

use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flin_crds::{TlsMode, names};
use flin_proto::admin::GetNodeRequest;
use flin_proto::admin::admin_client::AdminClient;
use flin_tls::{Connector, grpc_endpoint};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::NodeError;

/// The timeout for connecting, with the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The operator's credentials for one cluster. They are never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The password of the operator's own user, which no user changes.
    pub operator_password: Option<String>,
    /// The password of clients, for nodes of 0.1.0, which have no other.
    pub client_password: String,
    /// The mode of the nodes.
    pub tls_mode: TlsMode,
    /// Whether all of them accept TLS.
    pub is_tls_available: bool,
    /// The CAs of their certificates, as PEM.
    pub trust_bundle: String,
    /// A name that all their certificates have.
    pub server_name: String,
}

impl Credentials {
    /// The values for the header `authorization`, in the order in which to try them.
    pub(super) fn authorizations(&self) -> impl Iterator<Item = String> {
        let own = self.operator_password.iter().map(|password| {
            format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{password}", names::OPERATOR)))
        });
        own.chain([format!("Bearer {}", self.client_password)])
    }

    pub(super) fn connector(&self) -> Result<Connector, flin_tls::Error> {
        if self.tls_mode == TlsMode::Off {
            return Ok(Connector::plain());
        }
        let tls = Connector::from_ca_pem(&self.trust_bundle)?.with_server_name(&self.server_name);
        Ok(if self.tls_mode == TlsMode::Optional { tls.or_plain() } else { tls })
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Credentials(hidden)")
    }
}

/// An authenticated connection to a node.
pub(crate) struct NodeConnection {
    address: String,
    channel: Channel,
    authorization: MetadataValue<Ascii>,
}

impl NodeConnection {
    /// Connects to `address`. Each later call has this timeout.
    ///
    /// # Errors
    /// [`NodeError`] if the connection fails, or the address or password is invalid.
    pub(crate) async fn connect(
        address: &str,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<Self, NodeError> {
        let mut connection = Self {
            address: address.to_owned(),
            channel: open_channel(address, credentials, timeout).await?,
            authorization: MetadataValue::from_static(""),
        };
        for authorization in credentials.authorizations() {
            connection.authorization = authorization.try_into().map_err(|_| {
                invalid(
                    address,
                    "the client password has characters that are not allowed in a header",
                )
            })?;
            if connection.is_accepted().await? {
                break;
            }
        }
        Ok(connection)
    }

    /// Whether the node accepts the password.
    async fn is_accepted(&self) -> Result<bool, NodeError> {
        match AdminClient::new(self.channel()).get_node(self.request(GetNodeRequest {})).await {
            Err(status) if status.code() == Code::Unauthenticated => Ok(false),
            // The timeout: the next call would wait as long again.
            Err(status) if status.code() == Code::Cancelled => self.check("log in", Err(status)),
            _ => Ok(true),
        }
    }

    /// The channel, to create clients of the node's services with.
    pub(crate) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// A request with the password.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.authorization.clone());
        request
    }

    /// Returns the message of a response.
    ///
    /// # Errors
    /// [`NodeError::Call`] if the node rejected the call or failed.
    pub(crate) fn check<T>(
        &self,
        call: &'static str,
        response: Result<Response<T>, Status>,
    ) -> Result<T, NodeError> {
        response.map(Response::into_inner).map_err(|status| NodeError::Call {
            call,
            address: self.address.clone(),
            status: Box::new(status),
        })
    }
}

async fn open_channel(
    address: &str,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<Channel, NodeError> {
    let connector =
        credentials.connector().map_err(|error| invalid(address, &error.to_string()))?;
    let endpoint = grpc_endpoint(address, CONNECT_TIMEOUT)
        .map_err(|_| invalid(address, "the address is invalid"))?;
    connector.channel(&endpoint.timeout(timeout)).await.map_err(|source| NodeError::Connect {
        address: address.to_owned(),
        source: Box::new(source),
    })
}

fn invalid(address: &str, reason: &str) -> NodeError {
    NodeError::Prepare { address: address.to_owned(), reason: reason.to_owned() }
}
