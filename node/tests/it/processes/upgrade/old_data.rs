//! Tests stored clusters of versions before the last release, which need a full stop to upgrade.
//!
//! Only the last release is built for the tests, so the tests impersonate older nodes by sending
//! the reports that those nodes would send.

use std::fs;

use flin_proto::admin::{
    Cluster as ClusterStatus, GetClusterRequest, RemoveMemberRequest, UpdateDrainingRequest,
};
use flin_proto::peer::JoinRequest;
use flin_proto::peer::peer_client::PeerClient;
use flin_storage::feature_level::FeatureLevel;

use super::stored_nodes::{
    NODES, StoredNodes, address, admin, all_groups_have_leaders, channel, is_ready, query,
    wait_for_cluster, wait_until_all_are_ready,
};
use crate::processes::settled;
use crate::processes::stored_data::{assert_content_is_complete, extract, format_of};
use crate::processes::version::Version;
use crate::test_cluster::wait_until;

/// The exit code of a node that was started with invalid settings.
const EXIT_USAGE: i32 = 64;
const TOO_OLD: &str = "node-2 runs a version before 0.5.0, and a rolling upgrade to this version \
                       begins at 0.5.0. Upgrade all nodes to 0.5.0 and run `flin cluster finalize` \
                       first. Or stop all nodes, and start them all with this version";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn old_cluster_serves_once_its_lost_member_is_replaced() {
    for format in [1, 4] {
        let directory = extract(format, false);
        let mut nodes = StoredNodes::new(directory.path()).await;
        fs::remove_dir_all(nodes.data.join("node-2")).expect("the data directory");
        (0..2).for_each(|node| nodes.launch(node, Version::Current));

        wait_for_cluster(all_groups_have_leaders).await;
        let reply = query(0, "SET early 1").await;
        assert!(reply.starts_with("-LOADING"), "{reply}");
        assert!(!is_ready(0).await);
        assert_eq!(format_of(&nodes.data), format);

        // The node that lost its data joins with a new ID, and replaces its own former entry in the
        // member list.
        nodes.launch(2, Version::Current);
        let is_repaired = |answer: &ClusterStatus| {
            answer.feature_level == FeatureLevel::OLDEST_SERVED.0
                && answer.members.iter().all(|member| member.node_id != 3)
                && settled(answer, NODES)
        };
        wait_for_cluster(is_repaired).await;
        wait_until_all_are_ready().await;

        drop(nodes);
        assert_content_is_complete(&directory, format).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn old_cluster_serves_once_its_lost_member_is_drained_and_removed() {
    let directory = extract(3, false);
    let mut nodes = StoredNodes::new(directory.path()).await;
    (0..2).for_each(|node| nodes.launch(node, Version::Current));
    wait_for_cluster(all_groups_have_leaders).await;
    nodes.add_member();
    wait_for_cluster(|answer| answer.members.len() == NODES + 1).await;

    let cluster_id = nodes.cluster_id();
    let drain = UpdateDrainingRequest {
        cluster_id: cluster_id.clone(),
        drain_node_ids: vec![3],
        undo_node_ids: Vec::new(),
    };
    admin(0).update_draining(drain).await.expect("the lost member can be drained");
    let remove = RemoveMemberRequest { cluster_id, node_id: 3 };
    wait_until(async || admin(0).remove_member(remove.clone()).await.is_ok()).await;

    wait_for_cluster(|answer| answer.feature_level == FeatureLevel::OLDEST_SERVED.0).await;
    wait_until(async || query(0, "SET late 1").await == "OK").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_rejects_a_rolling_upgrade_that_skips_the_last_release_and_leaves_its_data_intact() {
    for format in [2, 4] {
        let directory = extract(format, false);
        let mut nodes = StoredNodes::new(directory.path()).await;
        nodes.launch(0, Version::Current);

        let has_ended = async || {
            nodes.report_old_version(FeatureLevel(format)).await;
            nodes.has_ended(0)
        };
        wait_until(has_ended).await;

        assert_eq!(nodes.exit_code(0).await, Some(EXIT_USAGE));
        assert!(nodes.log(0).contains(TOO_OLD));
        assert_eq!(format_of(&nodes.data), format, "the earlier version can start again");

        // The other remedy is to stop all nodes and start them all with this version.
        drop(nodes);
        assert_content_is_complete(&directory, format).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_older_than_the_last_release_does_not_become_a_member() {
    let directory = extract(3, false);
    let mut nodes = StoredNodes::new(directory.path()).await;
    (0..2).for_each(|node| nodes.launch(node, Version::Current));
    wait_for_cluster(all_groups_have_leaders).await;

    let join = JoinRequest {
        nonce: "new".into(),
        name: "node-2".into(),
        peer_address: address(2, 3),
        client_address: address(2, 4),
        feature_level: FeatureLevel::FOURTH.0,
        ..Default::default()
    };
    let joined = PeerClient::new(channel(0, 3)).join(nodes.peer_request(0, 0, join)).await;
    let rejection = joined.expect_err("the node is too old");
    assert!(rejection.message() == TOO_OLD, "{rejection}");

    let answer = admin(0).get_cluster(GetClusterRequest {}).await.expect("an answer").into_inner();
    let members: Vec<u64> = answer.members.iter().map(|member| member.node_id).collect();
    assert_eq!(members, [1, 2, 3]);
}
