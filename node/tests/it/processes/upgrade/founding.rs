//! Tests founding a cluster with this version, and with nodes of the last release.

use flin_storage::feature_level::FeatureLevel;

use crate::processes::cluster::Cluster;
use crate::processes::place::Place;
use crate::processes::version::{Release, Version};
use crate::resp::wire::Wire;
use crate::test_cluster::wait_until;

const NODES: usize = 3;

/// Starts initial members with the given versions, without confirming that the cluster is formed.
fn begin_founding(versions: [Version; NODES]) -> Cluster {
    let places = (0..NODES).map(|_| Place::default()).collect();
    let mut cluster = Cluster::new(Version::Current, places, 8, &[]);
    cluster.write_bootstrap("Forming");
    for (node, version) in versions.into_iter().enumerate() {
        cluster.set_version(node, version);
        cluster.launch(node);
    }
    cluster
}

/// Restarts all nodes with this version, forms the cluster, and returns its feature level.
async fn finish_founding(cluster: &mut Cluster) -> FeatureLevel {
    for node in 0..NODES {
        cluster.kill(node);
        cluster.set_version(node, Version::Current);
    }
    cluster.form().await;

    let mut wire = Wire::connect(cluster.resp_address(0).parse().unwrap()).await;
    assert_eq!(wire.query("SET key value").await, "OK");

    let status = cluster.poll_status(0, |status| status.formed).await;
    assert_eq!(status.raft_groups.len(), 1);
    FeatureLevel(status.feature_level)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn first_state_of_a_cluster_has_the_newest_level_and_the_final_groups() {
    let cluster = begin_founding([Version::Current; NODES]);

    let status = cluster.poll_status(0, |_| true).await;
    assert!(!status.formed);
    assert_eq!((status.feature_level, status.raft_groups.len()), (FeatureLevel::NEWEST.0, 1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn founding_that_the_last_release_began_is_finished_by_this_version() {
    let mut cluster = begin_founding([Version::Released(Release::last()); NODES]);
    cluster.poll_status(0, |status| status.leaderless == 0).await;

    assert!(finish_founding(&mut cluster).await >= FeatureLevel::OLDEST_SERVED);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn members_of_different_versions_form_a_cluster_once_the_older_ones_are_upgraded() {
    let released = Version::Released(Release::last());
    let mut cluster = begin_founding([Version::Current, released, released]);

    // The first node usually leads, and waits. A node of the release would begin at level 1.
    let has_noticed = async || {
        let log = cluster.log(0);
        log.contains("runs Flin 0.5.0, which is older than others")
            || log.contains("replicas placed")
    };
    wait_until(has_noticed).await;

    assert!(finish_founding(&mut cluster).await >= FeatureLevel::OLDEST_SERVED);
}
