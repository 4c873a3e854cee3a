//! Tests concurrent changes to the cluster's settings through different nodes.

use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::member::State;
use flin_proto::admin::{Cluster as ClusterStatus, UpdateDrainingRequest, UpdateRebalanceRequest};
use tonic::Status;

use super::cluster::{CLUSTER_ID, Cluster};

async fn update_draining(
    cluster: &Cluster,
    at: usize,
    drain: &[u64],
    undo: &[u64],
) -> Result<(), Status> {
    let request = UpdateDrainingRequest {
        cluster_id: CLUSTER_ID.into(),
        drain_node_ids: drain.to_vec(),
        undo_node_ids: undo.to_vec(),
    };
    AdminClient::new(cluster.channel(at)).update_draining(request).await.map(drop)
}

async fn update_rebalance(
    cluster: &Cluster,
    at: usize,
    paused: Option<bool>,
    max_moves: Option<u32>,
) -> Result<(), Status> {
    let cluster_id = CLUSTER_ID.into();
    let request = UpdateRebalanceRequest { cluster_id, paused, max_moves, ..Default::default() };
    AdminClient::new(cluster.channel(at)).update_rebalance(request).await.map(drop)
}

fn draining(answer: &ClusterStatus) -> Vec<u64> {
    let members = answer.members.iter().filter(|member| member.state() == State::Draining);
    members.map(|member| member.node_id).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn concurrent_updates_all_take_effect() {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    cluster.pause(0, true).await;
    cluster.add();
    cluster.add();
    cluster.poll_status(0, |answer| answer.members.len() == 5).await;

    tokio::try_join!(
        update_draining(&cluster, 0, &[4], &[]),
        update_draining(&cluster, 1, &[5], &[]),
        update_rebalance(&cluster, 1, Some(false), None),
        update_rebalance(&cluster, 2, None, Some(9)),
    )
    .expect("the cluster agrees");
    let has_all = |answer: &ClusterStatus| {
        let settings =
            answer.rebalance.as_ref().and_then(|rebalance| rebalance.settings).unwrap_or_default();
        draining(answer) == [4, 5] && !settings.paused && settings.max_moves == 9
    };
    cluster.poll_status(2, has_all).await;

    tokio::try_join!(
        update_draining(&cluster, 0, &[], &[4]),
        update_draining(&cluster, 1, &[], &[5])
    )
    .expect("the cluster agrees");
    cluster.poll_status(2, |answer| draining(answer).is_empty()).await;
}
