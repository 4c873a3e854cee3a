//! Tests that every node tells clients and load balancers whether its cluster is a primary.

use std::collections::HashMap;

use flin_backup::{DirectoryStore, Follower, Repository};
use flin_proto::admin::PutUserRequest;
use flin_proto::admin::users_client::UsersClient;
use redis::{Value, from_redis_value_ref};
use tokio::task::block_in_place;

use super::backup::{send, start};
use super::cli::answer;
use super::cluster::Cluster;
use super::standby::{PARTITIONS, demote, follow_until, has_demotion, start_standby_with};
use crate::resp::wire::Wire;

/// Waits until `node` knows that its cluster has `role`, and checks every way of asking for it.
async fn assert_role(cluster: &Cluster, node: usize, role: &str) {
    let is_primary = role == "primary";
    let admin_role = if is_primary { "" } else { role };
    cluster.poll_status(node, |status| status.role == admin_role).await;
    cluster.ready().await;

    let redis = cluster.redis(node).await;
    let (old_name, new_name) = if is_primary { ("master", "master") } else { ("slave", "replica") };
    let text = |value: &Value| from_redis_value_ref::<String>(value).unwrap();
    let info: String = send(&redis, "INFO").await;
    assert!(info.contains(&format!("\nrole:{old_name}\r")), "{info}");
    assert!(info.contains(&format!("\ncluster_role:{role}\r")), "{info}");
    assert_eq!(text(&send::<Vec<Value>>(&redis, "ROLE").await[0]), old_name);
    assert_eq!(text(&send::<HashMap<String, Value>>(&redis, "HELLO").await["role"]), new_name);

    let check = cluster.http(node, "/primaryz").await;
    let status_line = if is_primary { "HTTP/1.1 200" } else { "HTTP/1.1 503" };
    assert!(check.starts_with(status_line), "{check}");
    let metrics = cluster.http(node, "/metrics").await;
    assert!(metrics.contains(&format!("flin_cluster_role{{role=\"{role}\"}} 1\n")), "{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn role_and_lag_are_known_even_to_a_node_without_replicas() {
    let (source, remote, _) = start(1, PARTITIONS).await;
    let (mut standby, standby_remote, _) = start_standby_with(1, &[]).await;
    let directory = tempfile::tempdir().unwrap();
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    let mut follower = Follower::new(&repository, None, (&standby_remote, None), directory.path());
    assert_role(&source, 0, "primary").await;

    demote(&source).await;
    assert_role(&source, 0, "demoted").await;

    follow_until((&repository, &remote), &mut follower, has_demotion);
    standby.pause(0, true).await;
    let empty = standby.add();
    assert_eq!(standby.member(0, empty).await.holds, 0);
    for node in [0, empty] {
        assert_role(&standby, node, "standby").await;
        let status = standby.poll_status(node, |status| status.standby_lag_ms.is_some()).await;
        assert!(status.standby_lag_ms < Some(3_600_000), "{status:?}");
        assert!(standby.metric(node, "flin_standby_lag_seconds").await > 0.0);
    }
    assert!(answer(&standby, "cluster status").await.contains("\nLag "));

    block_in_place(|| follower.promote()).unwrap();
    for node in [0, empty] {
        assert_role(&standby, node, "primary").await;
        assert_eq!(standby.poll_status(node, |_| true).await.standby_lag_ms, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn demoted_cluster_disconnects_subscribers_and_rejects_messages_until_it_reopens() {
    let (cluster, _, _) = start(1, PARTITIONS).await;
    let address = cluster.resp_address(0).parse().unwrap();
    let mut client = Wire::connect(address).await;
    let mut subscriber = Wire::connect(address).await;
    subscriber.check_pipeline("PSUBSCRIBE news => *").await;

    demote(&cluster).await;
    assert_eq!(subscriber.reply().await, None);
    for request in ["SUBSCRIBE news", "PSUBSCRIBE *", "SSUBSCRIBE a", "PUBLISH a b", "SPUBLISH a b"]
    {
        let reply = client.query(request).await;
        assert!(reply.starts_with("-TRYAGAIN this cluster is demoted"), "{request}: {reply}");
    }
    let reply = client.query("EVAL \"return redis.call('PUBLISH', 'a', 'b')\" 0").await;
    assert!(reply.contains("this cluster is demoted"), "{reply}");

    answer(&cluster, "cluster demote --undo").await;
    assert_eq!(client.query("PUBLISH a b").await, ":0");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn demoted_cluster_changes_only_managed_users() {
    let (cluster, _, redis) = start(1, PARTITIONS).await;
    send::<()>(&redis, "ACL SETUSER ada on").await;
    demote(&cluster).await;

    let mut client = Wire::connect(cluster.resp_address(0).parse().unwrap()).await;
    for request in ["ACL SETUSER ada off", "ACL SETUSER bob", "ACL DELUSER ada"] {
        let reply = client.query_failing(request).await;
        assert!(reply.starts_with("-TRYAGAIN this cluster is demoted"), "{request}: {reply}");
    }

    let managed_by = "FlinUser shop/orders".into();
    let managed = PutUserRequest { name: "orders".into(), managed_by, ..Default::default() };
    UsersClient::new(cluster.channel(0)).put_user(managed).await.unwrap();
    assert_eq!(client.query("ACL USERS").await, r#"["ada" "default" "orders"]"#);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn standby_takes_its_users_only_from_its_source_and_from_managers() {
    let (_source, remote, redis) = start(1, PARTITIONS).await;
    let (standby, standby_remote, _) = start_standby_with(1, &[]).await;
    let directory = tempfile::tempdir().unwrap();
    let repository = Repository::new(DirectoryStore::new(directory.path()));
    let mut follower = Follower::new(&repository, None, (&standby_remote, None), directory.path());
    send::<()>(&redis, "ACL SETUSER ada on").await;
    follow_until((&repository, &remote), &mut follower, |_| true);
    assert_role(&standby, 0, "standby").await;

    let mut client = Wire::connect(standby.resp_address(0).parse().unwrap()).await;
    for request in ["SETUSER ada off", "SETUSER bob", "DELUSER ada", "SETUSER default -get"] {
        let reply = client.query_failing(&format!("ACL {request}")).await;
        assert!(reply.starts_with("-TRYAGAIN this cluster is a standby"), "{request}: {reply}");
    }

    let managed = PutUserRequest {
        name: "orders".into(),
        role: "admin".into(),
        passwords: vec!["secret".into()],
        managed_by: "FlinUser shop/orders".into(),
        ..Default::default()
    };
    UsersClient::new(standby.channel(0)).put_user(managed).await.unwrap();

    send::<()>(&redis, "ACL DELUSER ada").await;
    send::<()>(&redis, "ACL SETUSER eve on").await;
    follow_until((&repository, &remote), &mut follower, |_| true);
    assert_eq!(client.query("ACL USERS").await, r#"["default" "eve" "orders"]"#);

    // A password ends the logins of `default`, so another user has to set it.
    client.check_pipeline("AUTH orders secret => OK \n ACL SETUSER default >password => OK").await;
}
