//! Tests administrative requests over gRPC.

use flin_meta::Change;

use super::*;

#[tokio::test]
async fn admin_errors_have_actionable_status_codes() {
    let server = TestServer::open().await;
    let mut admin = server.admin();
    let confirm = |id: &str| ConfirmFormedRequest { cluster_id: id.to_owned() };
    let cluster = admin.get_cluster(GetClusterRequest {}).await.unwrap().into_inner();
    assert_eq!(cluster.partitions, u32::from(PARTITIONS));
    let right = ClusterId(7).to_string();
    admin.confirm_formed(confirm(&right)).await.unwrap();
    let wrong = admin.confirm_formed(confirm(&ClusterId(8).to_string())).await.unwrap_err();
    assert_eq!(wrong.code(), Code::FailedPrecondition);
    let malformed = admin.confirm_formed(confirm("demo")).await.unwrap_err();
    assert_eq!(malformed.code(), Code::InvalidArgument);
    let later = admin.list_partitions(flin_proto::admin::ListPartitionsRequest {}).await;
    assert_eq!(later.unwrap_err().code(), Code::Unavailable);
    let step_down = admin.step_down(StepDownRequest { undo: false }).await.unwrap();
    assert_eq!(step_down.into_inner().remaining, 3);
    server.close().await;
}

#[tokio::test]
async fn contradictory_or_out_of_range_updates_are_invalid() {
    let server = TestServer::open().await;
    let mut admin = server.admin();
    let cluster_id = ClusterId(7).to_string();
    for (drain, undo) in [(3, 3), (0, 3), (3, 0)] {
        let request = UpdateDrainingRequest {
            cluster_id: cluster_id.clone(),
            drain_node_ids: vec![drain],
            undo_node_ids: vec![undo],
        };
        assert_eq!(admin.update_draining(request).await.unwrap_err().code(), Code::InvalidArgument);
    }
    let request = UpdateRebalanceRequest { cluster_id, max_moves: Some(0), ..Default::default() };
    assert_eq!(admin.update_rebalance(request).await.unwrap_err().code(), Code::InvalidArgument);
    server.close().await;
}

#[tokio::test]
async fn membership_changes_are_range_checked_and_rejections_keep_their_message() {
    let server = TestServer::open().await;
    let mut admin = server.admin();
    let cluster_id = ClusterId(7).to_string();

    let drain = |node_ids: &[u64]| SetDrainingRequest {
        cluster_id: cluster_id.clone(),
        node_ids: node_ids.to_vec(),
    };
    admin.set_draining(drain(&[3, 3])).await.unwrap();
    let refused = admin.set_draining(drain(&[2, 3])).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert_eq!(refused.message(), "2 of 3 nodes cannot hold 3 replicas");
    assert_eq!(admin.set_draining(drain(&[0])).await.unwrap_err().code(), Code::InvalidArgument);
    let remove = RemoveMemberRequest { cluster_id: cluster_id.clone(), node_id: 3 };
    let refused = admin.remove_member(remove).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let unknown_node = RemoveMemberRequest { cluster_id: "demo".to_owned(), node_id: 3 };
    assert_eq!(admin.remove_member(unknown_node).await.unwrap_err().code(), Code::InvalidArgument);

    let configure = |replication_factor, max_moves: Option<u32>| ConfigureRequest {
        cluster_id: cluster_id.clone(),
        replication_factor,
        rebalance: max_moves.map(|max_moves| RebalanceSettings { max_moves, ..Default::default() }),
    };
    for (factor, moves) in [(2, None), (7, None), (0, Some(0)), (3, Some(65)), (300, Some(1))] {
        let status = admin.configure(configure(factor, moves)).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{factor} {moves:?}");
        assert!(server.node.configured.lock().unwrap().is_empty());
    }

    let configured = || server.node.configured.lock().unwrap().clone();
    let factor = Change::SetReplicationFactor { replication_factor: 5 };
    admin.configure(configure(5, None)).await.unwrap();
    assert_eq!(configured(), vec![factor.clone()]);
    admin.configure(configure(0, Some(64))).await.unwrap();
    assert!(
        matches!(&configured()[..], [Change::SetRebalance { settings }] if settings.max_moves == 64)
    );

    // The replication factor is applied first because it may be rejected, and a rejected request
    // must not change anything.
    admin.configure(configure(5, Some(64))).await.unwrap();
    assert!(matches!(&configured()[..], [first, Change::SetRebalance { .. }] if *first == factor));
    server.close().await;
}

#[tokio::test]
async fn recovery_needs_node_ids_and_the_correct_cluster_id() {
    let server = TestServer::open().await;
    let mut admin = server.admin();
    let recover = |cluster: &str, lost: &[u64], accept_data_loss| RecoverRequest {
        cluster_id: cluster.to_owned(),
        lost_node_ids: lost.to_vec(),
        accept_data_loss,
    };
    for (cluster, lost) in [("demo", &[1][..]), (&ClusterId(7).to_string(), &[0])] {
        let status = admin.recover(recover(cluster, lost, true)).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    }
    for accept in [false, true] {
        let request = recover(&ClusterId(7).to_string(), &[3, 2], accept);
        let answer = admin.recover(request).await.unwrap().into_inner();
        assert_eq!((answer.alone, answer.done), (vec![2, 3], accept));
    }
}
