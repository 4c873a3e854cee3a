//! Covers the cases that the browser tests (`console/test`) cannot set up: an upgrade, a node
//! without a console, and the catalog over gRPC.

use std::time::{Duration, Instant};

use flin_proto::admin::catalog_client::CatalogClient;
use flin_proto::admin::{Backlog, GetBacklogRequest};

use super::cluster::{Cluster, TIMEOUT};
use super::place::Place;
use super::version::{Release, Version};

async fn call(cluster: &Cluster, name: &str, body: &str) -> String {
    let head = "HTTP/1.1\r\nHost: node\r\nConnection: close\r\nContent-Type: application/json";
    cluster
        .send_http(
            0,
            format!("POST /api/{name} {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
        )
        .await
}

async fn backlog(cluster: &Cluster) -> Backlog {
    let mut catalog = CatalogClient::new(cluster.channel(0));
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let backlog = catalog.get_backlog(GetBacklogRequest { count: 5 }).await;
        let backlog = backlog.expect("an answer").into_inner();
        if backlog.gaps.is_empty() || Instant::now() > deadline {
            return backlog;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
#[ignore = "needs the last release"]
async fn console_writes_before_the_upgrade_is_finalized() {
    let released = Version::Released(Release::last());
    let mut cluster = Cluster::start_version(released, vec![Place::default()], 2, &[]).await;
    cluster.terminate(0).await;
    cluster.set_version(0, Version::Current);
    cluster.launch(0);
    cluster.redis(0).await;
    cluster.ready().await;

    let change = r#"{"database":3,"shown":[[["TYPE","k"],"none"]],"writes":[["SET","k","v"]]}"#;
    let response = call(&cluster, "key/change", change).await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn node_without_a_console_still_serves_the_backlog_for_flin_top() {
    let cluster = Cluster::start(1, 2, &[("console", "false")]).await;
    assert!(cluster.http(0, "/").await.starts_with("HTTP/1.1 404"));
    assert!(call(&cluster, "overview", "{}").await.starts_with("HTTP/1.1 404"));
    redis::cmd("Q.PUSH")
        .arg("jobs")
        .arg("a")
        .exec_async(&mut cluster.redis(0).await)
        .await
        .unwrap();
    let backlog = backlog(&cluster).await;
    let queues: Vec<_> =
        backlog.queues.iter().map(|queue| (queue.name.as_str(), queue.ready)).collect();
    assert_eq!(queues, [("jobs", 1)]);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn bullmq_queues_are_counted_for_users_who_may_count_their_keys() {
    let cluster = Cluster::start(1, 4, &[]).await;
    let mut redis = cluster.redis(0).await;
    let mut run = async |line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        redis::cmd(words[0]).arg(&words[1..]).exec_async(&mut redis).await.unwrap();
    };

    for line in [
        "XADD bull:mails:events * event added",
        "HSET bull:mails:meta opts.maxLenEvents 10000",
        "SET bull:mails:id 10",
        "RPUSH bull:mails:wait 1 2 3",
        "ZADD bull:mails:prioritized 1 4",
        "RPUSH bull:mails:active 5",
        "ZADD bull:mails:delayed 1 6 2 7",
        "ZADD bull:mails:failed 1 8 2 9 3 10",
        "XADD shop:events * event paid",
    ] {
        run(line).await;
    }

    let queues = backlog(&cluster).await.queues;
    let [queue] = &queues[..] else { panic!("{queues:?}") };
    assert_eq!((queue.name.as_str(), queue.bullmq), ("bull:mails", true));
    assert_eq!([queue.ready, queue.leased, queue.delayed, queue.dead], [4, 1, 2, 3]);

    run("ACL SETUSER default -zcard").await;
    assert_eq!(backlog(&cluster).await.queues, []);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn autoscaler_reads_the_current_backlog_if_it_has_permission() {
    let cluster = Cluster::start(1, 4, &[("console", "false")]).await;
    let mut redis = cluster.redis(0).await;
    let mut run = async |line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        redis::cmd(words[0]).arg(&words[1..]).exec_async(&mut redis).await.unwrap();
    };

    let queue = "/backlog/queues/shop%2Fjobs";
    let group = "/backlog/topics/orders/billing";
    for (line, path, expected) in [
        ("Q.CONFIG shop/jobs shards 3", queue, r#""backlog":0"#),
        ("Q.PUSH shop/jobs VALUES a b c", queue, r#""backlog":3"#),
        ("Q.TAKE shop/jobs", queue, r#""backlog":3"#),
        ("Q.PUSH shop/jobs GROUP ada VALUES a b", queue, r#""backlog":4"#),
        ("Q.CONFIG shop/jobs max-leased 3", queue, r#""backlog":3"#),
        ("Q.CONFIG shop/jobs paused 1", queue, r#""backlog":1"#),
        ("PING", group, "no such topic"),
        ("T.CREATE orders 2", group, r#""backlog":0"#),
        ("T.PUBLISH orders ada n 1", group, r#""backlog":1"#),
        ("T.SEEK orders billing $", group, r#""backlog":0"#),
        ("T.PUBLISH orders eve n 2", group, r#""backlog":1"#),
        ("ACL SETUSER default -q.len", queue, "HTTP/1.1 403"),
        ("ACL SETUSER default >password", group, "HTTP/1.1 401"),
    ] {
        run(line).await;
        let response = cluster.http(0, path).await;
        assert!(response.contains(expected), "after {line}: {response}");
    }
}
