//! Opens connections to other nodes, with or without TLS depending on this node's TLS mode.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use flin_proto::peer::peer_client::PeerClient;
use flin_storage::feature_level::FeatureLevel;
use flin_tls::{Connector, Mode, NodeTls, SharedSecret, grpc_endpoint, host_of};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Error};

use super::secret::{PeerSecret, SecretHeader};
use super::{
    CONNECTION_WINDOW_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MESSAGE_BYTES_MAX,
    STREAM_WINDOW_BYTES,
};
use crate::settings::Settings;

/// A gRPC channel to another node.
pub(crate) type PeerChannel = InterceptedService<Channel, SecretHeader>;

/// A dialer for connections to other nodes. The default dialer does not use TLS.
#[derive(Clone, Default)]
pub(crate) struct Dialer {
    pub(super) tls: NodeTls,
    /// The peer secret. It is `None` only if peers are not authenticated, as in `dev`.
    pub(super) secret: Option<PeerSecret>,
    /// The host name of the join address. Nodes that were discovered through it are known only by
    /// their IP address.
    join_host: Option<String>,
}

/// A connection to another node.
#[derive(Debug)]
pub(crate) struct PeerConnection {
    pub(crate) channel: PeerChannel,
    pub(crate) is_plain: bool,
    pub(super) destination: Destination,
}

/// The parameters for opening another connection like an existing one.
#[derive(Clone, Debug)]
pub(super) struct Destination {
    pub(super) address: SocketAddr,
    pub(super) connector: Connector,
}

impl PeerConnection {
    pub(crate) fn client(self) -> PeerClient<PeerChannel> {
        PeerClient::new(self.channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

impl Dialer {
    pub(crate) fn new(settings: &Settings) -> Dialer {
        let join_host = settings.join_address.as_deref().map(host_of).filter(|host| !is_ip(host));
        let secret = settings.secrets.peer_secret.clone().map(PeerSecret::new);
        Dialer { tls: settings.tls.clone(), secret, join_host: join_host.map(str::to_owned) }
    }

    /// Returns the secret that both ends of a connection without TLS must prove.
    pub(crate) fn shared_secret(&self) -> Option<SharedSecret> {
        self.secret.as_ref().map(PeerSecret::shared)
    }

    /// Records a feature level that the cluster has reached, for this dialer and its clones.
    pub(crate) fn observe_level(&self, level: FeatureLevel) {
        if let Some(secret) = &self.secret {
            secret.observe_level(level);
        }
    }

    /// Connects in `mode` to the node at `address`, which was resolved to `to`.
    pub(super) async fn dial(
        &self,
        mode: Mode,
        address: &str,
        to: SocketAddr,
        timeout: Duration,
    ) -> Result<PeerConnection, Error> {
        let endpoint = &endpoint(to, timeout);
        let connect = |connector: Connector, header, is_plain| async move {
            let channel = InterceptedService::new(connector.channel(endpoint).await?, header);
            let destination = Destination { address: to, connector };
            Ok(PeerConnection { channel, is_plain, destination })
        };

        if mode != Mode::Off {
            let connector = Connector::from_node(self.tls.clone());
            let connector = connector.with_server_name(self.name_of(address));
            let header = self.secret.clone().map_or(SecretHeader::Omitted, SecretHeader::InTls);
            let result = connect(connector, header, false).await;
            if result.is_ok() || mode.requires_peer_tls() {
                return result;
            }
        }

        let Some(secret) = &self.secret else {
            return connect(Connector::plain(), SecretHeader::Omitted, true).await;
        };
        match connect(Connector::from_secret(secret.shared()), SecretHeader::Omitted, true).await {
            Err(error) if lacks_handshake(&error) && secret.allows_old_peers() => {
                connect(Connector::plain(), SecretHeader::InPlaintext(secret.clone()), true).await
            }
            result => result,
        }
    }

    /// Returns the name that the certificate of the node at `address` must contain.
    fn name_of<'a>(&'a self, address: &'a str) -> &'a str {
        let host = host_of(address);
        self.join_host.as_deref().filter(|_| is_ip(host)).unwrap_or(host)
    }
}

fn endpoint(to: SocketAddr, connect_timeout: Duration) -> Endpoint {
    grpc_endpoint(&to.to_string(), connect_timeout)
        .expect("a socket address has a host and a port")
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
}

/// Returns whether a connection failed because the other end does not know the handshake that
/// proves the secret.
fn lacks_handshake(error: &(dyn std::error::Error + 'static)) -> bool {
    match error.downcast_ref::<io::Error>() {
        Some(error) => error.kind() == ErrorKind::Unsupported,
        None => error.source().is_some_and(lacks_handshake),
    }
}

fn is_ip(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_that_is_known_by_its_ip_address_must_have_the_name_of_the_join_address() {
        let dialer = Dialer { join_host: Some("nodes.test".into()), ..Dialer::default() };
        assert_eq!(dialer.name_of("n1.nodes.test:6383"), "n1.nodes.test");
        assert_eq!(dialer.name_of("[::1]:6383"), "nodes.test");
        assert_eq!(Dialer::default().name_of("[::1]:6383"), "::1");
    }
}
