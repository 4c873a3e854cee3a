//! READONLY: reads from replicas that do not lead.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flin_commands::Mode;
use flin_data::slot::{partition_of_key, slot_of};
use flin_storage::ids::PartitionId;
use redis::AsyncCommands;

use super::fake::{Call, PARTITIONS, Port, Store, cluster_ports, open, options};
use super::wire::Wire;

/// How long an answer may take on a machine that is busy with other tests.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A port of the first node, where the second leads the key `a`, which is 1.
async fn follower_of_a(mode: Mode) -> (Arc<Store>, Port, Wire) {
    let store = Store::new();
    store.lead(partition_of_key(b"a", PARTITIONS), Some(2));
    let filler = open(store.node(2), options(&store, Mode::Proxy)).await;
    assert_eq!(Wire::connect(filler.address).await.ask("SET a 1").await, "OK");
    let port = open(store.node(1), options(&store, mode)).await;
    let wire = Wire::connect(port.address).await;
    (store, port, wire)
}

/// How many runs of reads were answered by replicas that do not lead.
fn replica_reads(store: &Store) -> usize {
    let calls = store.calls.lock().unwrap();
    calls.iter().filter(|call| matches!(call, Call::ReplicaReads(..))).count()
}

#[tokio::test]
async fn follower_answers_after_readonly_and_says_moved_again_after_readwrite() {
    let (store, _port, mut wire) = follower_of_a(Mode::Redirect).await;
    let moved = format!("-MOVED {} node-2.example:6384", slot_of(b"a"));
    assert_eq!(wire.ask("GET a").await, moved);
    assert_eq!(wire.ask("READONLY").await, "OK");
    assert_eq!(wire.ask("GET a").await, "\"1\"");
    assert_eq!(wire.ask("MGET a {a}b").await, "[\"1\" nil]");
    assert_eq!(wire.ask("EXISTS a").await, ":1");
    assert_eq!(wire.ask("SET a 2").await, moved, "only leaders write");
    assert_eq!(wire.ask("GET a").await, "\"1\"");
    store.replicas_are_young.store(false, Ordering::SeqCst);
    assert_eq!(wire.ask("GET a").await, moved, "the replica may be too old");
    store.replicas_are_young.store(true, Ordering::SeqCst);
    for end in ["READWRITE", "RESET"] {
        wire.ask("READONLY").await;
        assert_eq!(wire.ask("GET a").await, "\"1\"");
        wire.ask(end).await;
        assert_eq!(wire.ask("GET a").await, moved, "{end}");
    }
}

#[tokio::test]
async fn connection_to_the_proxy_sees_its_own_writes_after_readonly() {
    let (store, _port, mut wire) = follower_of_a(Mode::Proxy).await;
    assert_eq!(wire.ask("GET a").await, "\"1\"");
    assert_eq!(replica_reads(&store), 0, "nobody has asked for it");
    wire.ask("READONLY").await;
    assert_eq!(wire.ask("GET a").await, "\"1\"");
    assert_eq!(replica_reads(&store), 1);
    wire.send("INCR a\r\nGET a\r\n").await;
    for expected in [":2", "\"2\""] {
        assert_eq!(super::wire::shown(&wire.reply().await.unwrap()), expected);
    }
    assert_eq!(replica_reads(&store), 1, "the replica may not have what was just written");
    store.replicas_are_young.store(false, Ordering::SeqCst);
    assert_eq!(wire.ask("GET a").await, "\"2\"", "the leader answers where no replica can");
}

#[tokio::test]
async fn topology_shows_replicas_to_those_who_read_from_them() {
    let store = Store::new();
    (0..PARTITIONS).for_each(|p| store.lead(PartitionId(p), Some(u64::from(p / 4) + 1)));
    let port = open(store.node(1), options(&store, Mode::Proxy)).await;
    let mut wire = Wire::connect(port.address).await;
    let node = |id: u64| format!("[\"node-{id}.example\" :6384 \"{id:040x}\" []]");
    let [one, two, three] = [1, 2, 3].map(node);
    let plain = format!("[[:0 :8191 {one}] [:8192 :16383 {two}]]");
    assert_eq!(wire.ask("CLUSTER SLOTS").await, plain);
    assert!(!wire.ask("CLUSTER SHARDS").await.contains("replica\""));
    wire.ask("READONLY").await;
    // Whoever takes a node for what it is called first knows both leaders.
    let shown = format!(
        "[[:0 :0 {one}] [:8192 :8192 {two}] [:1 :8191 {one} {two} {three}] [:8193 :16383 {two} {one} {three}]]"
    );
    assert_eq!(wire.ask("CLUSTER SLOTS").await, shown);
    let shards = wire.ask("CLUSTER SHARDS").await;
    assert_eq!(shards.matches("\"master\"").count(), 4, "{shards}");
    assert_eq!(shards.matches("\"replica\"").count(), 4, "{shards}");
    wire.ask("READWRITE").await;
    assert_eq!(wire.ask("CLUSTER SLOTS").await, plain);
    let port = open(store.node(1), options(&store, Mode::Redirect)).await;
    assert_eq!(Wire::connect(port.address).await.ask("CLUSTER SLOTS").await, shown);
}

#[tokio::test]
async fn a_cluster_client_finds_the_replicas_and_still_counts_every_key() {
    let (store, ports) = cluster_ports().await;
    let url = format!("redis://{}/", ports[0].address);
    let builder = redis::cluster::ClusterClient::builder([url]).response_timeout(TIMEOUT);
    let replicas = redis::cluster_read_routing::RandomReplicaStrategy;
    let client = builder.read_routing_strategy(replicas).build().unwrap();
    let mut connection = client.get_async_connection().await.unwrap();
    for i in 0..100 {
        let _: () = connection.set(format!("key:{i}"), i).await.unwrap();
        let value: i64 = connection.get(format!("key:{i}")).await.unwrap();
        assert_eq!(value, i);
    }
    assert!(replica_reads(&store) > 0);
    let size: i64 = redis::cmd("DBSIZE").query_async(&mut connection).await.unwrap();
    assert_eq!(size, 100);
}
