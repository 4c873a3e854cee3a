//! Tests how a cluster that spans three zones behaves while one zone is down.

use flin_proto::admin::Cluster as ClusterStatus;
use redis::AsyncCommands;

use super::cluster::Cluster;
use super::place::Place;
use super::version::Version;
use super::{assert_keys, retry_until_ok, settled};

const ZONES: usize = 3;
/// Enough keys for every partition to get some.
const KEYS: usize = 200;

fn zone_of(node: usize) -> String {
    format!("zone-{}", node % ZONES)
}

/// Kills all nodes in `zone`, writes to and reads from every partition, and restarts the nodes.
async fn serve_without(cluster: &mut Cluster, nodes: usize, zone: usize) {
    let down = (zone..nodes).step_by(ZONES);
    down.clone().for_each(|node| cluster.kill(node));

    let mut redis = cluster.redis((zone + 1) % ZONES).await;
    let prefix = format!("{nodes}-{zone}-");
    for i in 0..KEYS {
        let key = format!("{prefix}{i}");
        let value = format!("value-{i}");
        retry_until_ok(|| async { redis.clone().set::<_, _, ()>(&key, &value).await }).await;
    }
    assert_keys(&mut redis, &prefix, KEYS).await;

    down.for_each(|node| cluster.launch(node));
    cluster.ready().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn every_partition_survives_the_loss_of_any_zone_with_four_five_and_seven_nodes() {
    let places = (0..ZONES).map(|_| Place::default()).collect();
    let mut cluster = Cluster::new(Version::Current, places, 12, &[]);
    (0..ZONES).for_each(|node| cluster.set(node, "zone", zone_of(node)));
    cluster.form().await;

    let mut started = ZONES;
    for nodes in [4, 5, 7] {
        for node in started..nodes {
            assert_eq!(cluster.reserve(), node);
            cluster.set(node, "zone", zone_of(node));
            cluster.launch(node);
        }
        started = nodes;

        let has_zones =
            |answer: &ClusterStatus| answer.members.iter().all(|member| !member.zone.is_empty());
        for zone in 0..ZONES {
            let answer =
                cluster.poll_status(0, |answer| settled(answer, nodes) && has_zones(answer)).await;
            assert!(answer.members.iter().all(|member| member.holds > 0), "{answer:?}");
            serve_without(&mut cluster, nodes, zone).await;
        }
    }
    assert_keys(&mut cluster.redis(6).await, "4-0-", KEYS).await;
}
