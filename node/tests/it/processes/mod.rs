//! Tests the guarantees that real node processes give to each other and to their clients.

mod activity;
mod addresses;
mod administration;
mod all_nodes;
mod archive_moves;
mod backup;
mod cache;
mod chaos;
mod cli;
mod clocks;
pub mod cluster;
mod console;
mod copies;
mod damage;
mod differential;
mod exporter;
mod failover;
mod families;
mod first_start;
mod followers;
mod forwarded_transactions;
mod forwarding;
mod groups;
mod heavy_mix;
mod io_errors;
mod large_values;
mod links;
mod liveness;
mod monitor;
mod overload;
mod peer_secret;
pub mod place;
pub mod proxy;
mod pubsub;
mod raft_groups;
mod readiness;
mod recovery;
mod rejoin;
mod renames;
mod roles;
mod scale;
mod scheduling;
mod snapshots;
mod soak;
mod stalls;
mod standby;
mod status;
mod stored_data;
mod ties;
mod tls;
mod tracking;
mod transactions;
mod undo;
mod updates;
mod upgrade;
mod users;
pub mod version;
mod waiting;
mod working_memory;
mod zones;

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::AsyncCommands;
use redis::aio::MultiplexedConnection;

use cluster::{Cluster, TIMEOUT, wait_for_exit};
pub(crate) use scale::{EXIT_RETIRED, settled};

/// The exit code of a node that cannot use its data directory.
pub(crate) const EXIT_UNUSABLE_DATA: i32 = 78;

async fn write_keys(redis: &mut MultiplexedConnection, prefix: &str, count: usize) {
    for batch in (0..count).collect::<Vec<_>>().chunks(100) {
        let mut pipe = redis::pipe();
        for i in batch {
            pipe.set(format!("{prefix}{i}"), format!("value-{i}")).ignore();
        }
        pipe.query_async::<()>(redis).await.expect("writes are acknowledged");
    }
}

async fn assert_keys(redis: &mut MultiplexedConnection, prefix: &str, count: usize) {
    for i in 0..count {
        let found: Option<String> = retry_until_ok(|| {
            let mut redis = redis.clone();
            let key = format!("{prefix}{i}");
            async move { redis.get(key).await }
        })
        .await;
        assert_eq!(found, Some(format!("value-{i}")), "{prefix}{i}");
    }
}

async fn count_keys(redis: &mut MultiplexedConnection) -> usize {
    redis::cmd("DBSIZE").query_async(redis).await.expect("the keys are counted")
}

/// Retries a read until it succeeds, and panics if it still fails after `TIMEOUT`.
async fn retry_until_ok<T, F: Future<Output = redis::RedisResult<T>>>(query: impl Fn() -> F) -> T {
    let deadline = std::time::Instant::now() + TIMEOUT;
    loop {
        match query().await {
            Ok(answer) => return answer,
            Err(error) => assert!(std::time::Instant::now() < deadline, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The minimum number of keys that must be written for a test's result to be meaningful.
const KEYS_WRITTEN_MIN: usize = 100;

/// Overwrites keys round-robin until `stop` is set and enough keys have been written.
///
/// A failed write may still take effect at any later time, even after the next write to the same
/// key. The writer therefore switches to a new key after a failure, so that the check knows exactly
/// which values each key may hold.
async fn write_until(mut redis: MultiplexedConnection, stop: Arc<AtomicBool>) -> WriteHistory {
    let mut recorded = WriteHistory::default();
    let mut keys: Vec<String> = (0..200).map(|slot| format!("live-{slot}")).collect();
    let mut number = 0_usize;
    let started = std::time::Instant::now();

    while !stop.load(Ordering::Relaxed)
        || (recorded.acknowledged.len() < KEYS_WRITTEN_MIN && started.elapsed() < TIMEOUT)
    {
        number += 1;
        let slot = number % keys.len();
        let key = keys[slot].clone();
        match redis.set::<_, _, ()>(&key, number).await {
            Ok(()) => {
                recorded.acknowledged.insert(key, number);
            }
            Err(_) => {
                recorded.maybe.insert(key, number);
                keys[slot] = format!("live-after-{number}");
                // A closed connection fails immediately, so yield here. A loop that never yields
                // cannot be cancelled.
                tokio::task::yield_now().await;
            }
        }
    }
    recorded
}

#[derive(Default)]
struct WriteHistory {
    /// The last acknowledged value of each key.
    acknowledged: BTreeMap<String, usize>,
    /// The writes whose outcome is unknown. Each one is the last write to its key.
    maybe: BTreeMap<String, usize>,
}

impl WriteHistory {
    async fn check(&self, redis: &MultiplexedConnection) {
        assert!(self.acknowledged.len() >= KEYS_WRITTEN_MIN, "the writer wrote");
        for (key, acknowledged) in &self.acknowledged {
            let found: Option<usize> = retry_until_ok(|| {
                let mut redis = redis.clone();
                let key = key.clone();
                async move { redis.get(key).await }
            })
            .await;
            let maybe = self.maybe.get(key);
            let possible =
                found.is_some_and(|value| value == *acknowledged || Some(&value) == maybe);
            assert!(possible, "{key}: {found:?} is neither {acknowledged} nor {maybe:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn acknowledged_writes_survive_killing_all_nodes_simultaneously() {
    let mut cluster = Cluster::start(3, 8, &[]).await;
    let mut redis = cluster.redis(1).await;
    write_keys(&mut redis, "k", 2_000).await;

    for node in 0..3 {
        cluster.kill(node);
    }
    for node in 0..3 {
        cluster.launch(node);
    }
    cluster.ready().await;

    assert_keys(&mut cluster.redis(2).await, "k", 2_000).await;
    assert_eq!(count_keys(&mut cluster.redis(0).await).await, 2_000);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn writes_continue_after_one_node_is_killed_and_no_acknowledged_write_is_lost() {
    let mut cluster = Cluster::start(3, 8, &[]).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_until(cluster.redis(1).await, stop.clone()));
    tokio::time::sleep(Duration::from_millis(500)).await;
    cluster.kill(0);

    // Every partition accepts writes again, including the partitions that node 0 led.
    let mut redis = cluster.redis(2).await;
    for i in 0..100 {
        let deadline = std::time::Instant::now() + TIMEOUT;
        while let Err(error) = redis.set::<_, _, ()>(format!("after-{i}"), i).await {
            assert!(std::time::Instant::now() < deadline, "{error}");
        }
    }

    cluster.launch(0);
    cluster.ready().await;
    stop.store(true, Ordering::Relaxed);
    let recorded = writer.await.expect("the writer has finished");
    recorded.check(&cluster.redis(0).await).await;
    cluster.wait_for(0, |answer| answer.under_replicated == 0 && answer.leaderless == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn a_node_told_to_stop_transfers_leadership_and_no_client_elsewhere_notices() {
    let mut cluster = Cluster::start(3, 8, &[]).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_until(cluster.redis(1).await, stop.clone()));
    tokio::time::sleep(Duration::from_millis(300)).await;
    let status = cluster.terminate(0).await;
    assert_eq!(status.code(), Some(0), "{}", cluster.log(0));
    assert!(cluster.log(0).contains("transferred all leaderships"), "{}", cluster.log(0));
    stop.store(true, Ordering::Relaxed);
    let recorded = writer.await.expect("the writer has finished");
    assert!(recorded.maybe.is_empty(), "a client saw errors: {:?}", recorded.maybe);
    recorded.check(&cluster.redis(2).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn nodes_restarted_one_after_the_other_transfer_leadership_each_time() {
    let mut cluster = Cluster::start(3, 64, &[]).await;
    let stop = Arc::new(AtomicBool::new(false));
    write_keys(&mut cluster.redis(0).await, "k", 500).await;
    for node in [0, 1, 2, 0] {
        // Connect the client to a different node, because the restart would close its connection.
        let writer = tokio::spawn(write_until(cluster.redis((node + 1) % 3).await, stop.clone()));
        tokio::time::sleep(Duration::from_millis(300)).await;

        let before = cluster.log(node).len();
        let status = cluster.terminate(node).await;
        let log = cluster.log(node).split_off(before);
        assert_eq!(status.code(), Some(0), "{log}");
        assert!(log.contains("transferred all leaderships"), "{log}");
        cluster.launch(node);
        cluster.ready().await;

        stop.store(true, Ordering::Relaxed);
        let recorded = writer.await.expect("the writer has finished");
        assert!(recorded.maybe.is_empty(), "a client saw errors: {:?}", recorded.maybe);
        stop.store(false, Ordering::Relaxed);
    }
    assert_keys(&mut cluster.redis(1).await, "k", 500).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn follower_behind_the_start_of_the_log_gets_a_snapshot() {
    let small = [("log-segment-bytes", "1MiB"), ("log-budget-bytes", "4MiB")];
    let mut cluster = Cluster::start(3, 2, &small).await;
    let mut redis = cluster.redis(0).await;
    write_keys(&mut redis, "before", 100).await;

    cluster.kill(2);
    let value = vec![b'x'; 64 << 10];
    for i in 0..300 {
        // The first writes may be forwarded to the node that was killed.
        retry_until_ok(|| async {
            redis.clone().set::<_, _, ()>(format!("big-{i}"), &value).await
        })
        .await;
    }
    write_keys(&mut redis, "late", 100).await;
    cluster.wait_until_old_entries_are_dropped(&[0, 1]).await;

    cluster.launch(2);
    cluster.ready().await;
    assert!(cluster.metric(2, "flin_snapshots_installed_total").await > 0.0);
    let sent = "flin_snapshots_sent_total";
    assert!(cluster.metric(0, sent).await + cluster.metric(1, sent).await > 0.0);

    // The snapshot transferred all the data, so the data survives the loss of another node.
    cluster.kill(0);
    let mut redis = cluster.redis(2).await;
    assert_keys(&mut redis, "before", 100).await;
    assert_keys(&mut redis, "late", 100).await;
    let length: usize = redis.strlen("big-299").await.expect("a majority is available");
    assert_eq!(length, value.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn a_log_that_was_removed_is_noticed() {
    let mut cluster = Cluster::start(1, 2, &[]).await;
    cluster.kill(0);
    fs::remove_dir_all(cluster.data(0).join("log")).expect("the log's directory");
    let mut process = cluster.command(0).spawn().expect("flin-node starts");
    assert_eq!(wait_for_exit(&mut process).await.code(), Some(EXIT_UNUSABLE_DATA));
    assert!(cluster.log(0).contains("the log was removed"), "{}", cluster.log(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn a_second_process_on_one_data_directory_is_rejected() {
    let cluster = Cluster::start(1, 2, &[]).await;
    let mut process = cluster.command(0).spawn().expect("flin-node starts");
    assert_eq!(wait_for_exit(&mut process).await.code(), Some(EXIT_UNUSABLE_DATA));
    assert!(cluster.log(0).contains("in use"), "{}", cluster.log(0));
    write_keys(&mut cluster.redis(0).await, "k", 10).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn keys_expire_consistently_on_every_node() {
    let cluster = Cluster::start(3, 4, &[]).await;
    let mut redis = cluster.redis(0).await;
    for i in 0..50 {
        redis.pset_ex::<_, _, ()>(format!("brief-{i}"), i, 300).await.expect("acknowledged");
        redis.set::<_, _, ()>(format!("lasting-{i}"), i).await.expect("acknowledged");
    }

    let deadline = std::time::Instant::now() + TIMEOUT;
    for node in 0..3 {
        let mut redis = cluster.redis(node).await;
        while count_keys(&mut redis).await != 50 {
            assert!(std::time::Instant::now() < deadline, "expired keys are still counted");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let gone: Option<String> = redis.get("brief-7").await.expect("answered");
        assert_eq!(gone, None);
        let lasting: Option<u32> = redis.get("lasting-7").await.expect("answered");
        assert_eq!(lasting, Some(7));
    }
}
