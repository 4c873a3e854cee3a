//! Tests `READONLY`, which allows reads from followers.

use std::sync::Arc;
use std::time::Duration;

use flin_commands::Mode;
use flin_data::operation::Read;
use flin_data::slot::slot_of;
use flin_dispatch::keyspace::Keyspace;
use flin_groups::STALENESS_MAX;
use flin_groups::routing::requests::Route;
use redis::AsyncCommands;

use super::ports::{Port, cluster_ports, open};
use super::wire::{Wire, converse, shown};
use crate::test_cluster::{Layout, TestCluster, partition, wait_until};

/// The response timeout. It allows for a host that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a cluster in which node 1 leads the key `a` and node 2's replica knows that `a` is 1.
/// Returns the cluster, a port on each of those nodes, and a connection to node 2.
async fn follower_of_a(mode: Mode) -> (Arc<TestCluster>, [Port; 2], Wire) {
    let cluster = TestCluster::start(Layout::ONE_GROUP).await;
    let ports = [open(&cluster, 1, Mode::Proxy).await, open(&cluster, 2, mode).await];
    converse(ports[0].address, "SET a 1 => OK").await;
    wait_until_fresh(&cluster).await;
    let wire = Wire::connect(ports[1].address).await;
    (cluster, ports, wire)
}

/// Waits until node 2 answers reads without contacting its leader. The first successful read may
/// only have waited for the freshness check, so a second read confirms that the check has finished.
async fn wait_until_fresh(cluster: &TestCluster) {
    let route = Route { forward: false, stale_reads: true };
    let keyspace = Keyspace { route, ..Keyspace::new(&cluster.node(2).services) };
    for _ in 0..2 {
        wait_until(async || keyspace.read(Read::Get { key: "a".into() }).await.is_ok()).await;
    }
}

#[tokio::test]
async fn follower_serves_reads_after_readonly_and_returns_moved_after_readwrite() {
    let (cluster, _ports, mut wire) = follower_of_a(Mode::Redirect).await;
    let moved = format!("-MOVED {} node-1.example:6384", slot_of(b"a"));
    wire.query("CLIENT SETINFO LIB-NAME test").await;
    assert_eq!(wire.query("GET a").await, moved);
    assert_eq!(wire.query("READONLY").await, "OK");
    assert_eq!(wire.query("GET a").await, "\"1\"");
    assert_eq!(wire.query("MGET a {a}b").await, "[\"1\" nil]");
    assert_eq!(wire.query("EXISTS a").await, ":1");
    assert_eq!(wire.query("SET a 2").await, moved, "only leaders write");
    assert_eq!(wire.query("GET a").await, "\"1\"");

    cluster.network.hold_messages_to(2);
    cluster.clock.suspend_for(2 * STALENESS_MAX);
    assert_eq!(wire.query("GET a").await, moved, "the replica may be too old");

    cluster.network.heal();
    wait_until_fresh(&cluster).await;
    for end in ["READWRITE", "RESET"] {
        wire.query("READONLY").await;
        assert_eq!(wire.query("GET a").await, "\"1\"");
        wire.query(end).await;
        assert_eq!(wire.query("GET a").await, moved, "{end}");
    }
}

#[tokio::test]
async fn client_without_a_library_name_reads_current_data_from_a_follower() {
    let (cluster, [leader, _follower], mut wire) = follower_of_a(Mode::Redirect).await;
    cluster.network.hold_messages_to(2);
    converse(leader.address, "SET a 2 => OK").await;

    wire.query("READONLY").await;
    assert_eq!(wire.query("GET a").await, "\"2\"");
    assert_eq!(wire.query("MGET a {a}b").await, "[\"2\" nil]");
    assert!(wire.query("SET a 3").await.starts_with("-MOVED"));

    wire.query("CLIENT SETINFO LIB-NAME test").await;
    assert_eq!(wire.query("GET a").await, "\"1\"");
}

#[tokio::test]
async fn connection_to_the_proxy_sees_its_own_writes_after_readonly() {
    let (cluster, [leader, follower], mut wire) = follower_of_a(Mode::Proxy).await;
    // Keep the replica at the value 1, so that each reply shows which node answered.
    cluster.network.hold_messages_to(2);
    converse(leader.address, "SET a 2 => OK").await;
    assert_eq!(wire.query("GET a").await, "\"2\"", "nobody has asked for the replica");
    wire.query("READONLY").await;
    assert_eq!(wire.query("GET a").await, "\"1\"");

    wire.send("INCR a\r\nGET a\r\n").await;
    for expected in [":3", "\"3\""] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }

    let mut other = Wire::connect(follower.address).await;
    other.query("READONLY").await;
    assert_eq!(other.query("GET a").await, "\"1\"", "this connection has written nothing");
    cluster.clock.suspend_for(2 * STALENESS_MAX);
    assert_eq!(other.query("GET a").await, "\"3\"", "the leader answers where no replica can");
}

#[tokio::test]
async fn topology_shows_replicas_to_clients_that_read_from_them() {
    let layout = Layout { leaders: [1, 1, 1, 1, 2, 2, 2, 2], ..Layout::MANY_GROUPS };
    let cluster = TestCluster::start(layout).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    let mut wire = Wire::connect(port.address).await;
    let node = |id: u64| format!("[\"node-{id}.example\" :6384 \"{id:040x}\" []]");
    let [one, two, three] = [1, 2, 3].map(node);
    let plain = format!("[[:0 :8191 {one}] [:8192 :16383 {two}]]");
    assert_eq!(wire.query("CLUSTER SLOTS").await, plain);
    assert!(!wire.query("CLUSTER SHARDS").await.contains("replica\""));

    wire.query("READONLY").await;
    // Each leader is first listed alone, so that a client that assigns a node's role on first
    // mention recognizes both leaders.
    let shown = format!(
        "[[:0 :0 {one}] [:8192 :8192 {two}] [:1 :8191 {one} {two} {three}] [:8193 :16383 {two} \
         {one} {three}]]"
    );
    assert_eq!(wire.query("CLUSTER SLOTS").await, shown);
    let shards = wire.query("CLUSTER SHARDS").await;
    assert_eq!(shards.matches("\"master\"").count(), 4, "{shards}");
    assert_eq!(shards.matches("\"replica\"").count(), 4, "{shards}");

    wire.query("READWRITE").await;
    assert_eq!(wire.query("CLUSTER SLOTS").await, plain);
    let port = open(&cluster, 1, Mode::Redirect).await;
    assert_eq!(Wire::connect(port.address).await.query("CLUSTER SLOTS").await, shown);
}

#[tokio::test]
async fn a_cluster_client_finds_the_replicas_and_still_counts_every_key() {
    let (_cluster, ports) = cluster_ports().await;
    let url = format!("redis://{}/", ports[0].address);
    let builder = redis::cluster::ClusterClient::builder([url]).response_timeout(TIMEOUT);
    let replicas = redis::cluster_read_routing::RandomReplicaStrategy;
    let client = builder.read_routing_strategy(replicas).build().unwrap();
    let mut connection = client.get_async_connection().await.unwrap();
    for i in 0..100 {
        let _: () = connection.set(format!("key:{i}"), i).await.unwrap();
    }

    // Only this key is read at this point, so any `GET` that a node other than its leader answered
    // must have been served by a replica.
    let leader = usize::from(partition("key:0").0 % 3);
    let has_answered = |port: &Port| {
        port.stats.commands().any(|counts| counts.name == "get" && counts.calls > counts.errors)
    };
    wait_until(async || {
        let _: Option<i64> = connection.get("key:0").await.unwrap();
        (0..3).any(|node| node != leader && has_answered(&ports[node]))
    })
    .await;

    for i in 0..100_i64 {
        // Retry, because a replica may not have the latest writes yet.
        wait_until(async || {
            let value: Option<i64> = connection.get(format!("key:{i}")).await.unwrap();
            value == Some(i)
        })
        .await;
    }

    let size: i64 = redis::cmd("DBSIZE").query_async(&mut connection).await.unwrap();
    assert_eq!(size, 100);
}

#[tokio::test]
async fn library_that_probes_for_a_cluster_finds_one_only_on_the_cluster_port() {
    let cluster = TestCluster::start(Layout::ONE_NODE).await;
    let plain = open(&cluster, 1, Mode::Proxy).await;
    let redirecting = open(&cluster, 1, Mode::Redirect).await;

    for (port, library, is_rejected) in [
        (&plain, "rueidis", true),
        (&plain, "valkey(cache_v1)", true),
        (&plain, "valkey-py", false),
        (&redirecting, "rueidis", false),
    ] {
        let mut wire = Wire::connect(port.address).await;
        assert_eq!(wire.query(&format!("CLIENT SETINFO LIB-NAME {library}")).await, "OK");
        for request in ["CLUSTER SLOTS", "CLUSTER SHARDS"] {
            let reply = wire.query(request).await;
            let expected = if is_rejected { "-ERR This instance has cluster support" } else { "[" };
            assert!(reply.starts_with(expected), "{library}: {reply}");
        }
    }
}
