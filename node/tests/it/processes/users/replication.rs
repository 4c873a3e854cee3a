//! Tests users across several nodes, and on a node that has lost contact with the others.

use std::fs;

use flin_proto::admin::RecoverRequest;
use flin_proto::admin::admin_client::AdminClient;
use futures::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{
    PASSWORD, authenticated_request, basic_auth_header, connect, expect, log_in, set_user,
    wait_for_reply, with_user,
};
use crate::processes::cluster::{CLUSTER_ID, Cluster};

/// Restarts a node with each of `settings` pointing to a file that contains `PASSWORD`, and waits
/// until the node is listening.
async fn launch_with_passwords(cluster: &mut Cluster, node: usize, settings: &[&'static str]) {
    let file = cluster.data(node).with_file_name("password");
    fs::write(&file, PASSWORD).unwrap();
    settings.iter().for_each(|setting| cluster.set(node, setting, file.display().to_string()));
    cluster.launch(node);
    cluster.redis(node).await;
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn changes_reach_every_node_and_close_connections_there() {
    // With four nodes, one node has no replica of the meta group.
    let cluster = Cluster::start(4, 1, &[]).await;
    let cluster = &cluster;
    let add_password = async |node| {
        set_user(&mut connect(cluster, node).await, &format!("ada on role:read >p{node}")).await;
    };
    join_all((0..4).map(add_password)).await;
    let mut admin = connect(cluster, 0).await;
    for node in 0..4 {
        log_in(cluster, 0, "ada", &format!("p{node}")).await;
    }

    let everywhere =
        |password| join_all((0..4).map(move |node| log_in(cluster, node, "ada", password)));
    let old = everywhere("p0").await;
    let mut new = everywhere("p1").await;
    set_user(&mut admin, "ada resetpass >p1").await;
    for (mut old, new) in old.into_iter().zip(&mut new) {
        assert_eq!(old.reply().await, None);
        expect(new, "PING => PONG").await;
    }

    set_user(&mut admin, "ada off").await;
    for mut new in new {
        assert_eq!(new.reply().await, None);
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn node_that_missed_a_revocation_admits_only_built_in_users() {
    let mut cluster = Cluster::start(3, 1, &[]).await;
    let mut admin = connect(&cluster, 0).await;
    for user in ["ada", "bob"] {
        set_user(&mut admin, &format!("{user} on >{PASSWORD} role:admin")).await;
        log_in(&cluster, 2, user, PASSWORD).await;
    }

    cluster.terminate(2).await;
    set_user(&mut admin, "ada off").await;
    cluster.kill(0);
    cluster.kill(1);

    launch_with_passwords(&mut cluster, 2, &["operator-password-file", "client-password-file"])
        .await;
    let mut client = connect(&cluster, 2).await;
    expect(&mut client, "AUTH ada s3cret => -TRYAGAIN\nPING => -NOAUTH\nAUTH s3cret => OK").await;

    let cluster_id = CLUSTER_ID.into();
    let lost_node_ids = vec![1, 2];
    let survey = RecoverRequest { cluster_id, lost_node_ids, accept_data_loss: false };
    AdminClient::new(cluster.channel(2))
        .recover(authenticated_request("flin-operator", survey))
        .await
        .unwrap();

    cluster.launch(0);
    cluster.launch(1);
    wait_for_reply(&mut client, "AUTH bob s3cret", "OK").await;
    wait_for_reply(&mut client, "AUTH ada s3cret", "-WRONGPASS").await;
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn majority_without_a_meta_leader_does_not_bring_a_node_up_to_date() {
    // The meta group's replicas are on the first three of the five nodes.
    let mut cluster = Cluster::start(5, 1, &[]).await;
    set_user(&mut connect(&cluster, 0).await, &format!("ada on >{PASSWORD}")).await;
    log_in(&cluster, 4, "ada", PASSWORD).await;

    cluster.terminate(4).await;
    cluster.kill(0);
    cluster.kill(1);
    cluster.launch(4);
    cluster.redis(4).await;
    let mut client = connect(&cluster, 4).await;
    expect(&mut client, "AUTH ada s3cret => -TRYAGAIN").await;

    cluster.launch(0);
    wait_for_reply(&mut client, "AUTH ada s3cret", "OK").await;
}

#[tokio::test]
#[ignore = "long: a node counts as cut off after about 13 seconds"]
async fn isolated_node_closes_user_connections() {
    let cluster = Cluster::start(3, 1, &[]).await;
    let mut admin = connect(&cluster, 0).await;
    set_user(&mut admin, &format!("ada on >{PASSWORD}")).await;
    let mut ada = log_in(&cluster, 0, "ada", PASSWORD).await;
    (1..3).for_each(|node| cluster.suspend(node));
    assert_eq!(ada.reply().await, None);
    expect(&mut admin, "AUTH ada s3cret => -TRYAGAIN").await;
    (1..3).for_each(|node| cluster.resume(node));
    log_in(&cluster, 0, "ada", PASSWORD).await;
}

async fn status_of_metrics(cluster: &Cluster, user: &str) -> String {
    let mut stream = TcpStream::connect(&cluster.addresses(0)[2]).await.unwrap();
    let request =
        format!("GET /metrics HTTP/1.0\r\nAuthorization: {}\r\n\r\n", basic_auth_header(user));
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response.split(' ').nth(1).unwrap().to_owned()
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn password_files_enable_authentication_on_an_open_node_and_its_metrics() {
    let (mut cluster, mut admin, _) = with_user("+ping").await;
    set_user(&mut admin, "default nopass -flushall").await;
    cluster.kill(0);
    cluster.set(0, "http-auth", "true".into());
    launch_with_passwords(&mut cluster, 0, &["client-password-file", "metrics-password-file"])
        .await;
    cluster.ready().await;
    log_in(&cluster, 0, "ada", PASSWORD).await;
    let mut admin = connect(&cluster, 0).await;
    expect(&mut admin, "AUTH any => -WRONGPASS\nAUTH s3cret => OK\nFLUSHALL => -NOPERM").await;
    expect(&mut admin, "ACL SETUSER default off => OK").await;

    assert!(cluster.http(0, "/healthz").await.starts_with("HTTP/1.1 200"));
    assert!(cluster.http(0, "/metrics").await.starts_with("HTTP/1.1 401"));
    for (user, status) in
        [("flin-metrics", "200"), ("ada", "403"), ("default", "401"), ("flin-operator", "401")]
    {
        assert_eq!(status_of_metrics(&cluster, user).await, status, "{user}");
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn connections_follow_the_unordered_flag_of_their_user_unless_they_override_it() {
    let (_cluster, mut admin, mut ada) = with_user("role:read unordered").await;
    assert!(admin.query("ACL GETUSER ada").await.contains("unordered"));
    assert!(admin.query("ACL LIST").await.contains("user ada on unordered #"));
    assert!(ada.query("CLIENT INFO").await.contains("unordered=1"));

    let login = format!("AUTH ada {PASSWORD}");
    assert_eq!(ada.query("CLIENT UNORDERED OFF").await, "OK");
    assert!(ada.query("CLIENT INFO").await.contains("unordered=0"));
    assert_eq!(ada.query("RESET").await, "RESET");
    assert_eq!(ada.query(&login).await, "OK");
    assert!(ada.query("CLIENT INFO").await.contains("unordered=1"));

    set_user(&mut admin, "ada ordered").await;
    wait_for_reply(&mut ada, "CLIENT INFO", "unordered=0").await;
}
