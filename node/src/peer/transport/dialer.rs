//! Opens connections to other nodes, with or without TLS depending on this node's TLS mode.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use flin_proto::peer::peer_client::PeerClient;
use flin_tls::{Connector, Mode, NodeTls, grpc_endpoint, host_of};
use tonic::transport::{Channel, Endpoint, Error};

use super::{
    CONNECTION_WINDOW_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MESSAGE_BYTES_MAX,
    STREAM_WINDOW_BYTES,
};
use crate::settings::Settings;

/// A dialer for connections to other nodes. The default dialer does not use TLS.
#[derive(Clone, Default)]
pub(crate) struct Dialer {
    pub(super) tls: NodeTls,
    /// The host name of the join address. Nodes that were discovered through it are known only by
    /// their IP address.
    join_host: Option<String>,
}

/// A connection to another node.
#[derive(Debug)]
pub(crate) struct PeerConnection {
    pub(crate) channel: Channel,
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
    pub(crate) fn client(self) -> PeerClient<Channel> {
        PeerClient::new(self.channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

impl Dialer {
    pub(crate) fn new(settings: &Settings) -> Dialer {
        let join_host = settings.join_address.as_deref().map(host_of).filter(|host| !is_ip(host));
        Dialer { tls: settings.tls.clone(), join_host: join_host.map(str::to_owned) }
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
        let connect = |connector: Connector, is_plain| async move {
            let channel = connector.channel(endpoint).await?;
            let destination = Destination { address: to, connector };
            Ok(PeerConnection { channel, is_plain, destination })
        };

        if mode != Mode::Off {
            let connector = Connector::from_node(self.tls.clone());
            let result = connect(connector.with_server_name(self.name_of(address)), false).await;
            if result.is_ok() || mode == Mode::Required {
                return result;
            }
        }

        connect(Connector::plain(), true).await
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
