//! Tests splitting and merging Raft groups while clients are active.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use flin_proto::admin::Cluster as ClusterStatus;
use redis::aio::MultiplexedConnection;
use tonic::Code;

use super::cluster::Cluster;
use super::scale::settled;
use super::{assert_keys, write_keys};

/// A script that changes keys in three partitions and returns the ID of a new message.
const TRANSFER: &str = "redis.call('DECR', KEYS[1]) redis.call('INCR', KEYS[2]) return \
    redis.call('Q.PUSH', KEYS[3], 'x')";

/// Runs transfers until `stop` is set, and panics on any error. Returns the number of transfers and
/// the highest latency.
async fn transfer_until(
    mut redis: MultiplexedConnection,
    stop: Arc<AtomicBool>,
) -> (i64, Duration) {
    let mut count = 0;
    let mut last_id = 0;
    let mut longest = Duration::ZERO;
    while !stop.load(Relaxed) {
        let mut transfer = redis::cmd("EVAL");
        let sent = Instant::now();
        transfer.arg(TRANSFER).arg(3).arg(&["a", "b", "journal"]);
        let id: u64 = transfer.query_async(&mut redis).await.expect("no client notices");
        assert!(id > last_id, "message {id} follows {last_id}");
        count += 1;
        last_id = id;
        longest = longest.max(sent.elapsed());

        let both: [i64; 2] =
            redis::cmd("MGET").arg(&["a", "b"]).query_async(&mut redis).await.expect("read");
        assert_eq!(both, [-count, count]);
    }
    (count, longest)
}

async fn spanning_transaction_count(cluster: &Cluster) -> f64 {
    let mut sum = 0.0;
    for node in 0..3 {
        sum += cluster.metric(node, "flin_spanning_transactions_total").await;
    }
    sum
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn three_nodes_begin_with_one_group_and_split_and_merge_it_without_copying_rows() {
    let cluster = Cluster::start(3, 16, &[]).await;
    let first = cluster.poll_status(0, |answer| settled(answer, 3)).await;
    assert_eq!(
        (first.raft_groups.len(), first.raft_groups[0].partitions.len(), first.merges),
        (1, 16, 0)
    );
    write_keys(&mut cluster.redis(0).await, "k", 1_000).await;
    let mut mset = redis::cmd("MSET");
    mset.arg(&["a", "0", "b", "0"]).exec_async(&mut cluster.redis(1).await).await.expect("written");
    assert_eq!(spanning_transaction_count(&cluster).await, 0.0);

    let stop = Arc::new(AtomicBool::new(false));
    let client = tokio::spawn(transfer_until(cluster.redis(1).await, stop.clone()));
    let split = cluster.regroup(16).await;
    assert!(split.members.iter().all(|member| member.leaders >= 5), "{split:?}");
    let merged = cluster.regroup(1).await;
    stop.store(true, Relaxed);
    let (count, longest) = client.await.expect("it has ended");
    println!("{count} transactions, the longest took {longest:.1?}");

    assert_eq!((merged.splits, merged.merges), (15, 15));
    assert!(count > 0 && spanning_transaction_count(&cluster).await > 0.0);
    for node in 0..3 {
        assert_eq!(cluster.metric(node, "flin_snapshots_installed_total").await, 0.0);
    }
    assert_keys(&mut cluster.redis(2).await, "k", 1_000).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn split_waits_for_a_node_that_is_down_and_more_groups_than_partitions_are_rejected() {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 200).await;
    for count in [5, 70_000] {
        let status = cluster.set_raft_groups(0, count).await.expect_err("too many");
        let is_rejected = matches!(status.code(), Code::FailedPrecondition | Code::InvalidArgument);
        assert!(is_rejected && status.message().contains("partitions"), "{status}");
    }

    cluster.terminate(2).await;
    cluster.poll_status(0, |answer| answer.meta_led && !answer.members[2].alive).await;
    cluster.set_raft_groups(0, 2).await.expect("the cluster agrees");
    let names_node = |answer: &ClusterStatus| {
        answer
            .rebalance
            .as_ref()
            .is_some_and(|rebalance| rebalance.blocked.contains("waiting for n2"))
    };
    assert_eq!(cluster.poll_status(0, names_node).await.raft_groups.len(), 1);
    assert_keys(&mut cluster.redis(0).await, "k", 200).await;

    cluster.launch(2);
    cluster.regroup(2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn nodes_that_are_killed_during_splits_come_back_with_all_keys() {
    let mut cluster = Cluster::start(3, 8, &[]).await;
    write_keys(&mut cluster.redis(0).await, "k", 1_000).await;
    cluster.set_raft_groups(0, 8).await.expect("the cluster agrees");
    cluster.poll_status(0, |answer| answer.splits > 0).await;
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.launch(node));

    cluster.poll_status(0, |answer| answer.raft_groups.len() == 8 && settled(answer, 3)).await;
    cluster.kill(0);
    assert_keys(&mut cluster.redis(2).await, "k", 1_000).await;
}
