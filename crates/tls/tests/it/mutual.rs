//! Tests client certificates on the gRPC port.

use flin_tls::{Acceptor, Connector, Identity, Mode, Pem, Protocol, grpc_endpoint, valid_for};
use tokio::net::TcpListener;

use super::{DAY, issue, load};

/// Returns whether the gRPC port of a node with the certificate `node` accepts a client that has
/// the certificate `client`.
async fn is_accepted(node: &Pem, client: Option<&Pem>) -> bool {
    let (_directory, tls) = load(node, Mode::Internal);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let endpoint = grpc_endpoint(&address, Acceptor::TIMEOUT).expect("an endpoint");

    let mut connector = Connector::from_ca_pem(&node.ca).expect("a CA");
    connector = connector.with_server_name("localhost");
    if let Some(pem) = client {
        connector = connector.with_identity(Identity::from_pem(pem).expect("a certificate"));
    }

    let server = async {
        let (tcp, _) = listener.accept().await.expect("a connection");
        Acceptor::new(tls, Protocol::Grpc).accept(tcp).await
    };
    let (_channel, accepted) = tokio::join!(connector.channel(&endpoint), server);
    accepted.is_ok()
}

#[tokio::test]
async fn grpc_port_verifies_the_certificate_of_a_client_that_asks_for_mutual_tls() {
    let node = issue(valid_for(DAY));
    assert!(is_accepted(&node, Some(&node)).await);
    assert!(!is_accepted(&node, Some(&issue(valid_for(DAY)))).await);
}

#[tokio::test]
async fn ordinary_grpc_client_needs_no_certificate() {
    assert!(is_accepted(&issue(valid_for(DAY)), None).await);
}
