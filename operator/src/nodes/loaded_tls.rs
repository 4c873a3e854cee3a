//! Asks a node which TLS files it has loaded. The node reports them in the response headers of
//! `/healthz`. That endpoint needs neither TLS nor a password, so it works no matter what the node
//! has loaded.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use flin_crds::names;
use flin_tls::Mode;
use http::HeaderMap;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(1);

/// The TLS files that a node has loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedTls {
    /// The node's TLS mode.
    pub mode: Mode,
    /// The fingerprint of the node's certificate and trust bundle, or an empty string if it has
    /// none.
    pub fingerprint: String,
    /// The fingerprint of the node's public certificate, or an empty string if it has none.
    pub public_fingerprint: String,
    /// The number of unencrypted connections between this node and other nodes.
    pub plain_peer_connections: u64,
}

pub(super) async fn query(ip: &str) -> io::Result<Option<LoadedTls>> {
    let port = u16::try_from(names::PORT_HTTP).map_err(io::Error::other)?;
    let address = SocketAddr::new(ip.parse().map_err(io::Error::other)?, port);
    let uri = format!("http://{address}/healthz").parse().map_err(io::Error::other)?;
    let client = Client::builder(TokioExecutor::new()).build_http::<String>();
    let response = timeout(TIMEOUT, client.get(uri)).await?.map_err(io::Error::other)?;
    Ok(parse(response.headers()))
}

fn parse(headers: &HeaderMap) -> Option<LoadedTls> {
    let header = |name: &str| headers.get(name)?.to_str().ok();
    Some(LoadedTls {
        mode: header("flin-tls-mode")?.parse().ok()?,
        fingerprint: header("flin-tls-fingerprint").unwrap_or_default().to_owned(),
        public_fingerprint: header("flin-tls-public-fingerprint").unwrap_or_default().to_owned(),
        plain_peer_connections: header("flin-plain-peer-connections")?.parse().ok()?,
    })
}
