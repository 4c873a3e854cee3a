//! Tests snapshot transfers to other nodes. They must respect the configured rate, survive broken
//! connections, and not block other work.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use flin_proto::admin::RebalanceSettings;
use redis::AsyncCommands;

use super::cluster::{Cluster, TIMEOUT};
use super::proxy::Proxy;
use super::scale::settled;
use super::{assert_keys, write_keys, write_until};

const VALUE_BYTES: usize = 128 << 10;
const LARGE_VALUE_BYTES: usize = 16 << 10;
const BYTES_PER_SECOND: u64 = 512 << 10;
/// The largest burst that the rate limit allows, which is one frame plus the value that may
/// overflow it.
const FRAME_BYTES_MAX: u64 = (256 << 10) + VALUE_BYTES as u64;

/// Starts three nodes with about 4 MiB of data in four partitions, and limits each node to sending
/// `BYTES_PER_SECOND`.
async fn three_slow_nodes() -> Cluster {
    let cluster = Cluster::start(3, 4, &[]).await;
    let mut redis = cluster.redis(0).await;
    let value = vec![b'x'; VALUE_BYTES];
    for i in 0..32 {
        redis.set::<_, _, ()>(format!("big-{i}"), &value).await.expect("acknowledged");
    }
    write_keys(&mut redis, "k", 100).await;
    cluster.limit_move_rate(0, BYTES_PER_SECOND).await;
    for node in 0..3 {
        cluster.wait_for(node, |answer| rate_limit(answer) == BYTES_PER_SECOND).await;
    }
    cluster
}

fn rate_limit(answer: &flin_proto::admin::Cluster) -> u64 {
    let settings = answer.rebalance.as_ref().and_then(|rebalance| rebalance.settings);
    settings.map_or(0, |settings| settings.bytes_per_second)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn no_node_exceeds_the_snapshot_rate_limit() {
    let mut cluster = three_slow_nodes().await;
    let started = Instant::now();
    cluster.add();
    cluster.poll_status(0, |answer| settled(answer, 4)).await;

    let mut sent = 0;
    for node in 0..3 {
        let bytes = cluster.metric(node, "flin_snapshot_bytes_sent_total").await as u64;
        let elapsed_ms = u64::try_from(started.elapsed().as_millis()).expect("a short time");
        let allowed = BYTES_PER_SECOND * elapsed_ms / 1_000 + FRAME_BYTES_MAX;
        assert!(bytes <= allowed, "node {node} sent {bytes} bytes in {elapsed_ms} ms");
        sent += bytes;
    }

    // Three of the twelve replicas moved, each with about a quarter of the data.
    assert!(sent > 2 << 20, "{sent}");
    assert_keys(&mut cluster.redis(3).await, "k", 100).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn stalled_receiver_does_not_block_others() {
    let mut cluster = three_slow_nodes().await;
    let node = cluster.add();
    let is_moving = |answer: &flin_proto::admin::Cluster| {
        answer.rebalance.as_ref().is_some_and(|rebalance| rebalance.moving > 0)
    };
    cluster.poll_status(0, is_moving).await;
    cluster.suspend(node);

    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_until(cluster.redis(1).await, stop.clone()));
    // Let the writer run for a fixed time while the receiver is suspended. The sleep does not wait
    // for any event.
    tokio::time::sleep(Duration::from_secs(4)).await;
    stop.store(true, Ordering::Relaxed);
    let recorded = writer.await.expect("the writer has finished");

    cluster.resume(node);
    cluster.poll_status(0, |answer| settled(answer, 4)).await;
    recorded.check(&cluster.redis(node).await).await;

    // The node's replicas are complete, even though it was suspended in the middle of the transfer.
    cluster.kill(0);
    let mut redis = cluster.redis(node).await;
    assert_keys(&mut redis, "k", 100).await;
    let length: usize = super::retry_until_ok(|| {
        let mut redis = redis.clone();
        async move { redis.strlen("big-7").await }
    })
    .await;
    assert_eq!(length, VALUE_BYTES);
}

/// Starts one node, writes `values` large values to its only partition, and pauses replica moves.
async fn one_full_node(values: usize) -> Cluster {
    let cluster = Cluster::start(1, 1, &[]).await;
    let mut redis = cluster.redis(0).await;
    let value = vec![b'x'; VALUE_BYTES];
    for i in 0..values {
        redis.set::<_, _, ()>(format!("big-{i}"), &value).await.expect("acknowledged");
    }
    write_keys(&mut redis, "k", 100).await;
    cluster.pause(0, true).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn transfer_resumes_after_its_connection_is_cut() {
    const VALUES: usize = 192;
    let state_bytes = (VALUES * VALUE_BYTES) as f64;
    let mut cluster = one_full_node(VALUES).await;
    let mut proxies = Vec::new();
    for _ in 0..2 {
        let node = cluster.reserve();
        // Cut the connection after three quarters of the state has been sent.
        let proxy = Proxy::cutting(cluster.peer_address(node), 18 << 20, 1).await;
        cluster.set(node, "advertised-peer-address", proxy.address());
        cluster.launch(node);
        proxies.push(proxy);
    }

    cluster.wait_for(0, |answer| answer.members.len() == 3).await;
    cluster.set_replication_factor(0, 3).await;
    cluster.pause(0, false).await;
    cluster.poll_status(0, |answer| settled(answer, 3)).await;

    let cuts_left: Vec<_> = proxies.iter().map(Proxy::cuts_left).collect();
    assert_eq!(cuts_left, [0, 0], "the connections were cut");
    assert!(cluster.metric(0, "flin_snapshots_resumed_total").await >= 2.0);
    let sent = cluster.metric(0, "flin_snapshot_bytes_sent_total").await;
    // Restarting the transfers would send 3.5 times the state. Resuming them only resends the data
    // that was in flight.
    assert!(
        sent < 1.3 * 2.0 * state_bytes,
        "{sent} bytes were sent for two snapshots of {state_bytes}"
    );

    // The new nodes' replicas are complete.
    cluster.ready().await;
    for node in [1, 2] {
        assert!(cluster.metric(node, "flin_snapshots_installed_total").await >= 1.0);
        let mut redis = cluster.redis(node).await;
        assert_keys(&mut redis, "k", 100).await;
        let length: usize = redis.strlen(format!("big-{}", VALUES - 1)).await.expect("answered");
        assert_eq!(length, VALUE_BYTES);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn new_node_completes_while_another_is_stalled() {
    const PARTITIONS: u16 = 16;
    let mut cluster = Cluster::start(3, PARTITIONS, &[]).await;
    let mut redis = cluster.redis(0).await;
    let value = vec![b'x'; VALUE_BYTES];
    for i in 0..64 {
        redis.set::<_, _, ()>(format!("big-{i}"), &value).await.expect("acknowledged");
    }
    write_keys(&mut redis, "k", 100).await;

    // Allow enough concurrent moves that the moves to the first new node cannot use them all up.
    let moves = u32::from(PARTITIONS);
    let rebalance =
        RebalanceSettings { bytes_per_second: 1 << 20, max_moves: moves, ..Default::default() };
    cluster.set_rebalance(0, rebalance).await;

    let stalled = cluster.reserve();
    let proxy = Proxy::to(cluster.peer_address(stalled)).await;
    cluster.set(stalled, "advertised-peer-address", proxy.address());
    cluster.launch(stalled);
    let is_moving = |answer: &flin_proto::admin::Cluster| {
        answer.rebalance.as_ref().is_some_and(|rebalance| rebalance.moving > 0)
    };
    cluster.poll_status(0, is_moving).await;

    proxy.set_paused(true);
    let node = cluster.add();
    cluster.wait_for_metric(node, "flin_snapshots_installed_total", 1.0).await;
    assert!(!settled(&cluster.poll_status(0, |_| true).await, 5), "the first one still waits");

    proxy.set_paused(false);
    cluster.poll_status(0, |answer| settled(answer, 5)).await;
    assert_keys(&mut cluster.redis(node).await, "k", 100).await;
    assert_keys(&mut cluster.redis(stalled).await, "k", 100).await;
}

/// Returns a key and an incompressible value for a large snapshot.
fn large_pair(number: u64) -> (String, Vec<u8>) {
    static NOISE: LazyLock<Vec<u8>> =
        LazyLock::new(|| (0..1 << 22).map(|_| rand::random()).collect());
    let from = number as usize * 16_411 % (NOISE.len() - LARGE_VALUE_BYTES);
    (format!("large-{number:08}"), NOISE[from..][..LARGE_VALUE_BYTES].to_vec())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: a snapshot of 1 GiB, or of as many as SNAPSHOT_GIB says"]
async fn new_node_gets_one_large_group_even_if_its_sender_is_killed_halfway() {
    let gib: u64 = std::env::var("SNAPSHOT_GIB").map_or(1, |text| text.parse().expect("a number"));
    let numbers: Vec<_> = (0..(gib << 30) / LARGE_VALUE_BYTES as u64).collect();
    let time = TIMEOUT * 2 * gib as u32;
    let mut cluster = Cluster::start(3, 64, &[]).await;
    cluster.regroup(1).await;
    let sender = cluster.leader(0).await;
    let stays = (sender + 1) % 3;
    let leaves = (sender + 2) % 3;
    let mut redis = cluster.redis(sender).await;
    for chunk in numbers.chunks(128) {
        let mut pipe = redis::pipe();
        chunk.iter().copied().map(large_pair).for_each(|(key, value)| _ = pipe.set(key, value));
        pipe.exec_async(&mut redis).await.expect("acknowledged");
    }

    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_until(cluster.redis(stays).await, stop.clone()));
    let started = Instant::now();
    let node = cluster.add();
    cluster.member(stays, node).await;
    cluster.drain(stays, &[cluster.member(stays, leaves).await.node_id]).await;
    for tenths in 1..=5 {
        let bytes = (gib << 30) * tenths / 10;
        cluster.wait_for_metric(sender, "flin_snapshot_bytes_sent_total", bytes as f64).await;
    }

    cluster.kill(sender);
    println!("the sender is killed after {:.0?}", started.elapsed());
    assert!(cluster.metric(node, "flin_raft_replicas").await < 64.0, "it was too late");
    cluster.launch(sender);
    cluster.poll_status_within(time, stays, |answer| answer.members[leaves].holds == 0).await;
    let peak = cluster.metric(node, "flin_process_resident_peak_bytes").await / f64::from(1 << 20);
    println!(
        "the new node has {gib} GiB after {:.0?}, with at most {peak:.0} MiB of memory",
        started.elapsed()
    );
    assert!(peak < 1024.0);
    stop.store(true, Ordering::Relaxed);

    // The new node is part of every majority from here on, and answers the reads from its own rows.
    let recorded = writer.await.expect("the writer has finished");
    [sender, leaves].into_iter().for_each(|gone| cluster.kill(gone));
    let mut redis = cluster.redis(node).await;
    recorded.check(&redis).await;
    for chunk in numbers.chunks(128) {
        let (keys, values): (Vec<_>, Vec<_>) = chunk.iter().copied().map(large_pair).unzip();
        let mut pipe = redis::pipe();
        keys.iter().for_each(|key| _ = pipe.get(key));
        let found: Vec<redis::Value> = pipe.query_async(&mut redis).await.expect("answered");
        assert!(found.into_iter().eq(values.into_iter().map(redis::Value::BulkString)), "{keys:?}");
    }
}
