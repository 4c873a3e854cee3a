//! Tests that what a cluster client does on each primary is complete, or fails, when slots move.

use std::collections::BTreeSet;
use std::sync::Arc;

use flin_commands::Mode;
use flin_data::slot::slot_of;
use flin_resp::Value;

use super::ports::{Port, open};
use super::wire::{Wire, converse, shown};
use crate::test_cluster::{Layout, TestCluster, key_in};

const KEYS: usize = 300;
const SPREAD: [u64; 8] = [1, 2, 3, 1, 2, 3, 1, 2];

/// Starts a cluster with [`KEYS`] keys, and returns port 6384 and port 6380 of node 1.
async fn start(layout: Layout) -> (Arc<TestCluster>, Port, Port) {
    let cluster = TestCluster::start(layout).await;
    let redirecting = open(&cluster, 1, Mode::Redirect).await;
    let proxy = open(&cluster, 1, Mode::Proxy).await;
    let pairs: String = (0..KEYS).map(|number| format!(" key:{number} 1")).collect();
    converse(proxy.address, &format!("MSET{pairs} => OK")).await;
    (cluster, redirecting, proxy)
}

/// Reads one page on a new connection, adds its keys to `found`, and returns the next cursor.
async fn scan_page(port: &Port, cursor: &str, found: &mut Vec<String>) -> String {
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("SCAN {cursor} COUNT 20\r\n")).await;
    let Some(Value::Array(page)) = wire.reply().await else { panic!("a page is an array") };
    let [next, Value::Array(keys)] = &page[..] else { panic!("{page:?} is no page") };
    found.extend(keys.iter().map(shown));
    shown(next).replace('"', "")
}

async fn finish_scan(port: &Port, cursor: &str, found: &mut Vec<String>) {
    let mut cursor = scan_page(port, cursor, found).await;
    while cursor != "0" {
        cursor = scan_page(port, &cursor, found).await;
    }
}

fn distinct(keys: Vec<String>) -> usize {
    keys.into_iter().collect::<BTreeSet<_>>().len()
}

#[tokio::test]
async fn scan_stays_complete_when_slots_move_away() {
    let (cluster, port, _) = start(Layout::MANY_GROUPS).await;
    let mut found = Vec::new();
    let cursor = scan_page(&port, "0", &mut found).await;

    cluster.lead(SPREAD).await;
    finish_scan(&port, &cursor, &mut found).await;
    assert_eq!(distinct(found), KEYS);

    // New scans divide the keys between the primaries.
    let mut found = Vec::new();
    for node in 1..=3 {
        finish_scan(&open(&cluster, node, Mode::Redirect).await, "0", &mut found).await;
    }
    assert_eq!((found.len(), distinct(found)), (KEYS, KEYS));
}

#[tokio::test]
async fn cursor_of_another_process_continues_over_all_slots() {
    let (_cluster, port, proxy) = start(Layout { leaders: SPREAD, ..Layout::MANY_GROUPS }).await;
    let mut found = Vec::new();
    let cursor = scan_page(&proxy, "0", &mut found).await;

    // Replace the low bits with a tag that the node does not use.
    let own: u64 = scan_page(&port, "0", &mut Vec::new()).await.parse().unwrap();
    let foreign = (cursor.parse::<u64>().unwrap() & !0xfff) | ((own & 0xfff) ^ 1);
    finish_scan(&port, &foreign.to_string(), &mut found).await;
    assert_eq!(distinct(found), KEYS);
}

#[tokio::test]
async fn older_connection_is_told_once_that_slots_have_moved() {
    let (cluster, port, _) = start(Layout::MANY_GROUPS).await;
    let mut wires = Vec::new();
    for _ in 0..6 {
        let mut wire = Wire::connect(port.address).await;
        assert_eq!(wire.query("DBSIZE").await, format!(":{KEYS}"));
        wires.push(wire);
    }

    cluster.lead(SPREAD).await;
    let mut refreshed = wires.pop().unwrap();
    let requests = ["SCAN 0", "SCAN 00", "KEYS *", "DBSIZE", "INFO keyspace"];
    for (wire, request) in wires.iter_mut().zip(requests) {
        assert!(!wire.query("INFO").await.starts_with('-'));
        let reply = wire.query(request).await;
        assert!(reply.starts_with("-CLUSTERDOWN slots have moved"), "{request}: {reply}");
        assert!(!wire.query(request).await.starts_with('-'), "{request}");
    }

    // A client that repeats its scan without a refresh must still find every key.
    let found =
        async |wire: &mut Wire| wire.query("SCAN 0 COUNT 1000").await.matches("key:").count();
    assert_eq!(found(&mut wires[0]).await, KEYS);

    refreshed.query("CLUSTER SLOTS").await;
    let own_keys = found(&mut refreshed).await;
    assert!(own_keys < KEYS);
    assert_eq!(refreshed.query("DBSIZE").await, format!(":{own_keys}"));
}

#[tokio::test]
async fn former_leader_of_the_only_group_answers_like_a_replica() {
    let (cluster, port, proxy) = start(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    let mut subscriber = Wire::connect(port.address).await;
    subscriber.query("SSUBSCRIBE news").await;

    cluster.lead([2; 8]).await;
    assert_eq!(wire.query("DBSIZE").await, format!(":{KEYS}"));
    let mut found = Vec::new();
    finish_scan(&port, "0", &mut found).await;
    assert_eq!(found.len(), KEYS);

    converse(proxy.address, "SPUBLISH news hello => :1").await;
    assert_eq!(shown(&subscriber.reply().await.unwrap()), r#"["smessage" "news" "hello"]"#);
}

#[tokio::test]
async fn subscriber_gets_the_events_of_its_shard_or_is_disconnected() {
    let (cluster, port, proxy) = start(Layout { leaders: SPREAD, ..Layout::MANY_GROUPS }).await;
    let mut writer = Wire::connect(proxy.address).await;
    let mut subscriber = Wire::connect(port.address).await;
    subscriber.query("SUBSCRIBE __keyevent@0__:set").await;

    // The test cluster does not connect its brokers, so publish the events as messages.
    let event = |partition| format!("PUBLISH __keyevent@0__:set {}", key_in(partition));
    assert_eq!(writer.query(&event(1)).await, ":0");
    assert_eq!(writer.query(&event(0)).await, ":1");
    assert!(shown(&subscriber.reply().await.unwrap()).contains(&key_in(0)));

    cluster.lead([2, 2, 3, 1, 2, 3, 1, 2]).await;
    assert_eq!(writer.query(&event(0)).await, ":0");
    assert_eq!(subscriber.reply().await, None);
}

#[tokio::test]
async fn shard_channel_follows_its_slot() {
    let (cluster, port, proxy) = start(Layout::MANY_GROUPS).await;
    let [staying, moving] = [0, 1].map(key_in);
    let mut subscriber = Wire::connect(port.address).await;
    let mut unaffected = Wire::connect(proxy.address).await;
    for channel in [&staying, &moving] {
        subscriber.query(&format!("SSUBSCRIBE {channel}")).await;
        unaffected.query(&format!("SSUBSCRIBE {channel}")).await;
    }

    cluster.lead(SPREAD).await;
    let notice = shown(&subscriber.reply().await.unwrap());
    assert_eq!(notice, format!(r#"["sunsubscribe" "{moving}" :1]"#));
    let script = format!("SPUBLISH {staying} x => :2\nSPUBLISH {moving} x => :1");
    converse(proxy.address, &script).await;

    let slot = slot_of(moving.as_bytes());
    let script = format!("SSUBSCRIBE {moving} => -MOVED {slot} node-2.example:6384");
    converse(port.address, &script).await;
}

#[tokio::test]
async fn only_a_node_without_slots_is_a_replica_where_nodes_have_one_role() {
    let layout = Layout { leaders: [1, 1, 1, 1, 2, 2, 2, 2], ..Layout::MANY_GROUPS };
    let (_cluster, port, _) = start(layout).await;
    let mut wire = Wire::connect(port.address).await;

    let reply = wire.query("CLUSTER NODES").await.replace("myself,", "").replace(",fail", "");
    let mut roles = Vec::new();
    for line in reply.trim_matches('"').split_terminator("\\n") {
        let fields: Vec<_> = line.split(' ').map(|field| field.trim_start_matches('0')).collect();
        roles.push([fields[0], fields[2], fields[3]].join(" "));
    }
    assert_eq!(roles, ["1 master -", "2 master -", "3 slave 1"]);

    for (library, replicas) in [("redis-py", 4), ("ioredis", 1), ("node-redis(app)", 1)] {
        wire.query(&format!("CLIENT SETINFO LIB-NAME {library}")).await;
        let shards = wire.query("CLUSTER SHARDS").await;
        assert_eq!(shards.matches("\"replica\"").count(), replicas, "{library}: {shards}");
    }
}

#[tokio::test]
async fn library_can_be_loaded_and_deleted_on_every_primary() {
    let (_cluster, port, proxy) = start(Layout::ONE_NODE).await;
    let load = |result| {
        let register = format!("redis.register_function('f', function() return {result} end)");
        format!(r##"FUNCTION LOAD "#!lua name=lib\n{register}""##)
    };
    let first = load(1);
    let other = load(2);
    let exists = "-ERR Library 'lib' already exists";

    converse(port.address, &format!("{first} => \"lib\"\n{first} => \"lib\"")).await;
    converse(port.address, &format!("{other} => {exists}")).await;
    converse(proxy.address, &format!("{first} => {exists}")).await;
    converse(port.address, "FUNCTION DELETE lib => OK\nFUNCTION DELETE lib => OK").await;
    converse(proxy.address, "FUNCTION DELETE lib => -ERR Library not found").await;
}

#[tokio::test]
async fn program_that_probes_the_proxy_port_finds_a_single_server() {
    let (_cluster, _, proxy) = start(Layout::ONE_NODE).await;
    let disabled = "-ERR This instance has cluster support disabled";
    let mut wire = Wire::connect(proxy.address).await;
    assert_eq!(wire.query("CLUSTER INFO").await, disabled);

    for request in ["CLUSTER SLOTS", "CLUSTER SHARDS", "CLUSTER NODES"] {
        wire.query("SELECT 0").await;
        assert!(!wire.query(request).await.starts_with('-'), "{request}");
        wire.query("SELECT 1").await;
        assert_eq!(wire.query(request).await, disabled, "{request}");
    }
}
