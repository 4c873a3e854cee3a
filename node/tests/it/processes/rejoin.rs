//! Tests how a node finds its cluster when it has lost its disk, or when none of the nodes listed
//! in its bootstrap file or on its disk remain.

use std::collections::BTreeSet;
use std::fs;

use flin_proto::admin::Cluster as ClusterStatus;

use super::cluster::Cluster;
use super::place::Place;
use super::scale::settled;
use super::version::Version;
use super::{assert_keys, write_keys};

const PARTITIONS: u16 = 4;

/// Returns whether the cluster has settled with `members` members, each of which holds a replica of
/// every partition and of the meta group.
fn is_fully_replicated(answer: &ClusterStatus, members: usize) -> bool {
    let whole = u32::from(PARTITIONS) + 1;
    settled(answer, members) && answer.members.iter().all(|member| member.holds == whole)
}

/// Sets up a cluster that node 0 founded alone and that has since replicated its keys to two more
/// nodes. Node 0 is then killed and loses its disk. It is given another node's address to join, but
/// is not restarted yet.
async fn founder_that_lost_its_disk() -> Cluster {
    let mut cluster = Cluster::start(1, PARTITIONS, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 500).await;
    assert_eq!((cluster.add(), cluster.add()), (1, 2));
    cluster.poll_status(0, |answer| answer.members.len() == 3).await;
    cluster.set_replication_factor(0, 3).await;
    cluster.poll_status(0, |answer| is_fully_replicated(answer, 3)).await;
    cluster.ready().await;

    cluster.kill(0);
    fs::remove_dir_all(cluster.data(0)).expect("the data directory");
    cluster.set(0, "join-address", cluster.peer_address(1));
    cluster
}

/// Waits until node 0 has rejoined as a new member with all replicas, then kills another node and
/// checks that every key is readable.
async fn assert_node_0_came_back(cluster: &mut Cluster) {
    let ids = |answer: &ClusterStatus| -> BTreeSet<u64> {
        answer.members.iter().map(|member| member.node_id).collect()
    };
    // The node's previous identity is replaced, drained and removed.
    cluster
        .poll_status(1, |answer| ids(answer) == [2, 3, 4].into() && is_fully_replicated(answer, 3))
        .await;
    assert_eq!(cluster.member(1, 0).await.node_id, 4);
    cluster.ready().await;
    cluster.kill(1);
    assert_keys(&mut cluster.redis(0).await, "k", 500).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn sole_founder_that_lost_its_disk_joins_the_later_members() {
    let mut cluster = founder_that_lost_its_disk().await;
    cluster.launch(0);
    assert_node_0_came_back(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn sole_founder_does_not_bootstrap_again_with_an_outdated_bootstrap_file() {
    let mut cluster = founder_that_lost_its_disk().await;
    cluster.write_bootstrap("Forming");
    cluster.launch(0);
    assert_node_0_came_back(&mut cluster).await;
    assert!(cluster.log(0).contains("the cluster is already formed"), "{}", cluster.log(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn returning_node_finds_the_cluster_after_all_peers_it_knew_are_gone() {
    let mut cluster = Cluster::start(1, PARTITIONS, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 100).await;
    cluster.pause(0, true).await;
    let absent = cluster.add();
    cluster.poll_status(absent, |answer| answer.members.len() == 2).await;
    cluster.ready().await;
    cluster.kill(absent);
    let founder = cluster.member(0, 0).await;
    let absentee = cluster.member(0, absent).await;

    let stays = cluster.add();
    cluster.poll_status(stays, |answer| answer.members.len() == 3).await;
    cluster.drain(0, &[founder.node_id, absentee.node_id]).await;
    cluster.pause(0, false).await;
    let is_empty = |answer: &ClusterStatus| {
        answer.members.iter().any(|m| m.node_id == founder.node_id && m.holds == 0)
    };
    cluster.poll_status(stays, is_empty).await;
    cluster.remove(stays, founder.node_id).await;
    cluster.ended(0).await;

    cluster.set(absent, "join-address", cluster.peer_address(stays));
    cluster.launch(absent);
    let knows =
        |answer: &ClusterStatus| answer.members.iter().all(|m| m.node_id != founder.node_id);
    cluster.poll_status(absent, knows).await;
    // The node is participating again, and forwards requests for data that it does not hold to the
    // other node.
    cluster.ready().await;
    assert_keys(&mut cluster.redis(absent).await, "k", 100).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn sole_founder_that_knows_no_other_node_gives_up_its_id_when_a_member_calls() {
    let mut cluster = founder_that_lost_its_disk().await;
    cluster.write_bootstrap("Forming");
    cluster.set(0, "join-address", cluster.peer_address(0));
    cluster.launch(0);
    cluster.ended(0).await;
    assert!(cluster.log(0).contains("set join_address"), "{}", cluster.log(0));

    cluster.set(0, "join-address", cluster.peer_address(1));
    cluster.launch(0);
    assert_node_0_came_back(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn cluster_that_is_founded_again_stays_apart_from_the_first_one() {
    let mut cluster = founder_that_lost_its_disk().await;
    cluster.kill(1);
    cluster.kill(2);
    cluster.form().await;
    write_keys(&mut cluster.redis(0).await, "second", 100).await;

    cluster.kill(0);
    (0..3).for_each(|node| cluster.launch(node));
    cluster.wait_for_log(0, "two clusters were founded separately").await;
    cluster.ready().await;
    assert_keys(&mut cluster.redis(0).await, "second", 100).await;
    assert_keys(&mut cluster.redis(1).await, "k", 500).await;
    cluster.poll_status(0, |answer| answer.members.len() == 1).await;

    // The administrator gives up the second cluster.
    cluster.kill(0);
    fs::remove_dir_all(cluster.data(0)).expect("the data directory");
    cluster.launch(0);
    assert_node_0_came_back(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn empty_disk_that_starts_first_waits_for_the_others_and_joins_with_a_new_id() {
    let mut cluster = Cluster::start(3, PARTITIONS, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 500).await;
    cluster.terminate_all().await;
    fs::remove_dir_all(cluster.data(0)).expect("the data directory");
    cluster.write_bootstrap("Forming");

    cluster.launch(0);
    cluster.wait_for_log(0, "needs an answer from every initial member: n1 at").await;
    assert!(!cluster.data(0).join("identity").exists());
    let waiting = super::cli::failure(&cluster, "cluster form --timeout 1s").await;
    assert!(waiting.contains("n2 at"), "{waiting}");

    cluster.launch(1);
    cluster.launch(2);
    assert_node_0_came_back(&mut cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn disk_that_is_lost_before_the_cluster_is_formed_does_not_prevent_forming() {
    let places = (0..3).map(|_| Place::default()).collect();
    let mut cluster = Cluster::new(Version::Current, places, PARTITIONS, &[]);
    cluster.write_bootstrap("Forming");
    (0..3).for_each(|node| cluster.launch(node));
    cluster.poll_status(0, |answer| answer.leaderless == 0).await;

    (0..3).for_each(|node| cluster.kill(node));
    fs::remove_dir_all(cluster.data(2)).expect("the data directory");
    cluster.form().await;
    write_keys(&mut cluster.redis(2).await, "k", 10).await;
}
