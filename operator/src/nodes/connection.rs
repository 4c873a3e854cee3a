//! An authenticated gRPC connection to a node.

use std::time::Duration;

use flin_proto::admin::GetNodeRequest;
use flin_proto::admin::admin_client::AdminClient;
use flin_tls::grpc_endpoint;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::{Credentials, NodeError};

/// The timeout for connecting, with the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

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
