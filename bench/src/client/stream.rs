//! A byte stream to a node, with or without TLS.

use std::sync::Arc;

use anyhow::Result;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// A socket or a port-forward.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static> Stream for S {}

/// Performs the TLS handshake with `host` if there are CAs to trust. Otherwise returns the stream
/// unchanged.
///
/// # Errors
/// Fails if the handshake fails.
pub async fn wrap_in_tls(
    stream: impl Stream,
    host: &str,
    ca: Option<&str>,
) -> Result<Box<dyn Stream>> {
    let Some(ca) = ca else { return Ok(Box::new(stream)) };
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(ca.as_bytes()) {
        roots.add(certificate?)?;
    }
    let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let name = ServerName::try_from(host.to_owned())?;
    Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
}
