//! Tests that nodes without TLS keep the peer secret to themselves.

use std::fs;
use std::time::Duration;

use flin_storage::feature_level::FeatureLevel;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::cluster::{Cluster, TIMEOUT};
use super::place::Place;
use super::proxy::Proxy;
use super::version::{Release, Version};
use super::{assert_keys, settled, write_keys};

/// An empty HTTP/2 SETTINGS frame, which is how a node of 0.5.0 greets every connection.
const SETTINGS_FRAME: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

/// Creates three nodes that share a secret, without starting them.
fn cluster_with_secret(version: Version) -> Cluster {
    let places = (0..3).map(|_| Place::default()).collect();
    let mut cluster = Cluster::new(version, places, 4, &[("log-level", "info,flin_node=debug")]);
    for node in 0..3 {
        give_secret(&mut cluster, node);
    }
    cluster
}

fn give_secret(cluster: &mut Cluster, node: usize) {
    let path = cluster.data(node).with_extension("secret");
    fs::write(&path, "the-peer-secret").expect("a file");
    cluster.set(node, "peer-secret-file", path.display().to_string());
}

/// Listens at the address of a stopped node, answers like a node of 0.5.0, and checks that no
/// caller goes beyond the first message of the handshake.
async fn assert_listener_gets_no_call(cluster: &Cluster, node: usize) {
    let listener = TcpListener::bind(cluster.peer_address(node)).await.expect("the port is free");
    for _ in 0..12 {
        let accepted = timeout(TIMEOUT, listener.accept()).await.expect("a node connects");
        let (mut connection, _) = accepted.expect("a connection");
        let _ = connection.write_all(&SETTINGS_FRAME).await;

        let mut received = Vec::new();
        let _ = timeout(Duration::from_secs(5), connection.read_to_end(&mut received)).await;
        let text = String::from_utf8_lossy(&received);
        assert!(received.len() <= 66 && !text.starts_with("PRI"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn listener_that_acts_like_an_old_node_gets_nothing_from_members_or_from_an_empty_node() {
    let mut cluster = cluster_with_secret(Version::Current);
    cluster.form().await;
    cluster.wait_for_log(0, "opened a link to peer").await;
    cluster.kill(2);
    assert_listener_gets_no_call(&cluster, 2).await;

    cluster.terminate_all().await;
    fs::remove_dir_all(cluster.data(0)).expect("the data directory");
    cluster.launch(0);
    assert_listener_gets_no_call(&cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_behind_a_forwarded_port_joins_and_gets_its_replicas() {
    let mut cluster = cluster_with_secret(Version::Current);
    cluster.form().await;
    write_keys(&mut cluster.redis(0).await, "k", 100).await;

    let node = cluster.reserve();
    let proxy = Proxy::to(cluster.peer_address(node)).await;
    give_secret(&mut cluster, node);
    cluster.set(node, "advertised-peer-address", proxy.address());
    cluster.launch(node);

    let has_replicas = |member: &flin_proto::admin::Member| member.holds > 0;
    cluster
        .poll_status(node, |answer| settled(answer, 4) && answer.members.iter().all(has_replicas))
        .await;
    assert_keys(&mut cluster.redis(node).await, "k", 100).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn upgraded_cluster_stops_sending_the_secret_when_it_is_finalized() {
    let mut cluster = cluster_with_secret(Version::Released(Release::last()));
    cluster.form().await;
    write_keys(&mut cluster.redis(0).await, "k", 100).await;

    for node in 0..3 {
        cluster.terminate(node).await;
        // The first node has lost its disk, and must join through nodes of the last release.
        if node == 0 {
            fs::remove_dir_all(cluster.data(node)).expect("the data directory");
        }
        cluster.set_version(node, Version::Current);
        cluster.launch(node);
        cluster.poll_status(node, |answer| settled(answer, 3)).await;
        assert_keys(&mut cluster.redis(node).await, "k", 100).await;
    }

    assert_eq!(cluster.finalize_upgrade(0).await.expect("all are new"), FeatureLevel::NEWEST);
    for node in 0..3 {
        cluster.poll_status(node, |answer| answer.feature_level == FeatureLevel::NEWEST.0).await;
    }
    assert_keys(&mut cluster.redis(1).await, "k", 100).await;
    cluster.kill(2);
    assert_listener_gets_no_call(&cluster, 2).await;
}
