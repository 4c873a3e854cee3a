//! Detects which of a node's ports an address refers to, to help users who did not specify the gRPC
//! port.

use std::time::Duration;

use flin_proto::peer::JoinRequest;
use flin_proto::peer::peer_client::PeerClient;
use flin_tls::{Connector, grpc_endpoint};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;

/// How long to wait for a port to reply. The timeout is short because the port is already known to
/// be reachable.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// A node port other than the gRPC port. The discriminant is the offset from this port to the gRPC
/// port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Port {
    #[display("the RESP port, for Redis clients")]
    Resp = 1,
    #[display("the HTTP port, for health and metrics")]
    Http = -1,
    #[display("the port for other nodes")]
    Peer = -2,
    #[display("the RESP port for clients of Redis Cluster")]
    ClusterResp = -3,
}

impl Port {
    /// Detects which port is listening at `address`. Returns `None` if it is not one of these
    /// ports.
    pub(crate) async fn identify(address: &str) -> Option<Port> {
        // A RESP port replies to this command, while an HTTP port rejects it as a bad request.
        let answer = first_reply(address, b"HELLO\r\n\r\n").await.unwrap_or_default();
        let has = |text: &[u8]| answer.windows(text.len()).any(|part| part == text);
        match answer.first() {
            Some(b'H') if answer.starts_with(b"HTTP/") => Some(Port::Http),
            Some(b'*' | b'%') if has(b"\r\ncluster\r\n") => Some(Port::ClusterResp),
            Some(b'*' | b'%' | b'+' | b'-') => Some(Port::Resp),
            _ => is_peer(address).await.then_some(Port::Peer),
        }
    }

    /// Returns the address of the same node's gRPC port, assuming that its ports were not
    /// configured individually.
    pub(crate) fn grpc_address(self, address: &str) -> Option<String> {
        with_port_offset(address, self as i16)
    }
}

/// Returns `address` with its port number offset by `distance`.
pub(crate) fn with_port_offset(address: &str, distance: i16) -> Option<String> {
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse::<u16>().ok()?.checked_add_signed(distance)?;
    Some(format!("{host}:{port}"))
}

async fn first_reply(address: &str, request: &[u8]) -> Option<Vec<u8>> {
    let exchange = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(request).await.ok()?;
        let mut answer = vec![0; 1024];
        let count = stream.read(&mut answer).await.ok()?;
        answer.truncate(count);
        Some(answer)
    };
    timeout(REPLY_TIMEOUT, exchange).await.ok()?
}

/// Returns whether the peer gRPC service is listening at `address`. That service rejects callers
/// that do not identify their cluster.
async fn is_peer(address: &str) -> bool {
    let Ok(endpoint) = grpc_endpoint(address, REPLY_TIMEOUT) else { return false };
    let channel = Connector::plain().lazy_channel(&endpoint.timeout(REPLY_TIMEOUT));
    let mut peer = PeerClient::new(channel);
    let answer = peer.join(JoinRequest { probe: true, ..JoinRequest::default() }).await;
    answer.is_err_and(|status| {
        matches!(status.code(), Code::Unauthenticated | Code::FailedPrecondition)
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    async fn identify(answer: &'static [u8]) -> Option<Port> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read(&mut [0; 64]).await;
                let _ = stream.write_all(answer).await;
            }
        });
        Port::identify(&address).await
    }

    #[tokio::test]
    async fn port_is_identified_by_its_response() {
        assert_eq!(identify(b"-NOAUTH Authentication required.\r\n").await, Some(Port::Resp));
        assert_eq!(identify(b"*2\r\n$4\r\nmode\r\n$10\r\nstandalone\r\n").await, Some(Port::Resp));
        let cluster = b"*2\r\n$4\r\nmode\r\n$7\r\ncluster\r\n";
        assert_eq!(identify(cluster).await, Some(Port::ClusterResp));
        assert_eq!(identify(b"HTTP/1.1 400 Bad Request\r\n\r\n").await, Some(Port::Http));
        assert_eq!(identify(b"").await, None);
    }

    #[test]
    fn ports_of_a_node_are_consecutive() {
        for (port, address) in [
            (Port::Resp, "demo:6380"),
            (Port::Http, "demo:6382"),
            (Port::Peer, "demo:6383"),
            (Port::ClusterResp, "demo:6384"),
        ] {
            assert_eq!(port.grpc_address(address).as_deref(), Some("demo:6381"));
        }
        assert_eq!(with_port_offset("[::1]:65535", 1), None);
    }
}
