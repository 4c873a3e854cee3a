//! A snapshot of a node's TLS mode and certificates.

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::client::Resumption;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use crate::pem::roots;
use crate::{CA_FILE, Error, Mode, Pem, PublicCertificate, inspect};

/// The ALPN protocol name for HTTP/2, which gRPC clients require.
pub(crate) const HTTP2: &[u8] = b"h2";
/// The ALPN name that a gRPC client offers besides [`HTTP2`] to be asked for its certificate. It is
/// never selected, and nodes of 0.5.0 ignore it. Asking every client would break those that have a
/// certificate from another CA.
pub(crate) const MUTUAL: &[u8] = b"flin-mutual";

/// A snapshot of a node's TLS mode and certificates.
#[derive(Default)]
pub struct Configuration {
    /// The TLS mode.
    pub mode: Mode,
    /// The certificates, which are `None` if and only if TLS is off.
    pub certificates: Option<Certificates>,
}

/// The application protocol that a port speaks over TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// RESP or HTTP/1.1, which need no ALPN.
    Text,
    /// gRPC for clients.
    Grpc,
    /// gRPC for other nodes and the operator, which must present a certificate.
    Peer,
}

/// Validated certificates that are ready for use in handshakes.
pub struct Certificates {
    /// See [`Pem::fingerprint`].
    pub fingerprint: String,
    /// The validity period of the node's certificate.
    pub valid: Range<SystemTime>,
    /// The latest expiry time of any CA in the trust bundle.
    pub ca_expiry: SystemTime,
    pub(crate) pem: Pem,
    /// The client configuration for connections to other nodes.
    pub(crate) client: ClientConfig,
    ports: ClientPorts,
    peer: Arc<ServerConfig>,
}

impl Certificates {
    pub(crate) fn new(pem: Pem) -> Result<Certificates, Error> {
        pem.check()?;
        let identity = Arc::new(SingleCertAndKey::from(pem.certified_key()?));
        let ports = ClientPorts::new(identity.clone());

        let mut peer = ServerConfig::builder()
            .with_client_cert_verifier(pem.peer_verifier()?)
            .with_cert_resolver(identity.clone());
        peer.alpn_protocols = vec![HTTP2.to_vec()];

        let mut client = ClientConfig::builder()
            .with_root_certificates(roots(CA_FILE, &pem.ca)?)
            .with_client_cert_resolver(identity);

        // Disable session resumption between nodes. A resumed session skips certificate
        // verification, so it would accept a certificate that has since expired.
        peer.session_storage = Arc::new(NoServerSessionStorage {});
        client.resumption = Resumption::disabled();

        let ca_expiries = inspect(&pem.ca)?.into_iter().map(|ca| ca.valid.end);
        Ok(Certificates {
            fingerprint: pem.fingerprint(),
            valid: inspect(&pem.certificate)?.swap_remove(0).valid,
            ca_expiry: ca_expiries.fold(SystemTime::UNIX_EPOCH, SystemTime::max),
            pem,
            client,
            ports,
            peer: Arc::new(peer),
        })
    }

    /// Returns whether the node's certificate is currently valid.
    pub fn is_valid(&self) -> bool {
        self.valid.contains(&SystemTime::now())
    }

    /// Returns the configuration for a handshake. The `public` certificate replaces the node's own
    /// certificate unless the protocol is [`Protocol::Peer`].
    pub(crate) fn server(
        &self,
        protocol: Protocol,
        public: Option<&PublicCertificate>,
    ) -> Arc<ServerConfig> {
        let ports = public.map_or(&self.ports, |public| &public.ports);
        match protocol {
            Protocol::Text => ports.text.clone(),
            Protocol::Grpc => ports.grpc.clone(),
            Protocol::Peer => self.peer.clone(),
        }
    }
}

/// The configurations that present one certificate on the client ports. They never ask for a client
/// certificate.
pub(crate) struct ClientPorts {
    text: Arc<ServerConfig>,
    grpc: Arc<ServerConfig>,
}

impl ClientPorts {
    pub(crate) fn new(identity: Arc<SingleCertAndKey>) -> ClientPorts {
        let text = ServerConfig::builder().with_no_client_auth().with_cert_resolver(identity);
        let mut grpc = text.clone();
        grpc.alpn_protocols = vec![HTTP2.to_vec()];
        ClientPorts { text: Arc::new(text), grpc: Arc::new(grpc) }
    }
}
