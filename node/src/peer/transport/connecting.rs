//! Connects to other nodes by host name, falling back to the last known address while names cannot
//! be resolved.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::RwLock;
use std::time::Duration;

use flin_tls::Mode;
use tracing::info;

use super::dialer::{Dialer, PeerConnection};

/// The DNS timeout. The resolver tries up to three name servers, and waits five seconds for each.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);
/// How often the remembered address is tried while a DNS lookup is pending.
const REMEMBERED_ADDRESS_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The connect timeout for a remembered address, which may be out of date.
const CONNECT_TIMEOUT_REMEMBERED: Duration = Duration::from_millis(500);
/// How often a TLS upgrade is attempted while the connection to a node is plaintext.
const UPGRADE_INTERVAL: Duration = Duration::from_secs(1);

/// The reason why a node could not be reached.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    /// The host name cannot be resolved, and there is no remembered address.
    #[error("the host name cannot be resolved: {0}")]
    Lookup(io::Error),
    /// Nothing is listening at the address, the network blocks the connection, or the handshake
    /// failed.
    #[error("{}", root_cause(.0))]
    Connect(tonic::transport::Error),
}

/// The address of another node.
pub(crate) struct PeerAddress {
    resolved: RwLock<Resolved>,
    dialer: Dialer,
}

struct Resolved {
    /// The host and port in the cluster state.
    recorded: String,
    /// The host and port in use, which differ from the recorded ones if the node has just moved.
    address: String,
    /// The address that the host name last resolved to.
    last: Option<SocketAddr>,
}

impl PeerAddress {
    /// Creates the address of a node from `address`, which is a host and port.
    pub(crate) fn new(address: String, dialer: Dialer) -> Self {
        let resolved = Resolved { recorded: address.clone(), address, last: None };
        PeerAddress { resolved: RwLock::new(resolved), dialer }
    }

    /// Returns the host and port.
    pub(crate) fn host_port(&self) -> String {
        self.resolved.read().expect(POISON).address.clone()
    }

    /// Updates the address that the cluster state records. A state that still has the previous
    /// address does not undo [`PeerAddress::follow`].
    pub(crate) fn set(&self, address: String) {
        let mut known = self.resolved.write().expect(POISON);
        if known.recorded != address {
            *known = Resolved { recorded: address.clone(), address, last: None };
        }
    }

    /// Uses `address` until the cluster state records another address for the node.
    pub(super) fn follow(&self, address: String) {
        let mut known = self.resolved.write().expect(POISON);
        known.address = address;
        known.last = None;
    }

    /// Connects to the node, using the remembered address if necessary, because nodes must be able
    /// to reach each other even while DNS is down. Another process may have taken over that
    /// address, but this is harmless because it cannot authenticate itself as the node.
    pub(crate) async fn connect(&self) -> Result<PeerConnection, ConnectError> {
        self.connect_with_mode(self.dialer.tls.mode()).await
    }

    /// Returns a TLS connection to replace a plaintext connection, as soon as both nodes support
    /// TLS. Never returns if `is_plain` is false.
    pub(crate) async fn upgrade(&self, is_plain: bool) -> PeerConnection {
        let mut modes = self.dialer.tls.modes();
        let mut is_logged = false;
        while is_plain && modes.wait_for(|mode| *mode != Mode::Off).await.is_ok() {
            match self.connect_with_mode(Mode::Required).await {
                Ok(connection) => return connection,
                Err(_) if is_logged => {}
                Err(error) => info!(address = self.host_port(), %error, "no TLS to this peer yet"),
            }
            is_logged = true;
            tokio::time::sleep(UPGRADE_INTERVAL).await;
        }
        std::future::pending().await
    }

    async fn connect_with_mode(&self, mode: Mode) -> Result<PeerConnection, ConnectError> {
        let address = self.host_port();
        self.connect_with_lookup(mode, &address, resolve(&address)).await
    }

    /// Connects to the addresses that `lookup` finds for `address`. Tries the remembered address
    /// while the lookup is pending, or if it fails.
    async fn connect_with_lookup(
        &self,
        mode: Mode,
        address: &str,
        lookup: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    ) -> Result<PeerConnection, ConnectError> {
        let mut lookup = pin!(lookup);
        let mut found = loop {
            let lookup_result =
                tokio::time::timeout(REMEMBERED_ADDRESS_RETRY_INTERVAL, &mut lookup).await.ok();
            match (lookup_result, self.remembered()) {
                (Some(Ok(found)), _) => break found,
                (Some(Err(error)), None) => return Err(ConnectError::Lookup(error)),
                (None, None) => {}
                (lookup_result, Some(last)) => {
                    let dialed =
                        self.dial(mode, address, &[last], CONNECT_TIMEOUT_REMEMBERED).await;
                    if dialed.is_ok() || lookup_result.is_some() {
                        return dialed;
                    }
                }
            }
        };

        // Try the address that worked last time first.
        let last = self.remembered();
        found.sort_by_key(|to| Some(*to) != last);
        self.dial(mode, address, &found, CONNECT_TIMEOUT).await
    }

    /// Connects to the first address in `found` that responds. If none does, returns the first
    /// address's error.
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

/// Resolves a host name and port to all of its addresses. The result is never empty.
///
/// # Errors
/// Fails if the name is unknown or has no address, or if DNS does not respond in time.
pub(crate) async fn resolve(name: &str) -> io::Result<Vec<SocketAddr>> {
    let Ok(found) = tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(name)).await
    else {
        let message = format!("no answer within {} ms", RESOLVE_TIMEOUT.as_millis());
        return Err(io::Error::new(io::ErrorKind::TimedOut, message));
    };
    let found: Vec<SocketAddr> = found?.collect();
    match found.is_empty() {
        true => Err(io::Error::new(io::ErrorKind::NotFound, "it has no address")),
        false => Ok(found),
    }
}

/// Returns the innermost cause of an error. Only that cause reveals whether a port is closed or a
/// certificate was rejected.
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

    /// Returns a port that refuses connections. No other test can get the port while the socket is
    /// alive.
    fn closed_port() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
        let address = socket.local_addr().expect("an address");
        (socket, address)
    }

    /// Returns the address that a connection reaches, for a node that was last seen at
    /// `remembered`.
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

    /// Simulates a name server that responds only after the remembered address has been tried.
    async fn slow_lookup(found: Vec<SocketAddr>) -> io::Result<Vec<SocketAddr>> {
        tokio::time::sleep(REMEMBERED_ADDRESS_RETRY_INTERVAL * 3 / 2).await;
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
    async fn remembered_address_is_used_when_name_resolution_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let address = PeerAddress::new(format!("localhost:{port}"), Dialer::default());
        address.connect().await.expect("it listens");
        let found = address.remembered().expect("it was found");
        assert_eq!(found.port(), port);

        // `.invalid` never resolves.
        let lost = PeerAddress::new(format!("node.invalid:{port}"), Dialer::default());
        let error = lost.connect().await.expect_err("the node's address is unknown");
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

    #[test]
    fn moved_node_is_followed_until_its_recorded_address_changes() {
        let address = PeerAddress::new("old:1".into(), Dialer::default());
        address.follow("new:1".into());
        address.set("old:1".into());
        assert_eq!(address.host_port(), "new:1");
        address.set("newer:1".into());
        assert_eq!(address.host_port(), "newer:1");
    }

    #[tokio::test]
    async fn changing_an_address_clears_its_remembered_resolution() {
        let address = PeerAddress::new("a.invalid:1".into(), Dialer::default());
        let found = SocketAddr::from(([127, 0, 0, 1], 1));
        address.remember("a.invalid:1", found);
        address.set("a.invalid:1".into());
        assert_eq!(address.remembered(), Some(found));
        address.set("b.invalid:1".into());
        assert_eq!(address.remembered(), None);

        // A late DNS response only applies to the name that was queried.
        address.remember("a.invalid:1", found);
        assert_eq!(address.remembered(), None);
    }
}
