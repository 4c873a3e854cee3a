//! Tests what `/readyz` reports to a load balancer about a running node.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::cluster::{Cluster, TIMEOUT};
use super::place::Place;
use super::proxy::Proxy;
use super::version::Version;
use super::{assert_keys, write_keys};

async fn wait_until_not_ready(cluster: &Cluster, node: usize, reason: &str) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let answer = cluster.http(node, "/readyz").await;
        if answer.starts_with("HTTP/1.1 503") && answer.contains(reason) {
            return;
        }
        assert!(Instant::now() < deadline, "node {node} last said {answer}");
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_that_hears_the_leader_but_cannot_connect_to_it_is_not_ready_until_it_can() {
    // Only connections to the leader go through the proxy. The leader's outgoing connections, which
    // carry its reports, bypass it.
    let mut cluster = Cluster::new(Version::Current, vec![Place::default()], 4, &[]);
    let proxy = Proxy::to(cluster.peer_address(0)).await;
    cluster.set(0, "advertised-peer-address", proxy.address());
    cluster.form().await;
    let address = proxy.address();
    cluster
        .poll_status(0, |answer| answer.members.iter().any(|member| member.peer_address == address))
        .await;
    write_keys(&mut cluster.redis(0).await, "k", 10).await;

    // Keep replicas off the second node, because a node that leads a partition is never considered
    // isolated.
    cluster.pause(0, true).await;
    let node = cluster.add();
    cluster.ready().await;
    assert_keys(&mut cluster.redis(node).await, "k", 10).await;

    proxy.set_paused(true);
    wait_until_not_ready(&cluster, node, "cannot connect to any leader").await;
    let leader_readiness = cluster.http(0, "/readyz").await;
    assert!(leader_readiness.starts_with("HTTP/1.1 200"), "{leader_readiness}");

    proxy.set_paused(false);
    cluster.ready().await;
    assert_keys(&mut cluster.redis(node).await, "k", 10).await;
}
