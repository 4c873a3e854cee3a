//! Tests the aspects of scripts and functions in which a cluster differs from a single Redis.

use std::time::Duration;

use flin_commands::Mode;
use flin_resp::Value;
use flin_script::Digest;

use super::ports::{Port, follower, open, proxy};
use super::wire::{Wire, converse};
use crate::processes::cluster::TIMEOUT;
use crate::test_cluster::{Layout, TestCluster, all_partitions, partition};

const NOSCRIPT: &str = "-NOSCRIPT No matching script. Please use EVAL.";

/// Starts a cluster and returns its ports, a connection to the leader and a connection to a
/// follower.
async fn two_nodes() -> ([Port; 2], Wire, Wire) {
    let (cluster, second) = follower(Layout::ONE_GROUP).await;
    let first = open(&cluster, 1, Mode::Proxy).await;
    let one = Wire::connect(first.address).await;
    let other = Wire::connect(second.address).await;
    ([first, second], one, other)
}

fn evalsha(script: &str) -> String {
    format!("EVALSHA {} 0", Digest::of(script.as_bytes()))
}

fn load_library(body: &str) -> String {
    format!(
        r##"FUNCTION LOAD REPLACE "#!lua name=lib\nredis.register_function('f', function() {body} end)""##
    )
}

async fn query_until(wire: &mut Wire, request: &str, expected: &str) {
    let asking = async { while !wire.query(request).await.contains(expected) {} };
    tokio::time::timeout(TIMEOUT, asking).await.expect(expected);
}

#[tokio::test]
async fn every_node_knows_a_script_until_it_is_flushed() {
    let (_ports, mut one, mut other) = two_nodes().await;
    assert_eq!(other.query(&evalsha("return 1")).await, NOSCRIPT);
    assert_eq!(one.query("EVAL 'return 1' 0").await, ":1");
    assert_eq!(other.query(&evalsha("return 1")).await, ":1");
    assert_eq!(one.query("SCRIPT FLUSH").await, "OK");
    query_until(&mut other, &evalsha("return 1"), NOSCRIPT).await;
}

#[tokio::test]
async fn every_node_sees_library_changes_immediately() {
    let (_ports, mut one, mut other) = two_nodes().await;
    for version in 1..=3 {
        one.query(&load_library(&format!("return {version}"))).await;
        assert_eq!(other.query("FCALL f 0").await, format!(":{version}"));
    }
    one.query("FUNCTION DELETE lib").await;
    assert_eq!(other.query("FCALL f 0").await, "-ERR Function not found");
}

#[tokio::test]
async fn a_call_with_one_key_writes_to_one_partition() {
    const SCRIPT: &str = "return redis.call('incr', KEYS[1])";
    let (cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query(&format!(r#"SCRIPT LOAD "{SCRIPT}""#)).await;
    cluster.node(1).services.transactions().idle().await;
    for key in ["a", "b", "c"] {
        let before = cluster.applied_indexes().await;
        assert_eq!(wire.query(&format!(r#"EVAL "{SCRIPT}" 1 {key}"#)).await, ":1");
        let after = cluster.applied_indexes().await;
        let written =
            all_partitions().filter(|id| before[usize::from(id.0)] != after[usize::from(id.0)]);
        assert_eq!(written.collect::<Vec<_>>(), [partition(key)]);
    }
}

#[tokio::test]
async fn script_that_derives_thousands_of_keys_finishes_on_the_leader_in_its_turn() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let script = r#"
        SET job:1 10 => OK
        EVAL "for n = 1, 3000 do redis.call('INCR', KEYS[1] .. n) end return 1" 1 job: => :1
        INCR job:3000 => :2
        GET job:1 => "11"
    "#;
    Wire::connect(port.address).await.check_pipeline(script).await;
    // A leader replies early once a batch has taken too long, so the pipeline may be forwarded in
    // several requests. A low count shows that the follower did not fetch any keys.
    let forwarded = cluster.network.forwarded_requests();
    assert!(forwarded < 10, "{forwarded}");
}

/// A script that removes 4,000 old jobs the way BullMQ does. Each job has six keys, only one of
/// which exists. The empty loop makes the script so slow that, on any host, it is taken out of its
/// batch and run alone.
const REMOVE_JOBS: &str = "for _ = 1, 1e7 do end local sum = 0 for n = 1, 4000 do \
    local k = KEYS[1] .. n \
    sum = sum + redis.call('DEL', k, k..'a', k..'b', k..'c', k..'d', k..'e') end";

/// Adds the jobs, removes them, and returns the number of times that the leader started the removal
/// script.
async fn runs_to_remove_jobs(layout: Layout) -> u64 {
    let cluster = TestCluster::start(layout).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    let mut wire = Wire::connect(port.address).await;
    let add = "for n = 1, 4000 do redis.call('SET', KEYS[1] .. n, n) end";
    assert_eq!(wire.query(&format!(r#"EVAL "{add}" 1 job:"#)).await, "nil");
    cluster.node(1).services.transactions().idle().await;

    let before = cluster.node(1).transaction_runs();
    assert_eq!(wire.query(&format!(r#"EVAL "{REMOVE_JOBS} return sum" 1 job:"#)).await, ":4000");
    let runs = cluster.node(1).transaction_runs() - before;

    assert_eq!(wire.query("DBSIZE").await, ":0");
    runs
}

#[tokio::test]
async fn script_that_writes_very_many_keys_completes_in_the_executor() {
    let runs = runs_to_remove_jobs(Layout::ONE_GROUP).await;
    assert_eq!(runs, 4, "in the executor, in a batch, alone, and as a bulk script");
}

#[tokio::test]
async fn script_writing_very_many_keys_in_several_groups_completes_optimistically() {
    let runs = runs_to_remove_jobs(Layout::MANY_GROUPS).await;
    assert!(runs >= 6, "after the bulk script once more in a batch, and alone: {runs}");
}

#[tokio::test]
async fn script_that_fails_as_a_bulk_script_backs_off_and_writes_nothing() {
    let (cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("SET job:1 1").await, "OK");

    let request = format!(r#"EVAL "{REMOVE_JOBS} pcall(string.rep, 'x', 1e10)" 1 job:"#);
    let exceeded = "-ERR Script exceeded the memory limit of 128 MiB; nothing was written";
    let mut runs = Vec::new();
    for _ in 0..4 {
        let before = cluster.node(1).transaction_runs();
        assert_eq!(wire.query(&request).await, exceeded);
        runs.push(cluster.node(1).transaction_runs() - before);
    }

    // Each call runs five times: in the executor, in a batch, alone, as a bulk script, and once
    // more to produce its error. After two consecutive failures, one call skips the two runs that
    // take place in the executor, including the run as a bulk script.
    assert_eq!(runs, [5, 5, 3, 5]);
    assert_eq!(wire.query("EXISTS job:1").await, ":1");
}

#[tokio::test]
async fn new_scripts_evict_the_oldest_script_not_explicitly_loaded() {
    let (_ports, mut one, mut other) = two_nodes().await;
    one.query("EVAL 'return 0' 0").await;
    one.query("SCRIPT LOAD 'return 0'").await;
    for number in 1..=501 {
        one.query(&format!("EVAL 'return {number}' 0")).await;
    }
    assert_eq!(other.query(&evalsha("return 0")).await, ":0");
    assert_eq!(other.query(&evalsha("return 1")).await, NOSCRIPT);
    assert_eq!(other.query(&evalsha("return 2")).await, ":2");
}

#[tokio::test]
async fn script_beyond_the_memory_limit_writes_nothing() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        EVAL "redis.call('set', 'a', 1) pcall(string.rep, 'x', 1e10)" 0 => -ERR Script exceeded the memory limit of 128 MiB; nothing was written
        EXISTS a => :0
        "#,
    )
    .await;
}

#[tokio::test]
async fn script_beyond_the_time_limit_writes_nothing() {
    let (cluster, port) = proxy().await;
    let mut busy = Wire::connect(port.address).await;
    busy.query(&load_library("redis.call('set', 'a', 1) while true do end")).await;
    busy.send("FCALL f 0\r\n").await;

    let passing_time = async {
        loop {
            cluster.clock.suspend_for(Duration::from_secs(1));
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let reply = tokio::select! {
        reply = busy.reply() => reply,
        never = passing_time => never,
    };

    let exceeded = "ERR Script exceeded the time limit of 5 seconds; nothing was written";
    assert_eq!(reply, Some(Value::error(exceeded)));
    assert_eq!(busy.query("EXISTS a").await, ":0");
}

#[tokio::test]
async fn endless_function_does_not_block_other_clients_and_can_be_killed() {
    let (_cluster, port) = proxy().await;
    let mut busy = Wire::connect(port.address).await;
    let mut other = Wire::connect(port.address).await;
    busy.query(&load_library("redis.call('set', 'a', 9) while true do end")).await;
    busy.send("FCALL f 0\r\n").await;
    query_until(&mut other, "FUNCTION STATS", "duration_ms").await;
    assert_eq!(other.query(r#"EVAL "return redis.call('incr', 'a')" 0"#).await, ":1");
    assert!(other.query("SCRIPT KILL").await.starts_with("-NOTBUSY"));
    assert_eq!(other.query("FUNCTION KILL").await, "OK");
    assert_eq!(
        busy.reply().await,
        Some(Value::error("ERR Script killed by user with SCRIPT KILL..."))
    );
    assert_eq!(other.query("GET a").await, r#""1""#);
}

#[tokio::test]
async fn a_dump_restores_libraries() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query(&load_library("return 1")).await;
    wire.send("FUNCTION DUMP\r\n").await;
    let Some(Value::Bulk(dump)) = wire.reply().await else { panic!("a dump is a string") };
    let restore = format!(r#"FUNCTION RESTORE "{}""#, dump.escape_ascii());
    assert_eq!(wire.query(&restore).await, "-ERR Library lib already exists");
    assert_eq!(
        wire.query(&restore.replace("return 1", "return 3")).await,
        "-ERR DUMP payload version or checksum are wrong"
    );
    for policy in ["REPLACE", "FLUSH"] {
        wire.query(&load_library("return 2")).await;
        assert_eq!(wire.query(&format!("{restore} {policy}")).await, "OK");
        assert_eq!(wire.query("FCALL f 0").await, ":1");
    }
}
