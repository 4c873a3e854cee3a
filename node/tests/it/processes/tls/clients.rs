//! Tests which clients a node serves, and which errors the rejected clients receive.

use std::time::{Duration, SystemTime};

use flin_client::Client;
use flin_load::{End, Plan};
use flin_proto::admin::GetNodeRequest;
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::peer::JoinRequest;
use flin_proto::peer::peer_client::PeerClient;
use flin_tls::{Connector, Mode, NodeTls, Pem, grpc_endpoint};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::Channel;

use super::{Cluster, DAY, TIMEOUT, assert_has, authority, certificate, exchange, start};
use crate::processes::soak;

pub(super) const PING: &str = "PING\r\nQUIT\r\n";

async fn node_requiring_tls() -> (Cluster, Pem) {
    let cluster = start(1).await;
    let pem = certificate();
    cluster.configure(&[0], &pem, Mode::Required).await;
    (cluster, pem)
}

pub(super) fn channel(connector: &Connector, address: &str) -> Channel {
    connector.lazy_channel(&grpc_endpoint(address, TIMEOUT).expect("an address"))
}

/// Waits until a rejected connection has been counted and logged.
async fn assert_reported(cluster: &Cluster, connector: &Connector, port: &str, reason: &str) {
    let series = format!("flin_tls_refusals_total{{port=\"{port}\",reason=\"{reason}\"}} 1\n");
    cluster.wait_for_series(connector, &series).await;
    cluster.wait_for_log(0, &format!("port=\"{port}\" reason=\"{reason}\"")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-cli"]
async fn tls_clients_are_served_despite_unfinished_handshakes() {
    let (cluster, _) = node_requiring_tls().await;
    let [resp, grpc, _, _, cluster_resp] = cluster.addresses(0);
    let tls = cluster.connector();
    let mut unfinished = Vec::new();
    for address in [&resp, &grpc].repeat(20) {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(&[0x16]).await.unwrap();
        unfinished.push(stream);
    }
    assert_has(exchange(&tls, &cluster_resp, PING).await, "+PONG");
    AdminClient::new(channel(&tls, &grpc)).get_node(GetNodeRequest {}).await.unwrap();

    let url = format!("rediss://{resp}");
    let client = Client::connect_with_ca_file(&url, cluster.ca_file()).await.unwrap();
    client.set("greeting", "hello").await.unwrap();
    let mut redis_cli = tokio::process::Command::new("redis-cli");
    redis_cli
        .args(["--tls", "--cacert"])
        .arg(cluster.ca_file())
        .args(["-u", &url, "GET", "greeting"]);
    let output = redis_cli.output().await.expect("redis-cli is installed");
    assert_eq!(output.stdout, b"hello\n", "{output:?}");

    let plan = soak::plan(&cluster, Duration::ZERO, None);
    let plan = Plan {
        connector: tls,
        connections: 2,
        keys: 32,
        value_bytes: 40_000,
        reads_percent: 80,
        end: End::Requests(100),
        ..plan
    };
    let outcome = tokio::task::block_in_place(|| flin_load::run(&plan, |_| {})).unwrap();
    assert!(outcome.measurements.errors.is_empty(), "{:?}", outcome.measurements.errors);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn pipeline_larger_than_the_socket_buffers_is_answered_completely() {
    let (cluster, _) = node_requiring_tls().await;
    let reply = format!("$100000\r\n{}\r\n", "x".repeat(100_000));
    let mut stream = cluster.connector().connect(&cluster.resp_address(0)).await.unwrap();
    let mut replies = vec![0; 150 * reply.len()];
    let work = async {
        stream.write_all(format!("*2\r\n$4\r\nECHO\r\n{reply}").repeat(150).as_bytes()).await?;
        stream.flush().await?;
        stream.read_exact(&mut replies).await
    };
    timeout(TIMEOUT, work).await.unwrap().unwrap();
    assert!(replies == reply.repeat(150).as_bytes());
    cluster.wait_for_series(&cluster.connector(), "flin_client_memory_bytes 12288\n").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn plain_clients_are_told_to_use_tls_except_for_health_checks() {
    let (cluster, _) = node_requiring_tls().await;
    let [resp, grpc, _, peer, cluster_resp] = cluster.addresses(0);
    let plain = Connector::plain();
    let call = AdminClient::new(channel(&plain, &grpc)).get_node(GetNodeRequest {}).await;
    let join = PeerClient::new(channel(&plain, &peer)).join(JoinRequest::default()).await;
    for (port, answer) in [
        ("resp", exchange(&plain, &resp, PING).await),
        ("cluster_resp", exchange(&plain, &cluster_resp, PING).await),
        ("grpc", call.unwrap_err().to_string()),
        ("peer", join.unwrap_err().to_string()),
        ("http", cluster.http(0, "/metrics").await),
    ] {
        assert_has(answer, "this node requires TLS: connect with");
        assert_reported(&cluster, &cluster.connector(), port, "plain").await;
    }
    cluster.ready().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn wrong_certificates_are_rejected_with_the_reason() {
    let (cluster, pem) = node_requiring_tls().await;
    let [resp, _, _, peer, _] = cluster.addresses(0);
    let tls = cluster.connector();
    let foreign = certificate();
    let files = tempfile::tempdir().unwrap();

    foreign.write(files.path(), Mode::Required).unwrap();
    let client =
        Client::connect_with_ca_file(&format!("rediss://{resp}"), files.path().join("ca.crt"))
            .await;
    assert_has(client.unwrap_err(), "use the cluster's current ca.crt");
    assert_reported(&cluster, &tls, "resp", "unknown_ca").await;

    let other_name = tls.clone().with_server_name("other.test");
    assert_has(exchange(&other_name, &resp, PING).await, "connect by a name that it lists");
    assert_reported(&cluster, &tls, "resp", "bad_certificate").await;

    assert_has(exchange(&tls, &peer, "").await, "CertificateRequired");
    assert_reported(&cluster, &tls, "peer", "no_certificate").await;

    Pem { ca: pem.ca + &foreign.ca, ..foreign }.write(files.path(), Mode::Required).unwrap();
    let foreign_node = Connector::from_node(NodeTls::load(files.path()).unwrap());
    assert_has(exchange(&foreign_node, &peer, "").await, "is not trusted");
    assert_reported(&cluster, &tls, "peer", "unknown_ca").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn client_learns_that_tls_is_off_or_that_the_certificate_has_expired() {
    let cluster = start(1).await;
    let resp = cluster.resp_address(0);
    let tls = cluster.connector();
    let plain = Connector::plain();
    assert_has(exchange(&tls, &resp, PING).await, "TLS seems to be off");
    assert_reported(&cluster, &plain, "resp", "tls_off").await;
    assert_has(exchange(&tls.clone().with_plaintext_fallback(), &resp, PING).await, "+PONG");

    let past = SystemTime::UNIX_EPOCH..SystemTime::UNIX_EPOCH + DAY;
    cluster
        .configure(&[0], &authority().issue(&["127.0.0.1"], past).unwrap(), Mode::Optional)
        .await;
    assert_has(exchange(&tls, &resp, PING).await, "renew it");
    assert_reported(&cluster, &plain, "resp", "expired").await;
    cluster.wait_for_series(&plain, "timestamp_seconds{certificate=\"node\"} 86400\n").await;
}
