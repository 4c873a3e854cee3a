//! Tests what the cluster status reports while a move is slow and when it makes no progress.

use std::time::Duration;

use flin_proto::admin::{Cluster as ClusterStatus, Rebalance, Transfer};
use redis::AsyncCommands;

use super::cluster::Cluster;

const VALUES: usize = 256;
const VALUE_BYTES: usize = 32 << 10;

fn rebalance(answer: &ClusterStatus) -> &Rebalance {
    answer.rebalance.as_ref().expect("every node reports the rebalance")
}

/// Returns a transfer of user data that has started but not finished.
fn transfer_in_progress(answer: &ClusterStatus) -> Option<&Transfer> {
    let is_half_way = |transfer: &&Transfer| {
        transfer.raft_group > 0 && (1..transfer.bytes_total).contains(&transfer.bytes_done)
    };
    rebalance(answer).transfers.iter().find(is_half_way)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn remaining_bytes_decrease_during_a_transfer_and_a_stall_is_reported_with_cause() {
    let mut cluster = Cluster::start(3, 1, &[]).await;
    cluster.regroup(1).await;
    let mut redis = cluster.redis(0).await;
    for number in 0..VALUES {
        let value: Vec<_> = (0..VALUE_BYTES).map(|_| rand::random::<u8>()).collect();
        redis.set::<_, _, ()>(format!("big-{number}"), value).await.expect("acknowledged");
    }

    // The reported size is an estimate that lags behind the writes.
    let bytes = (VALUES * VALUE_BYTES) as u64;
    cluster.poll_status(0, |answer| answer.raft_groups[0].bytes > bytes / 2).await;

    cluster.limit_move_rate(0, 256 << 10).await;
    let leaves = (cluster.leader(0).await + 1) % 3;
    let node = cluster.add();
    let to = cluster.member(0, node).await.node_id;
    let replaces = cluster.member(0, leaves).await.node_id;
    cluster.drain(0, &[replaces]).await;

    let is_estimated = |answer: &ClusterStatus| {
        transfer_in_progress(answer).is_some() && rebalance(answer).seconds_left.is_some()
    };
    let first = cluster.poll_status(0, is_estimated).await;
    let has_fallen = |answer: &ClusterStatus| {
        is_estimated(answer) && rebalance(answer).bytes_left < rebalance(&first).bytes_left
    };
    let later = cluster.poll_status(0, has_fallen).await;
    let transfer = transfer_in_progress(&later).expect("it runs");
    assert_eq!((transfer.to, transfer.is_move), (to, true));
    assert_eq!(rebalance(&later).stalled, "");

    cluster.suspend(node);
    let is_stalled = |answer: &ClusterStatus| {
        ![0, to].contains(&answer.meta_leader)
            && rebalance(answer)
                .transfers
                .iter()
                .any(|entry| entry.is_stalled && !entry.problem.is_empty())
    };
    let answer = cluster.poll_status_within(Duration::from_secs(120), 0, is_stalled).await;
    let stalled = &rebalance(&answer).stalled;
    println!("{stalled}");
    assert!(stalled.contains("to n3 is making no progress") && stalled.contains("bring n3 back"));
    let leads_meta = |name: &String| {
        answer
            .members
            .iter()
            .any(|member| member.name == *name && member.node_id == answer.meta_leader)
    };
    let balancer = (0..3).find(|node| leads_meta(&format!("n{node}"))).expect("a running node");
    cluster.wait_for_metric(balancer, "flin_rebalance_stalled", 1.0).await;
    assert_eq!(redis.strlen::<_, usize>("big-0").await.expect("served"), VALUE_BYTES);

    cluster.resume(node);
    cluster.limit_move_rate(0, 0).await;
    let is_drained = |answer: &ClusterStatus| answer.members[leaves].holds == 0;
    cluster
        .poll_status(0, |answer| is_drained(answer) && rebalance(answer).stalled.is_empty())
        .await;
}
