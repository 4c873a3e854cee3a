//! Connects to other nodes by host name, or by the last known address while names cannot be
//! resolved.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::RwLock;
use std::time::Duration;

use flin_tls::Mode;
use tracing::info;

use super::dialer::{Dialer, PeerConnection};

/// How long DNS may take. The resolver asks the next of up to three name servers after five seconds
/// of silence.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);
/// How often the remembered address is tried meanwhile.
const REMEMBERED_INTERVAL: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a remembered address, which may be out of date.
const CONNECT_TIMEOUT_REMEMBERED: Duration = Duration::from_millis(500);
/// How often TLS is tried while the connection to a node is plain.
const UPGRADE_INTERVAL: Duration = Duration::from_secs(1);

/// Why a node was not reached.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    /// The host name cannot be resolved, and no address is known from before.
    #[error("the host name cannot be resolved: {0}")]
    Lookup(io::Error),
    /// Nobody listens there, the network blocks it, or the handshake failed.
    #[error("{}", root_cause(.0))]
    Connect(tonic::transport::Error),
}

/// The address of another node.
pub(crate) struct PeerAddress {
    resolved: RwLock<Resolved>,
    dialer: Dialer,
}

struct Resolved {
    /// Host and port.
    address: String,
    /// What the host name was resolved to last.
    last: Option<SocketAddr>,
}

impl PeerAddress {
    /// A node at `address`, host and port.
    pub(crate) fn new(address: String, dialer: Dialer) -> Self {
        PeerAddress { resolved: RwLock::new(Resolved { address, last: None }), dialer }
    }

    /// Host and port.
    pub(crate) fn host_port(&self) -> String {
        self.resolved.read().expect(POISON).address.clone()
    }

    /// The node is at `address` now.
    pub(crate) fn set(&self, address: String) {
        let mut known = self.resolved.write().expect(POISON);
        if known.address != address {
            *known = Resolved { address, last: None };
        }
    }

    /// Connects to the node. Nodes must reach each other also while DNS is away. Another process
    /// may have taken over a remembered address, which does no harm: every call names the node that
    /// it is for.
    pub(crate) async fn connect(&self) -> Result<PeerConnection, ConnectError> {
        self.connect_in(self.dialer.tls.mode()).await
    }

    /// A connection with TLS that replaces a plain one, as soon as both nodes have TLS. Never
    /// returns unless `is_plain`.
    pub(crate) async fn upgrade(&self, is_plain: bool) -> PeerConnection {
        let mut modes = self.dialer.tls.modes();
        let mut is_logged = false;
        while is_plain && modes.wait_for(|mode| *mode != Mode::Off).await.is_ok() {
            match self.connect_in(Mode::Required).await {
                Ok(connection) => return connection,
                Err(_) if is_logged => {}
                Err(error) => info!(address = self.host_port(), %error, "no TLS to this peer yet"),
            }
            is_logged = true;
            tokio::time::sleep(UPGRADE_INTERVAL).await;
        }
        std::future::pending().await
    }

    async fn connect_in(&self, mode: Mode) -> Result<PeerConnection, ConnectError> {
        let address = self.host_port();
        self.connect_with_lookup(mode, &address, resolve(&address)).await
    }

    /// Connects to what `lookup` finds for `address`, or to the remembered address meanwhile.
    async fn connect_with_lookup(
        &self,
        mode: Mode,
        address: &str,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    ) -> Result<PeerConnection, ConnectError> {
        let mut lookup = pin!(lookup);
        let mut found = loop {
            let answer = tokio::time::timeout(REMEMBERED_INTERVAL, &mut lookup).await.ok();
            match (answer, self.remembered()) {
                (Some(Ok(found)), _) => break found,
                (Some(Err(error)), None) => return Err(ConnectError::Lookup(error)),
                (None, None) => {}
                (answer, Some(last)) => {
                    let dialed =
                        self.dial(mode, address, &[last], CONNECT_TIMEOUT_REMEMBERED).await;
                    if dialed.is_ok() || answer.is_some() {
                        return dialed;
                    }
                }
            }
        };
        let last = self.remembered();
        found.sort_by_key(|to| Some(*to) != last);
        self.dial(mode, address, &found, CONNECT_TIMEOUT).await
    }

    /// Connects to the first of the addresses `found` that answers. The error is that of the first
    /// one.
    async fn dial(
        &self,
        mode: Mode,
        address: &str,
        found: &[SocketAddr],
        timeout: Duration,
    ) -> Result<PeerConnection, ConnectError> {
        let mut first_error = None;
        for to in found {
            match self.dialer.dial(mode, address, *to, timeout).await {
                Ok(connection) => {
                    self.remember(address, *to);
                    return Ok(connection);
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(ConnectError::Connect(first_error.expect("a name has at least one address")))
    }

    fn remember(&self, address: &str, found: SocketAddr) {
        let mut known = self.resolved.write().expect(POISON);
        if known.address == address {
            known.last = Some(found);
        }
    }

    fn remembered(&self) -> Option<SocketAddr> {
        self.resolved.read().expect(POISON).last
    }
}

/// Every address of a host name with a port; at least one.
///
/// # Errors
/// The name is unknown, has no address, or DNS does not answer in time.
pub(crate) async fn resolve(name: &str) -> io::Result<Vec<SocketAddr>> {
    let Ok(found) = tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(name)).await
    else {
        let what = format!("no answer within {} ms", RESOLVE_TIMEOUT.as_millis());
        return Err(io::Error::new(io::ErrorKind::TimedOut, what));
    };
    let found: Vec<SocketAddr> = found?.collect();
    match found.is_empty() {
        true => Err(io::Error::new(io::ErrorKind::NotFound, "it has no address")),
        false => Ok(found),
    }
}

/// The innermost cause of an error: only it says whether a port is closed or a certificate is
/// refused.
fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

const POISON: &str = "no thread panics while it holds the address";

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    const NAME: &str = "node:1";

    async fn open_port() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        (listener, address)
    }

    /// A port that refuses connections, and that no other test gets while the socket lives.
    fn closed_port() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
        let address = socket.local_addr().expect("an address");
        (socket, address)
    }

    /// Where a connection leads, for a node that was last found at `remembered`.
    async fn connected_to(
        remembered: Option<SocketAddr>,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    ) -> SocketAddr {
        let peer = PeerAddress::new(NAME.into(), Dialer::default());
        if let Some(last) = remembered {
            peer.remember(NAME, last);
        }

        let connecting = peer.connect_with_lookup(Mode::Off, NAME, lookup);
        let connected = tokio::time::timeout(RESOLVE_TIMEOUT, connecting).await;
        connected.expect("it ends in time").expect("the node listens").destination.address
    }

    /// A name server that answers only after the remembered address has had its turn.
    async fn slow_lookup(found: Vec<SocketAddr>) -> io::Result<Vec<SocketAddr>> {
        tokio::time::sleep(REMEMBERED_INTERVAL * 3 / 2).await;
        Ok(found)
    }

    #[tokio::test]
    async fn the_remembered_address_is_used_while_the_name_server_is_silent() {
        let (_listener, open) = open_port().await;
        assert_eq!(connected_to(Some(open), std::future::pending()).await, open);
    }

    #[tokio::test]
    async fn a_new_node_is_found_at_any_address_from_a_slow_name_server() {
        let (_socket, closed) = closed_port();
        let (_listener, open) = open_port().await;
        assert_eq!(connected_to(None, slow_lookup(vec![closed, open])).await, open);
    }

    #[tokio::test]
    async fn a_node_that_has_moved_is_found_through_a_slow_name_server() {
        let (_socket, closed) = closed_port();
        let (_listener, open) = open_port().await;
        assert_eq!(connected_to(Some(closed), slow_lookup(vec![open])).await, open);
    }

    #[tokio::test]
    async fn the_remembered_address_is_tried_before_the_others_of_its_name() {
        let (_first, other) = open_port().await;
        let (_second, last) = open_port().await;
        let lookup = std::future::ready(Ok(vec![other, last]));
        assert_eq!(connected_to(Some(last), lookup).await, last);
    }

    #[tokio::test]
    async fn a_node_is_found_again_when_its_name_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let address = PeerAddress::new(format!("localhost:{port}"), Dialer::default());
        address.connect().await.expect("it listens");
        let found = address.remembered().expect("it was found");
        assert_eq!(found.port(), port);

        // `.invalid` never resolves.
        let lost = PeerAddress::new(format!("node.invalid:{port}"), Dialer::default());
        let error = lost.connect().await.expect_err("nothing is known of it");
        assert!(matches!(error, ConnectError::Lookup(_)), "{error}");
        lost.remember(&lost.host_port(), found);
        lost.connect().await.expect("it is where it was");
    }

    #[tokio::test]
    async fn each_address_of_a_name_is_tried() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let open = listener.local_addr().expect("an address");
        let closed = SocketAddr::from(([127, 0, 0, 2], open.port()));
        let address = PeerAddress::new("node:1".into(), Dialer::default());
        address
            .dial(Mode::Off, "node:1", &[closed, open], CONNECT_TIMEOUT)
            .await
            .expect("one listens");
        assert_eq!(address.remembered(), Some(open));
    }

    #[tokio::test]
    async fn an_address_that_changed_forgets_where_the_old_one_led() {
        let address = PeerAddress::new("a.invalid:1".into(), Dialer::default());
        let found = SocketAddr::from(([127, 0, 0, 1], 1));
        address.remember("a.invalid:1", found);
        address.set("a.invalid:1".into());
        assert_eq!(address.remembered(), Some(found));
        address.set("b.invalid:1".into());
        assert_eq!(address.remembered(), None);
        // An answer that comes late is for the name that was asked for.
        address.remember("a.invalid:1", found);
        assert_eq!(address.remembered(), None);
    }
}
