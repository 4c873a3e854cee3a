//! Tests that copies of a cluster's nodes, such as cloned hosts, never take part in the original
//! cluster.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use flin_proto::admin::backup_client::BackupClient;
use flin_proto::admin::{Cluster as ClusterStatus, GetPositionsRequest};

use super::cluster::{CLUSTER_ID, Cluster, TIMEOUT};
use super::place::Place;
use super::version::Version;
use super::{assert_keys, settled, write_keys};

const PARTITIONS: u16 = 4;
const COPY_MESSAGE: &str = "this node is a copy";

fn bootstrap_file(cluster: &Cluster) -> PathBuf {
    cluster.data(0).with_file_name("cluster.json")
}

/// Sets up three nodes that use the bootstrap file of `original` but have different addresses. The
/// nodes are not started.
fn copy_of(original: &Cluster) -> Cluster {
    let places = (0..3).map(|_| Place::default()).collect();
    let copy = Cluster::new(Version::Current, places, PARTITIONS, &[]);
    fs::copy(bootstrap_file(original), bootstrap_file(&copy)).expect("the file is copied");
    copy
}

/// Takes a point-in-time copy of a node's data directory, like a disk snapshot.
fn clone_disk(original: &Cluster, copy: &Cluster, node: usize) {
    original.suspend(node);
    let copied = Command::new("cp").arg("-r").args([original.data(node), copy.data(node)]).status();
    original.resume(node);
    assert!(copied.expect("cp runs").success());
}

fn members(answer: &ClusterStatus) -> Vec<(u64, String)> {
    answer.members.iter().map(|member| (member.node_id, member.peer_address.clone())).collect()
}

/// Returns the ID under which `flin backup` would store a backup taken through `node`.
async fn backup_id(cluster: &Cluster, node: usize) -> String {
    let mut client = BackupClient::new(cluster.channel(node));
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match client.get_positions(GetPositionsRequest {}).await {
            Ok(positions) => return positions.into_inner().cluster_id,
            Err(status) => assert!(Instant::now() < deadline, "{status}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn assert_is_unchanged(original: &Cluster) {
    let expected: Vec<_> =
        (0..3).map(|node| (node as u64 + 1, original.peer_address(node))).collect();
    assert_eq!(members(&original.poll_status(0, |answer| settled(answer, 3)).await), expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn empty_copy_replaces_no_member_even_while_that_member_is_down() {
    let mut original = Cluster::start(3, PARTITIONS, &[]).await;
    let mut copy = copy_of(&original);
    copy.set(1, "advertised-peer-address", copy.peer_address(1));
    copy.set(1, "advertised-client-address", copy.cluster_resp_address(1));
    copy.launch(1);
    copy.wait_for_log(1, COPY_MESSAGE).await;
    assert!(copy.http(1, "/readyz").await.contains(COPY_MESSAGE));

    original.kill(1);
    original.poll_status(0, |answer| answer.members.iter().any(|member| !member.alive)).await;
    copy.kill(1);
    fs::remove_file(copy.data(1).with_file_name("n1.log")).expect("the log of the first start");
    copy.launch(1);
    copy.wait_for_log(1, COPY_MESSAGE).await;

    original.launch(1);
    assert_is_unchanged(&original).await;

    // An administrator decides that the copy should replace the original node.
    original.kill(1);
    fs::remove_file(copy.data(1).join("copy")).expect("the mark");
    let successor = (4, copy.peer_address(1));
    original.poll_status(0, |answer| members(answer).contains(&successor)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn cloned_nodes_are_fenced_and_become_independent_with_their_newest_data() {
    let original = Cluster::start(3, PARTITIONS, &[]).await;
    let mut copy = copy_of(&original);

    // Only the last clone has all the keys, but the first two clones could form a majority.
    for (node, prefix) in ["first", "second", "third"].into_iter().enumerate() {
        write_keys(&mut original.redis(0).await, prefix, 200).await;
        original.poll_status(0, |answer| settled(answer, 3)).await;
        write_keys(&mut original.redis(node).await, "barrier", 200).await;
        clone_disk(&original, &copy, node);
    }

    for node in 0..3 {
        copy.launch(node);
        copy.wait_for_log(node, COPY_MESSAGE).await;
    }
    assert_is_unchanged(&original).await;

    copy.kill(2);
    copy.write_bootstrap("Formed");
    for node in 0..2 {
        copy.wait_for_log(node, "node started").await;
    }
    let written =
        redis::cmd("SET").arg("early").arg(1).query_async::<()>(&mut copy.redis(0).await).await;
    assert!(written.is_err(), "the copy has elected a leader without its newest data");

    copy.launch(2);
    let own: Vec<_> = (0..3).map(|node| (node as u64 + 1, copy.peer_address(node))).collect();
    copy.poll_status(0, |answer| settled(answer, 3) && members(answer) == own).await;
    for prefix in ["first", "second", "third"] {
        assert_keys(&mut copy.redis(0).await, prefix, 200).await;
    }

    let copy_id = backup_id(&copy, 2).await;
    assert_ne!(copy_id, CLUSTER_ID);
    assert_eq!(backup_id(&original, 0).await, CLUSTER_ID);

    // The copy has become an ordinary cluster, which only needs a majority of its nodes.
    copy.terminate_all().await;
    (0..2).for_each(|node| copy.launch(node));
    copy.poll_status(0, |answer| answer.leaderless == 0).await;
    write_keys(&mut copy.redis(0).await, "copy", 10).await;
    assert_eq!(backup_id(&copy, 0).await, copy_id);

    let mut redis = original.redis(0).await;
    let leaked: Vec<String> =
        redis::cmd("KEYS").arg("copy*").query_async(&mut redis).await.expect("keys");
    assert_eq!(leaked, [""; 0]);
    assert_is_unchanged(&original).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn clones_that_cannot_reach_their_originals_get_their_own_backup_id() {
    let mut original = Cluster::start(3, PARTITIONS, &[]).await;
    let mut copy = copy_of(&original);
    original.poll_status(0, |answer| settled(answer, 3)).await;
    (0..3).for_each(|node| clone_disk(&original, &copy, node));
    original.terminate_all().await;

    copy.write_bootstrap("Formed");
    (0..3).for_each(|node| copy.launch(node));
    for node in 0..3 {
        assert_ne!(backup_id(&copy, node).await, CLUSTER_ID);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn cluster_keeps_its_backup_id_when_one_node_moves() {
    let mut cluster = Cluster::start(3, PARTITIONS, &[]).await;
    cluster.terminate(1).await;
    cluster.change_ports(1);
    cluster.write_bootstrap("Formed");
    cluster.launch(1);
    assert_eq!(backup_id(&cluster, 1).await, CLUSTER_ID);
}
