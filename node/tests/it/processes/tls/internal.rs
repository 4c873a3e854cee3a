//! Tests the mode `internal`, in which nodes use only TLS with each other and clients may choose.

use flin_proto::admin::GetNodeRequest;
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::peer::JoinRequest;
use flin_proto::peer::peer_client::PeerClient;
use flin_tls::{Acceptor, Connector, Mode, is_handshake};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::clients::{PING, channel};
use super::rotation::{ALL, under_load};
use super::{TIMEOUT, assert_has, certificate, exchange, start};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn plaintext_clients_see_no_error_while_the_nodes_switch_to_internal_tls() {
    let mut cluster = start(3).await;
    let pem = certificate();
    under_load(&cluster, Connector::plain(), async {
        cluster.configure(&ALL, &pem, Mode::Optional).await;
        cluster.wait_for_header(&ALL, "flin-plain-peer-connections: 0").await;
        for node in ALL {
            cluster.configure(&[node], &pem, Mode::Internal).await;
        }
    })
    .await;

    // Something else takes over a node's address, and fails every handshake. The other nodes must
    // keep trying TLS instead of falling back to plaintext.
    cluster.terminate(2).await;
    let listener = TcpListener::bind(cluster.peer_address(2)).await.unwrap();
    for _ in 0..10 {
        let (mut stream, _) = timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap();
        let first_byte = stream.read_u8().await.unwrap();
        assert!(is_handshake(&[first_byte]), "a connection starts with {first_byte:#x}");
    }

    drop(listener);
    cluster.launch(2);
    cluster.ready().await;
    under_load(&cluster, Connector::plain(), async {}).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn internal_tls_is_required_only_on_the_peer_port() {
    let cluster = start(1).await;
    cluster.configure(&[0], &certificate(), Mode::Internal).await;
    let [resp, grpc, _, peer, cluster_resp] = cluster.addresses(0);
    let mut pooled = TcpStream::connect(&resp).await.unwrap();

    for connector in [Connector::plain(), cluster.connector()] {
        assert_has(exchange(&connector, &resp, PING).await, "+PONG");
        assert_has(exchange(&connector, &cluster_resp, PING).await, "+PONG");
        AdminClient::new(channel(&connector, &grpc)).get_node(GetNodeRequest {}).await.unwrap();
        cluster.wait_for_series(&connector, "flin_tls_mode{mode=\"internal\"} 1\n").await;
    }

    let mut plain_peer = PeerClient::new(channel(&Connector::plain(), &peer));
    let refusal = plain_peer.join(JoinRequest::default()).await.unwrap_err();
    assert_has(refusal.message(), "requires TLS");

    // A connection pool may send its first command long after it has connected.
    assert!(timeout(Acceptor::TIMEOUT * 11 / 10, pooled.readable()).await.is_err());
    pooled.write_all(PING.as_bytes()).await.unwrap();
    assert_eq!(pooled.read_u8().await.unwrap(), b'+');
}
