//! Tests what happens to keys and nodes as nodes join and leave the cluster.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flin_proto::admin::Cluster as ClusterStatus;
use redis::AsyncCommands;

use super::cluster::{Cluster, wait_for_exit};
use super::{EXIT_UNUSABLE_DATA, assert_keys, count_keys, retry_until_ok, write_keys, write_until};

/// The exit code of a node that was removed from the cluster.
pub(crate) const EXIT_RETIRED: i32 = 79;
/// The exit code of a node that was started with invalid settings.
pub(crate) const USAGE: i32 = 64;

/// Returns whether the cluster has `members` members, no replicas remain to be moved, and every
/// partition has a leader and all its replicas.
pub(crate) fn settled(answer: &ClusterStatus, members: usize) -> bool {
    answer.members.len() == members
        && answer.leaderless == 0
        && answer.under_replicated == 0
        && answer.rebalance.as_ref().is_some_and(|r| r.balanced && r.replicas_left == 0)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn nodes_that_join_get_their_share_while_clients_write() {
    let mut cluster = Cluster::start(3, 15, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 1_000).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_until(cluster.redis(1).await, stop.clone()));

    assert_eq!((cluster.add(), cluster.add()), (3, 4));
    // Leadership catches up with the plan a moment later.
    let all_lead = |answer: &ClusterStatus| answer.members.iter().all(|member| member.leaders > 0);
    let answer = cluster.poll_status(0, |answer| settled(answer, 5) && all_lead(answer)).await;

    // Each node has 9 of the 45 partition replicas, give or take one. The meta group adds 3 more
    // replicas.
    assert_eq!(answer.members.iter().map(|member| member.holds).sum::<u32>(), 48);
    for member in &answer.members {
        assert!((8..=10).contains(&member.replicas), "{member:?}");
        assert!(member.node_id <= 5, "{member:?}");
        assert!(member.disk_total_bytes > 0, "{member:?}");
    }

    cluster.ready().await;
    stop.store(true, Ordering::Relaxed);
    let recorded = writer.await.expect("the writer has finished");
    assert!(recorded.maybe.is_empty(), "a client saw errors: {:?}", recorded.maybe);
    recorded.check(&cluster.redis(4).await).await;
    assert_keys(&mut cluster.redis(3).await, "k", 1_000).await;

    // The new nodes' replicas are complete, so every partition can do without the killed node.
    cluster.kill(0);
    assert_keys(&mut cluster.redis(4).await, "k", 1_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_with_a_wiped_disk_rejoins_as_a_new_node_and_every_replica_is_rebuilt() {
    let mut cluster = Cluster::start(3, 8, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 1_000).await;

    cluster.kill(2);
    fs::remove_dir_all(cluster.data(2)).expect("the data directory");
    // A write has an unknown outcome if its leader was just killed, but these writes are safe to
    // retry.
    let redis = cluster.redis(0).await;
    for i in 0..100 {
        retry_until_ok(|| {
            let mut redis = redis.clone();
            async move { redis.set::<_, _, ()>(format!("late{i}"), format!("value-{i}")).await }
        })
        .await;
    }

    cluster.launch(2);
    // The node's old identity is replaced, drained and removed. That leaves three members, one of
    // which has only newly created replicas.
    let member = |answer: &ClusterStatus| answer.members.iter().find(|m| m.node_id == 4).cloned();
    let answer =
        cluster.poll_status(0, |answer| settled(answer, 3) && member(answer).is_some()).await;
    let member = member(&answer).expect("it was there");
    assert_eq!((member.name.as_str(), member.holds), ("n2", 9), "{member:?}");
    cluster.ready().await;

    // The new replicas are fully functional: they form a majority with the replicas of one old
    // node.
    cluster.kill(0);
    let mut redis = cluster.redis(2).await;
    assert_keys(&mut redis, "k", 1_000).await;
    assert_keys(&mut redis, "late", 100).await;
    assert_eq!(count_keys(&mut redis).await, 1_100);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn drained_node_is_emptied_retires_and_rejoins_with_the_same_directory() {
    let mut cluster = Cluster::start(3, 8, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 1_000).await;
    let node = cluster.add();
    cluster.poll_status(0, |answer| settled(answer, 4)).await;
    let first = cluster.member(0, node).await;
    assert!(first.holds > 0, "{first:?}");

    cluster.drain(0, &[first.node_id]).await;
    let empty = |answer: &ClusterStatus| {
        answer.members.iter().any(|m| m.node_id == first.node_id && m.holds == 0)
    };
    cluster.poll_status(0, empty).await;
    cluster.remove(1, first.node_id).await;
    let status = cluster.ended(node).await;
    assert_eq!(status.code(), Some(EXIT_RETIRED), "{}", cluster.log(node));
    assert!(cluster.log(node).contains("removed from the cluster; restarting as a new node"));
    assert!(cluster.data(node).join("retired").exists());
    cluster.poll_status(0, |answer| settled(answer, 3)).await;
    assert_keys(&mut cluster.redis(0).await, "k", 1_000).await;

    cluster.launch(node);
    cluster.poll_status(0, |answer| settled(answer, 4)).await;
    let second = cluster.member(0, node).await;
    assert!(second.node_id > first.node_id && second.holds > 0, "{second:?}");
    assert!(!cluster.data(node).join("retired").exists());
    cluster.ready().await;
    assert_keys(&mut cluster.redis(node).await, "k", 1_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_removed_while_down_learns_of_its_removal_and_retires() {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    let node = cluster.add();
    cluster.poll_status(0, |answer| settled(answer, 4)).await;
    let member = cluster.member(0, node).await;

    cluster.drain(0, &[member.node_id]).await;
    let empty = |answer: &ClusterStatus| {
        answer.members.iter().any(|m| m.node_id == member.node_id && m.holds == 0)
    };
    cluster.poll_status(0, empty).await;

    cluster.kill(node);
    cluster.remove(1, member.node_id).await;
    cluster.poll_status(0, |answer| settled(answer, 3)).await;
    cluster.launch(node);
    let status = cluster.ended(node).await;
    assert_eq!(status.code(), Some(EXIT_RETIRED), "{}", cluster.log(node));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn a_node_that_crashes_while_it_joins_becomes_one_member_and_not_two() {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    cluster.pause(0, true).await;
    let node = cluster.add();
    cluster.poll_status(0, |answer| answer.members.len() == 4).await;
    cluster.ready().await;
    let member = cluster.member(0, node).await;
    assert_eq!(member.holds, 0, "nothing is moved to it yet");
    assert!(!cluster.data(node).join("joining").exists(), "a member needs no nonce");
    let state = fs::read(cluster.data(node).join("cluster.json")).expect("the state is kept");
    let state: serde_json::Value = serde_json::from_slice(&state).expect("JSON");
    let nonce = state["members"][member.node_id.to_string()]["nonce"].as_str().expect("a nonce");

    // Simulate a crash after the cluster accepted the node but before the node found out, which
    // leaves only the nonce in the data directory.
    cluster.kill(node);
    fs::remove_dir_all(cluster.data(node)).expect("the data directory");
    fs::create_dir(cluster.data(node)).expect("an empty directory");
    fs::write(cluster.data(node).join("joining"), nonce).expect("the nonce");
    cluster.launch(node);
    cluster.ready().await;

    let identity = fs::read_to_string(cluster.data(node).join("identity")).expect("an identity");
    assert!(identity.contains(&format!("node = {}\n", member.node_id)), "{identity}");
    assert!(!cluster.data(node).join("joining").exists());
    cluster.pause(0, false).await;
    cluster.poll_status(0, |answer| settled(answer, 4)).await;
    assert_eq!(cluster.member(0, node).await.node_id, member.node_id);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn a_node_that_cannot_reach_the_cluster_is_alive_and_not_ready_until_it_can() {
    let mut cluster = Cluster::start(1, 2, &[]).await;
    cluster.kill(0);
    let node = cluster.add();
    cluster.wait_for_log(node, "joining the cluster").await;
    assert!(cluster.http(node, "/healthz").await.starts_with("HTTP/1.1 200"));
    let answer = cluster.http(node, "/readyz").await;
    assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
    assert!(answer.ends_with("the node is joining the cluster\n"), "{answer}");
    let nonce = fs::read_to_string(cluster.data(node).join("joining")).expect("a nonce");

    // The node stops when it is told to, and continues joining with the same nonce after a restart.
    assert_eq!(cluster.terminate(node).await.code(), Some(0), "{}", cluster.log(node));
    cluster.launch(node);
    cluster.launch(0);
    cluster.poll_status(0, |answer| answer.members.len() == 2).await;
    cluster.wait_for_log(node, &format!("nonce=\"{nonce}\"")).await;
    cluster.ready().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn new_node_without_an_advertised_address_is_told_what_to_set() {
    let mut cluster = Cluster::start(1, 2, &[]).await;
    let node = cluster.reserve();
    let mut command = cluster.command(node);
    command.env_remove("FLIN_ADVERTISED_CLIENT_ADDRESS");
    let mut process = command.spawn().expect("flin-node starts");
    assert_eq!(wait_for_exit(&mut process).await.code(), Some(USAGE), "{}", cluster.log(node));
    assert!(cluster.log(node).contains("set advertised_peer_address"), "{}", cluster.log(node));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn swapped_volumes_are_rejected_with_an_explicit_error() {
    let mut cluster = Cluster::start(3, 2, &[]).await;
    cluster.kill(1);
    cluster.kill(2);
    let aside = cluster.data(1).with_extension("aside");
    fs::rename(cluster.data(1), &aside).expect("the data directory");
    fs::rename(cluster.data(2), cluster.data(1)).expect("the data directory");
    let mut process = cluster.command(1).spawn().expect("flin-node starts");
    assert_eq!(wait_for_exit(&mut process).await.code(), Some(EXIT_UNUSABLE_DATA));
    assert!(cluster.log(1).contains("volumes were swapped"), "{}", cluster.log(1));
}
