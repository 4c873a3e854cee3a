//! Tests nodes that restart with their disks at new addresses.

use std::process::Command;

use flin_proto::admin::Cluster as ClusterStatus;

use super::cluster::Cluster;
use super::place::Place;
use super::proxy::Proxy;
use super::version::Version;
use super::{assert_keys, settled, write_keys};

const PARTITIONS: u16 = 4;

async fn cluster_with_keys(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes, PARTITIONS, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 100).await;
    cluster
}

/// Waits until the cluster state has the first `nodes` nodes under their first ids and at their
/// current addresses, and checks that each of them serves the keys.
async fn assert_all_are_back(cluster: &Cluster, nodes: usize) {
    let expected: Vec<_> = (0..nodes)
        .map(|node| {
            (node as u64 + 1, cluster.peer_address(node), cluster.cluster_resp_address(node))
        })
        .collect();
    for node in 0..nodes {
        cluster
            .poll_status(node, |answer| {
                let members = answer.members.iter().cloned();
                let found = members.map(|m| (m.node_id, m.peer_address, m.client_address));
                settled(answer, nodes) && found.eq(expected.clone())
            })
            .await;
        assert_keys(&mut cluster.redis(node).await, "k", 100).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_rejoins_at_the_addresses_in_its_settings() {
    let mut cluster = cluster_with_keys(3).await;
    cluster.kill(1);
    cluster.change_ports(1);
    cluster.set(1, "advertised-peer-address", cluster.peer_address(1));
    cluster.set(1, "advertised-client-address", cluster.cluster_resp_address(1));
    cluster.launch(1);
    assert_all_are_back(&cluster, 3).await;

    cluster.kill(0);
    assert_keys(&mut cluster.redis(1).await, "k", 100).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn all_nodes_move_at_once_including_one_that_the_bootstrap_file_does_not_list() {
    let mut cluster = cluster_with_keys(3).await;
    cluster.add();
    assert_all_are_back(&cluster, 4).await;

    cluster.terminate_all().await;
    (0..4).for_each(|node| cluster.change_ports(node));
    cluster.write_bootstrap("Forming");
    (0..4).for_each(|node| cluster.launch(node));
    assert_all_are_back(&cluster, 4).await;
}

/// Forms a cluster whose nodes call node 1 through a proxy.
async fn cluster_with_proxy() -> (Cluster, Proxy) {
    let places = (0..3).map(|_| Place::default()).collect();
    let mut cluster = Cluster::new(Version::Current, places, PARTITIONS, &[]);
    let proxy = Proxy::to(cluster.peer_address(1)).await;
    cluster.set(1, "advertised-peer-address", proxy.address());
    cluster.form().await;
    cluster.poll_status(1, |answer| has_original(answer, &proxy)).await;
    cluster.wait_for_log(1, "updated the addresses of this node").await;
    (cluster, proxy)
}

fn has_original(answer: &ClusterStatus, proxy: &Proxy) -> bool {
    settled(answer, 3) && answer.members[1].peer_address == proxy.address()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn clone_that_has_not_noticed_its_original_does_not_displace_it() {
    let (mut cluster, proxy) = cluster_with_proxy().await;
    write_keys(&mut cluster.redis(1).await, "k", 100).await;

    let clone = cluster.reserve();
    cluster.set_name(clone, "n1");
    cluster.suspend(1);
    let copied = Command::new("cp").arg("-r").args([cluster.data(1), cluster.data(clone)]).status();
    cluster.resume(1);
    assert!(copied.expect("cp runs").success());

    // The clone cannot reach the original, but the other nodes still hear from the original.
    proxy.set_paused(true);
    cluster.launch(clone);
    cluster.wait_for_log(clone, "node 2 may still be running at").await;
    proxy.set_paused(false);

    // The clone gives up, so that it cannot win later while the original restarts.
    cluster.wait_for_log(clone, "this node is a copy from the cluster").await;
    assert_keys(&mut cluster.redis(1).await, "k", 100).await;
    cluster.poll_status(0, |answer| has_original(answer, &proxy)).await;
}

/// Suspends node 1, and lets a clone take its place. Returns the clone's index.
async fn displace_node_1(cluster: &mut Cluster) -> usize {
    let successor = cluster.reserve();
    cluster.set_name(successor, "n1");
    cluster.set(successor, "advertised-peer-address", cluster.peer_address(successor));
    cluster.set(successor, "advertised-client-address", cluster.cluster_resp_address(successor));

    cluster.suspend(1);
    let directories = [cluster.data(1), cluster.data(successor)];
    assert!(Command::new("cp").arg("-r").args(directories).status().expect("cp runs").success());
    cluster.launch(successor);
    let address = cluster.peer_address(successor);
    cluster.poll_status(0, |answer| answer.members[1].peer_address == address).await;
    successor
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn displaced_node_that_resumes_does_not_take_its_place_back() {
    let mut cluster = cluster_with_keys(3).await;
    let successor = displace_node_1(&mut cluster).await;
    let address = cluster.peer_address(successor);
    let has_successor = |answer: &ClusterStatus| answer.members[1].peer_address == address;

    cluster.resume(1);
    cluster.wait_for_log(1, "this node is a copy from the cluster").await;
    cluster.poll_status(0, |answer| settled(answer, 3) && has_successor(answer)).await;
    assert_keys(&mut cluster.redis(successor).await, "k", 100).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn displaced_node_yields_even_if_its_successor_is_down() {
    let (mut cluster, proxy) = cluster_with_proxy().await;
    let successor = displace_node_1(&mut cluster).await;
    cluster.kill(successor);
    cluster.poll_status(0, |answer| !answer.members[1].alive).await;

    // Without the leaders' messages, the node cannot notice that its log is incomplete instead.
    proxy.set_paused(true);
    cluster.resume(1);
    cluster.wait_for_log(1, "this node is a copy from the cluster").await;
}
