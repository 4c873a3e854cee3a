use std::sync::Arc;

use flin_commands::Mode;
use flin_dispatch::client_memory::ClientMemory;
use flin_groups::routing::cluster_view::DiskSpace;

use super::ports::{follower, open, proxy, proxy_with};
use super::wire::{Wire, shown};
use crate::test_cluster::{Layout, TestCluster, key_in, partition};

/// Two keys in different partitions.
const A: &str = "a";
const B: &str = "b";

const FULL_DISK: DiskSpace =
    DiskSpace { total: 1 << 30, free: 1 << 10, is_short: true, reserve: 0 };
const NO_SPACE: &str = "-OOM command not allowed: the disk of node node-1 is nearly full; delete \
                        keys, or give the nodes larger disks";

#[tokio::test]
async fn a_read_sees_the_writes_before_it_and_none_after_it() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("SET a 1\r\nGET a\r\nINCR a\r\nMGET a b\r\nDEL a\r\nGET a\r\n").await;
    for expected in ["OK", "\"1\"", ":2", "[\"2\" nil]", ":1", "nil"] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
}

#[tokio::test]
async fn leader_reads_without_raft_messages_unless_a_write_comes_first() {
    let cluster = TestCluster::start(Layout::ONE_GROUP).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("SET a 1").await, "OK");
    assert_eq!(wire.query("SET b 2").await, "OK");

    // Hold back the followers' Raft messages, as a slow sync would.
    cluster.network.hold_messages_to(1);
    assert_eq!(wire.query("GET a").await, "\"1\"");
    wire.send("GET a\r\nINCR a\r\nGET a\r\nGET b\r\nSTRLEN b\r\n").await;
    cluster.network.heal();
    for expected in ["\"1\"", ":2", "\"2\"", "\"2\"", ":1"] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
}

#[tokio::test]
async fn worker_that_pops_a_key_name_sees_the_earlier_writes_of_the_pipeline() {
    let (cluster, second) = follower(Layout::ONE_GROUP).await;
    let first = open(&cluster, 1, Mode::Proxy).await;
    assert_ne!(partition(A), partition(B));
    for (producing, working) in [(&first, &second), (&second, &first)] {
        let mut producer = Wire::connect(producing.address).await;
        let mut worker = Wire::connect(working.address).await;
        // Writes and reads of `a` alternate, so a push that did not wait for them would arrive too
        // early.
        let script = r#"
            SET a 1 => OK
            GET a => "1"
            INCR a => :2
            STRLEN a => :1
            SET a stored => OK
            RPUSH b a => :1
        "#;
        for _ in 0..10 {
            worker.send("BLPOP b 0\r\nGETDEL a\r\n").await;
            producer.check_pipeline(script).await;
            assert_eq!(shown(&worker.reply().await.unwrap()), r#"["b" "a"]"#);
            assert_eq!(shown(&worker.reply().await.unwrap()), r#""stored""#);
        }
    }
}

#[tokio::test]
async fn pipeline_through_a_follower_is_one_forwarded_request() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let script = r#"
        SET a 1 => OK
        GET a => "1"
        INCR b => :1
        PING => PONG
        MSET a 2 c 3 => OK
        MULTI => OK
        INCR b => QUEUED
        GET c => QUEUED
        EXEC => [:2 "3"]
        DEL a b => :2
        GET b => nil
    "#;
    Wire::connect(port.address).await.check_pipeline(script).await;
    assert_eq!(cluster.network.forwarded_requests(), 1);
}

#[tokio::test]
async fn full_disk_rejects_only_the_growing_commands_of_a_pipeline() {
    let (cluster, second) = follower(Layout::ONE_GROUP).await;
    let first = open(&cluster, 1, Mode::Proxy).await;
    assert_eq!(Wire::connect(first.address).await.query("MSET a 0 b 0").await, "OK");
    cluster.node(1).cluster_view.set_own_disk(FULL_DISK);

    for (port, key) in [(&first, A), (&second, B)] {
        let script = format!(
            r#"
            SET {key} 1 => {NO_SPACE}
            INCR {key} => {NO_SPACE}
            GET {key} => "0"
            DEL {key} => :1
            EXPIRE {key} 1 => :0
            "#
        );
        Wire::connect(port.address).await.check_pipeline(&script).await;
    }
}

#[tokio::test]
async fn full_disk_hands_out_no_job_for_good_but_can_be_drained() {
    let cluster = TestCluster::start(Layout::ONE_NODE).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    let mut wire = Wire::connect(port.address).await;
    let setup = r#"
        RPUSH list a b => :2
        ZADD sorted 1 a => :1
        SADD set a => :1
        XADD stream 1-1 job a => "1-1"
        XGROUP CREATE stream workers 0 => OK
        Q.PUSH queue a => *
    "#;
    wire.check_pipeline(setup).await;
    cluster.node(1).cluster_view.set_own_disk(FULL_DISK);

    for pop in [
        "LPOP list",
        "BRPOP list 1",
        "LMPOP 1 list LEFT",
        "LMOVE list {list}taken LEFT RIGHT",
        "ZPOPMIN sorted",
        "BZPOPMAX sorted 1",
        "SPOP set",
        "Q.POP queue",
        "XREADGROUP GROUP workers one NOACK STREAMS stream >",
        r#"EVAL "return redis.call('RPOP', 'list')" 1 list"#,
        r#"EVAL "redis.call('ZRANGE', KEYS[1], 0, 0) redis.call('ZREM', KEYS[1], 'a')" 1 sorted"#,
    ] {
        assert_eq!(wire.query(pop).await, NO_SPACE, "{pop}");
    }

    let drain = r#"
        LRANGE list 0 -1 => ["a" "b"]
        LTRIM list 2 -1 => OK
        ZRANGE sorted 0 -1 => ["a"]
        ZREM sorted a => :1
        XREADGROUP GROUP workers one STREAMS stream > => [["stream" [["1-1" ["job" "a"]]]]]
        XACK stream workers 1-1 => :1
    "#;
    wire.check_pipeline(drain).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_rejects_a_pop_in_a_transaction_across_groups() {
    let cluster = TestCluster::start(Layout::TWO_GROUPS).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    let mut wire = Wire::connect(port.address).await;
    let [near, far] = [0, 4].map(key_in);
    assert_eq!(wire.query(&format!("RPUSH {near} job")).await, ":1");
    cluster.node(1).cluster_view.set_own_disk(FULL_DISK);

    let script = "redis.call('GET', KEYS[2]) return redis.call('LPOP', KEYS[1])";
    assert_eq!(wire.query(&format!("EVAL \"{script}\" 2 {near} {far}")).await, NO_SPACE);
    assert_eq!(wire.query(&format!("LLEN {near}")).await, ":1");
}

#[tokio::test]
async fn del_is_not_merged_with_a_multi_group_mset_that_a_full_disk_rejects() {
    let cluster = TestCluster::start(Layout::TWO_GROUPS).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    let mut wire = Wire::connect(port.address).await;
    // Only the last key is in the Raft group that node 2 leads.
    let [first, second, near, far] = [0, 1, 2, 4].map(key_in);
    assert_eq!(wire.query(&format!("MSET {first} 0 {second} 0")).await, "OK");
    cluster.node(1).cluster_view.set_own_disk(FULL_DISK);

    let script = format!(
        "
        MSET {near} 1 {far} 1 => {NO_SPACE}
        DEL {first} {second} => :2
        EXISTS {first} {second} {near} {far} => :0
        "
    );
    wire.check_pipeline(&script).await;
}

#[tokio::test]
async fn consecutive_writes_to_one_group_share_one_entry() {
    let (cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let entries = &cluster.node(1).metrics.entries_committed;
    let before = entries.get();
    wire.send("SET a 1\r\nSET b 1\r\nINCR a\r\n").await;
    for expected in ["OK", "OK", ":2"] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
    assert_eq!(entries.get() - before, 1);
}

#[tokio::test]
async fn long_pipeline_is_answered_completely() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let requests: String = (0..5_000).map(|i| format!("SET k{i} {i}\r\nGET k{i}\r\n")).collect();
    let (reading, mut writing) = wire.stream.into_split();
    let sending = tokio::spawn(async move {
        tokio::io::AsyncWriteExt::write_all(&mut writing, requests.as_bytes()).await.unwrap();
        writing
    });

    let mut reading = Wire::new(reading);
    for i in 0..5_000 {
        assert_eq!(shown(&reading.reply().await.unwrap()), "OK");
        assert_eq!(shown(&reading.reply().await.unwrap()), format!("\"{i}\""));
    }

    let writing = sending.await.unwrap();
    wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("DBSIZE").await, ":5000");
    drop(writing);
}

/// Returns the number of log entries that 60 writes of 1 KB need when they arrive together.
async fn entries_of_a_burst(memory: Arc<ClientMemory>) -> u64 {
    let (cluster, port) = proxy_with(|options| options.memory = memory.clone()).await;
    let entries = &cluster.node(1).metrics.entries_committed;
    let before = entries.get();
    let mut wire = Wire::connect(port.address).await;
    wire.query("PING").await;
    let idle_bytes = memory.reserved_bytes();

    wire.send(format!("SET a {}\r\n", "v".repeat(1_000)).repeat(60)).await;
    for _ in 0..60 {
        assert_eq!(wire.reply().await, Some(flin_resp::Value::OK));
    }

    wire.query("PING").await;
    assert_eq!(memory.reserved_bytes(), idle_bytes);
    entries.get() - before
}

#[tokio::test]
async fn writes_that_have_arrived_share_one_entry_unless_memory_is_short() {
    let memory = ClientMemory::new(256 << 20);
    assert_eq!(entries_of_a_burst(memory.clone()).await, 1);
    let others = memory.reservation();
    others.resize(64 << 20);
    let entries = entries_of_a_burst(memory).await;
    assert!(entries > 1, "{entries}");
}

#[tokio::test]
async fn buffer_of_a_long_pipeline_is_counted_until_its_last_request_is_complete() {
    let (cluster, port) = proxy().await;
    let memory = &cluster.node(1).memory;
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("SET a {}\r\n", "v".repeat(1_000)).repeat(60) + "*2\r\n$3\r\nDEL\r\n").await;
    for _ in 0..60 {
        wire.reply().await.unwrap();
    }
    let waiting_bytes = memory.reserved_bytes();
    assert_eq!(wire.query("$1\r\na").await, ":1");
    assert!(waiting_bytes - memory.reserved_bytes() > 40_000);
}

#[tokio::test]
async fn value_spanning_many_socket_reads_arrives_intact() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let value = vec![b'x'; 5 << 20];
    wire.send(format!("*3\r\n$3\r\nSET\r\n$1\r\na\r\n${}\r\n", value.len())).await;
    wire.send(&value).await;
    wire.send("\r\n").await;
    assert_eq!(shown(&wire.reply().await.unwrap()), "OK");
    wire.send("STRLEN a\r\nGET a\r\n".repeat(20)).await;
    for _ in 0..20 {
        assert_eq!(shown(&wire.reply().await.unwrap()), format!(":{}", value.len()));
        let flin_resp::Value::Bulk(bytes) = wire.reply().await.unwrap() else { panic!("no value") };
        assert_eq!(bytes.len(), value.len());
    }
}
