//! Tests both ports with the widely used `redis` client library.

use std::collections::BTreeSet;
use std::time::Duration;

use flin_commands::Mode;
use redis::AsyncCommands;
use redis::aio::MultiplexedConnection;

use super::ports::{cluster_ports, open_with, password, proxy};
use crate::test_cluster::{Layout, TestCluster};

/// The response timeout. The library's default is too short for a host that is busy with other
/// tests.
const TIMEOUT: Duration = Duration::from_secs(60);

async fn connect(url: String) -> redis::RedisResult<MultiplexedConnection> {
    let config = redis::AsyncConnectionConfig::new().set_response_timeout(Some(TIMEOUT));
    redis::Client::open(url)?.get_multiplexed_async_connection_with_config(&config).await
}

#[tokio::test]
async fn a_plain_client_works_in_both_protocols() {
    let (_cluster, port) = proxy().await;
    for protocol in ["resp2", "resp3"] {
        let url = format!("redis://{}/0?protocol={protocol}", port.address);
        let mut client = connect(url).await.unwrap();
        let _: () = client.set("a", "1").await.unwrap();
        let _: () = client.mset(&[("x", "1"), ("y", "2"), ("z", "3")]).await.unwrap();
        let values: Vec<Option<String>> = client.mget(&["x", "none", "z"]).await.unwrap();
        assert_eq!(values, [Some("1".into()), None, Some("3".into())]);
        let sum: i64 = client.incr("a", 41).await.unwrap();
        assert_eq!(sum, 42);
        let ttl: i64 = client.ttl("a").await.unwrap();
        assert_eq!(ttl, -1);
        let gone: Option<String> = client.get("gone").await.unwrap();
        assert_eq!(gone, None);

        let mut found = BTreeSet::new();
        let mut keys = client.scan::<String>().await.unwrap();
        while let Some(key) = keys.next_item().await {
            found.insert(key.unwrap());
        }
        assert_eq!(found, ["a", "x", "y", "z"].map(String::from).into());
        drop(keys);

        let (ok, size): (String, i64) =
            redis::pipe().cmd("FLUSHALL").cmd("DBSIZE").query_async(&mut client).await.unwrap();
        assert_eq!((ok.as_str(), size), ("OK", 0));
    }
}

#[tokio::test]
async fn a_plain_client_authenticates_by_its_url() {
    let cluster = TestCluster::start(Layout::ONE_NODE).await;
    for mode in [Mode::Proxy, Mode::Redirect] {
        let port = open_with(&cluster, 1, mode, |options| options.auth = password("s3cret")).await;
        let mut client = connect(format!("redis://:s3cret@{}", port.address)).await.unwrap();
        let pong: String = client.ping().await.unwrap();
        assert_eq!(pong, "PONG");
        let wrong = connect(format!("redis://:wrong@{}/", port.address)).await;
        assert!(wrong.is_err());
    }
}

#[tokio::test]
async fn a_cluster_client_routes_itself_and_follows_the_leader() {
    let (cluster, ports) = cluster_ports().await;
    let url = format!("redis://{}/", ports[0].address);
    let client =
        redis::cluster::ClusterClient::builder([url]).response_timeout(TIMEOUT).build().unwrap();
    let mut connection = client.get_async_connection().await.unwrap();
    for i in 0..100 {
        let _: () = connection.set(format!("key:{i}"), i).await.unwrap();
    }

    // Move the leadership of every partition. The client learns about it from `MOVED` errors.
    cluster.lead([2, 3, 1, 2, 3, 1, 2, 3]).await;
    for i in 0..100 {
        let value: i64 = connection.incr(format!("key:{i}"), 1).await.unwrap();
        assert_eq!(value, i + 1);
    }
    let values: Vec<i64> =
        connection.mget((0..100).map(|i| format!("key:{i}")).collect::<Vec<_>>()).await.unwrap();
    assert_eq!(values, (1..=100).collect::<Vec<_>>());

    let size: i64 = redis::cmd("DBSIZE").query_async(&mut connection).await.unwrap();
    assert_eq!(size, 100);
    let _: () = redis::cmd("FLUSHALL").query_async(&mut connection).await.unwrap();
    let size: i64 = redis::cmd("DBSIZE").query_async(&mut connection).await.unwrap();
    assert_eq!(size, 0);
}
