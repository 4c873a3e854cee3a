//! Tests that nodes of the last release and of this version can send each other snapshots that span
//! many frames.

use redis::AsyncCommands as _;

use super::SETTINGS;
use crate::processes::chaos::replicas;
use crate::processes::cluster::Cluster;
use crate::processes::place::Place;
use crate::processes::version::{Release, Version};
use crate::processes::{retry_until_ok, settled, write_keys};

const PARTITIONS: u16 = 4;
/// The number of values. Their total size is several times the log's budget.
const VALUES: usize = 256;
const VALUE_BYTES: usize = 64 << 10;

/// Returns the versions of the sender and the receiver for both directions.
fn directions() -> [(Version, Version); 2] {
    let released = Version::Released(Release::last());
    [(released, Version::Current), (Version::Current, released)]
}

/// Forms a cluster with the last release, then restarts each node with its entry in `versions`.
async fn start(versions: &[Version]) -> Cluster {
    let released = Version::Released(Release::last());
    let places = versions.iter().map(|_| Place::default()).collect();
    let mut cluster = Cluster::start_version(released, places, PARTITIONS, &SETTINGS).await;
    cluster.terminate_all().await;
    for (node, version) in versions.iter().enumerate() {
        cluster.set_version(node, *version);
        cluster.launch(node);
    }
    wait_until_settled(&cluster, versions.len()).await;
    cluster
}

async fn wait_until_settled(cluster: &Cluster, nodes: usize) {
    cluster.ready().await;
    for node in 0..nodes {
        cluster.poll_status(node, |answer| settled(answer, nodes)).await;
    }
}

/// Writes incompressible strings and hash fields through the first node.
async fn write_values(cluster: &Cluster) {
    let redis = cluster.redis(0).await;
    for number in 0..VALUES {
        let mut value = vec![0_u8; VALUE_BYTES];
        rand::fill(&mut value[..]);
        let write = match number % 4 {
            0 => redis::cmd("HSET").arg("hash").arg(number).arg(value).to_owned(),
            _ => redis::cmd("SET").arg(number).arg(value).to_owned(),
        };
        retry_until_ok(|| async { write.exec_async(&mut redis.clone()).await }).await;
    }
}

/// Asserts that `senders` have sent the values as snapshots, and that all three nodes store the
/// same data.
async fn assert_transferred(cluster: &mut Cluster, senders: &[usize]) {
    wait_until_settled(cluster, 3).await;
    let mut sent = 0.0;
    for sender in senders {
        sent += cluster.metric(*sender, "flin_snapshot_bytes_sent_total").await;
    }
    assert!(sent >= (VALUES * VALUE_BYTES / 2) as f64, "the snapshots totalled only {sent} bytes");
    cluster.terminate_all().await;
    let records =
        replicas::assert_replicas_equal(&[0, 1, 2].map(|node| cluster.data(node)), PARTITIONS);
    assert!(records >= VALUES, "{records} records");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn new_replicas_get_snapshots_from_the_other_version() {
    for (sender, receiver) in directions() {
        println!("from {sender} to {receiver}");
        let mut cluster = start(&[sender]).await;
        write_values(&cluster).await;

        for _ in 0..2 {
            let node = cluster.reserve();
            cluster.set_version(node, receiver);
            cluster.launch(node);
        }
        cluster.poll_status(0, |answer| answer.members.len() == 3).await;
        cluster.set_replication_factor(0, 3).await;
        for node in 0..3 {
            cluster.poll_status(node, |answer| answer.replication_factor == 3).await;
        }
        assert_transferred(&mut cluster, &[0]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn outdated_replica_is_replaced_by_a_snapshot_from_the_other_version() {
    for (sender, receiver) in directions() {
        println!("from {sender} to {receiver}");
        let mut cluster = start(&[sender, sender, receiver]).await;
        write_keys(&mut cluster.redis(0).await, "outdated", 100).await;
        cluster.terminate(2).await;

        let redis = cluster.redis(0).await;
        let outdated: Vec<_> = (0..100).map(|number| format!("outdated{number}")).collect();
        retry_until_ok(|| async { redis.clone().del::<_, ()>(&outdated).await }).await;
        write_values(&cluster).await;
        cluster.wait_until_old_entries_are_dropped(&[0, 1]).await;
        cluster.launch(2);
        cluster.wait_for_metric(2, "flin_snapshots_installed_total", 1.0).await;
        assert_transferred(&mut cluster, &[0, 1]).await;
    }
}
