//! The client side of connections, with or without TLS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use tokio::io::AsyncBufReadExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{Service, service_fn};

use crate::configuration::{HTTP2, MUTUAL};
use crate::pem::roots;
use crate::proof::SharedSecret;
use crate::socket::Socket;
use crate::{CA_FILE, Error, Identity, NodeTls, Stream, explain, install_provider, read_ca_file};

/// Opens connections, with or without TLS. The caller is responsible for applying a timeout.
#[derive(Clone, Debug, Default)]
pub struct Connector {
    /// The source of the trusted CAs, or `None` to connect without TLS.
    trust: Option<Trust>,
    identity: Option<Identity>,
    server_name: Option<String>,
    falls_back: bool,
    /// The secret that both ends of a connection without TLS must prove.
    secret: Option<SharedSecret>,
}

/// Where the trusted CAs come from.
#[derive(Clone, Debug)]
enum Trust {
    Roots(Arc<RootCertStore>),
    File(PathBuf),
    Node(NodeTls),
}

impl Connector {
    /// Creates a connector that does not use TLS.
    pub fn plain() -> Connector {
        Connector::default()
    }

    /// Creates a connector that needs no certificates, because both ends prove that they know
    /// `secret`.
    pub fn from_secret(secret: SharedSecret) -> Connector {
        Connector { secret: Some(secret), ..Connector::default() }
    }

    /// Returns whether this connector was created [from a secret](Connector::from_secret).
    pub fn proves_secret(&self) -> bool {
        self.secret.is_some()
    }

    /// Creates a connector that trusts the CAs in `pem`.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if `pem` contains no valid certificate.
    pub fn from_ca_pem(pem: &str) -> Result<Connector, Error> {
        Ok(Connector::with_trust(Trust::Roots(roots(CA_FILE, pem)?)))
    }

    /// Creates a connector that trusts the CAs in a file. The file is read again for each
    /// handshake.
    ///
    /// # Errors
    /// Fails if the file is not currently usable.
    pub fn from_ca_file(path: &Path) -> Result<Connector, Error> {
        read_ca_file(path).map(|_| Connector::with_trust(Trust::File(path.to_owned())))
    }

    /// Creates a connector that trusts the operating system's CAs.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the system has no CA certificates.
    pub fn from_system_roots() -> Result<Connector, Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            return Err(Error::invalid("this system", "has no CA certificates; name a CA file"));
        }
        Ok(Connector::with_trust(Trust::Roots(Arc::new(roots))))
    }

    /// Creates a connector for other nodes' peer ports, which uses this node's current
    /// certificates.
    pub fn from_node(tls: NodeTls) -> Connector {
        Connector::with_trust(Trust::Node(tls))
    }

    fn with_trust(trust: Trust) -> Connector {
        install_provider();
        Connector { trust: Some(trust), ..Connector::default() }
    }

    /// Verifies server certificates against `name` instead of the host in the server's address.
    #[must_use]
    pub fn with_server_name(self, name: &str) -> Connector {
        Connector { server_name: Some(name.to_owned()), ..self }
    }

    /// Presents `identity` to servers that ask for a certificate. A node always presents its own.
    /// A gRPC channel also makes the node ask for the certificate, and verify it.
    #[must_use]
    pub fn with_identity(self, identity: Identity) -> Connector {
        Connector { identity: Some(identity), ..self }
    }

    /// Falls back to a plain connection if the handshake fails. This should only be used while a
    /// cluster is changing its TLS mode.
    #[must_use]
    pub fn with_plaintext_fallback(self) -> Connector {
        Connector { falls_back: true, ..self }
    }

    /// Connects to `address`, which consists of a host and a port.
    ///
    /// # Errors
    /// Returns network errors unchanged, and TLS errors as described by [`explain`].
    pub async fn connect(&self, address: &str) -> io::Result<Stream> {
        self.connect_with_alpn(address, None).await
    }

    /// Performs this connector's handshake, if it has one, on a connection to `address` that the
    /// caller has already opened.
    ///
    /// # Errors
    /// Returns the same errors as [`Connector::connect`].
    pub async fn upgrade(&self, tcp: TcpStream, address: &str) -> io::Result<Stream> {
        let Some(trust) = &self.trust else { return self.without_tls(tcp).await };
        let stream = trust
            .handshake(tcp, self.identity.as_ref(), self.server_name_for(address)?, None)
            .await;
        stream.map_err(|error| explain(&error).unwrap_or(error))
    }

    /// Connects a gRPC channel to an endpoint from [`grpc_endpoint`](crate::grpc_endpoint).
    ///
    /// # Errors
    /// Fails if the connection fails. The innermost source is an error from [`Connector::connect`].
    pub async fn channel(&self, endpoint: &Endpoint) -> Result<Channel, tonic::transport::Error> {
        endpoint.connect_with_connector(self.clone().into_service()).await
    }

    /// Creates a gRPC channel that connects on its first call.
    pub fn lazy_channel(&self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self.clone().into_service())
    }

    /// Creates a TLS session with `address`, for a caller that performs its own I/O. Returns `None`
    /// if this connector does not use TLS.
    ///
    /// # Errors
    /// Fails if the CA file is not usable, or if the host is malformed.
    pub fn session(&self, address: &str) -> io::Result<Option<ClientConnection>> {
        let Some(trust) = &self.trust else { return Ok(None) };
        let config = Arc::new(trust.config(self.identity.as_ref()).map_err(io::Error::other)?);
        ClientConnection::new(config, self.server_name_for(address)?)
            .map(Some)
            .map_err(io::Error::other)
    }

    fn into_service(
        self,
    ) -> impl Service<Uri, Response = TokioIo<Stream>, Error = io::Error, Future: Send> {
        service_fn(move |uri: Uri| {
            let connector = self.clone();
            async move {
                let address = uri.authority().map_or("", |authority| authority.as_str());
                connector.connect_with_alpn(address, Some(HTTP2)).await.map(TokioIo::new)
            }
        })
    }

    async fn connect_with_alpn(
        &self,
        address: &str,
        protocol: Option<&[u8]>,
    ) -> io::Result<Stream> {
        let tcp = connect_tcp(address).await?;
        let Some(trust) = &self.trust else { return self.without_tls(tcp).await };
        match trust
            .handshake(tcp, self.identity.as_ref(), self.server_name_for(address)?, protocol)
            .await
        {
            Ok(stream) => Ok(stream),
            Err(_) if self.falls_back => connect_tcp(address).await.map(Stream::Plain),
            Err(error) => Err(explain(&error).unwrap_or(error)),
        }
    }

    async fn without_tls(&self, tcp: TcpStream) -> io::Result<Stream> {
        match &self.secret {
            Some(secret) => Box::pin(secret.connect(tcp)).await,
            None => Ok(Stream::Plain(tcp)),
        }
    }

    fn server_name_for(&self, address: &str) -> io::Result<ServerName<'static>> {
        let name = self.server_name.as_deref().unwrap_or_else(|| host_of(address));
        ServerName::try_from(name.to_owned()).map_err(io::Error::other)
    }
}

impl Trust {
    fn config(&self, identity: Option<&Identity>) -> Result<ClientConfig, Error> {
        let roots = match self {
            Trust::Roots(roots) => roots.clone(),
            Trust::File(path) => roots(CA_FILE, &read_ca_file(path)?)?,
            Trust::Node(tls) => {
                let client = tls.current().certificates.as_ref().map(|own| own.client.clone());
                return client.ok_or_else(|| Error::invalid("TLS", "is off on this node"));
            }
        };
        let builder = ClientConfig::builder().with_root_certificates(roots);
        Ok(match identity {
            Some(Identity(resolver)) => builder.with_client_cert_resolver(Arc::clone(resolver)),
            None => builder.with_no_client_auth(),
        })
    }

    async fn handshake(
        &self,
        tcp: TcpStream,
        identity: Option<&Identity>,
        name: ServerName<'static>,
        protocol: Option<&[u8]>,
    ) -> io::Result<Stream> {
        let mut config = self.config(identity).map_err(io::Error::other)?;
        config.alpn_protocols.extend(protocol.map(<[u8]>::to_vec));
        if protocol == Some(HTTP2) && identity.is_some() {
            config.alpn_protocols.push(MUTUAL.to_vec());
        }

        let mut tls = TlsConnector::from(Arc::new(config)).connect(name, Socket(tcp)).await?;
        if let Trust::Node(_) = self {
            // In TLS 1.3, the client finishes its handshake before the server has verified the
            // client's certificate. Wait for the result, which is either an alert or the server's
            // HTTP/2 settings.
            tls.fill_buf().await?;
        }
        Ok(Stream::Tls(Box::new(tls.into())))
    }
}

/// Returns the host part of `host:port`, without the brackets around an IPv6 address.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

async fn connect_tcp(address: &str) -> io::Result<TcpStream> {
    let tcp = TcpStream::connect(address).await?;
    tcp.set_nodelay(true)?;
    Ok(tcp)
}
