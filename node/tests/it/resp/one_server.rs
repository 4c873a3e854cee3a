//! Tests that port 6380 behaves like one Redis server when replies are lost, requests fail, and
//! keys are in several Raft groups.

use flin_commands::Mode;
use tokio::task::JoinSet;

use super::ports::{follower, open};
use super::wire::{Wire, converse, encode, shown};
use crate::test_cluster::{
    ForwardOutcome, Layout, PARTITIONS, TestCluster, all_partitions, key_in, partition, wait_until,
};

const NOT_EXECUTED: &str =
    "-TRYAGAIN the command was not executed, because an earlier command has failed";

/// Returns one key for each partition.
fn scattered_keys() -> Vec<String> {
    (0..PARTITIONS).map(key_in).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_replies_are_recovered_and_no_write_runs_twice() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("RPUSH jobs a b c").await, ":3");
    assert_eq!(wire.query("SET k old").await, "OK");
    cluster.network.lose_replies(all_partitions());

    // The first read must not run again, because it would then see the deletion.
    let script = r#"
        GET k => "old"
        DEL k => :1
        INCR n => :1
        MULTI => OK
        LPOP jobs => QUEUED
        PING => QUEUED
        EXEC => ["a" PONG]
        INCR jobs => -WRONGTYPE *
        INCR n => :2
    "#;
    wire.check_pipeline(script).await;

    // This script exceeds its time slice, and runs as an optimistic transaction.
    let slow = "for i = 1, 3000000 do end return redis.call('LPOP', KEYS[1])";
    let script = format!("INCR n => :3\nEVAL \"{slow}\" 1 jobs => \"b\"\nINCR n => :4");
    wire.check_pipeline(&script).await;

    cluster.network.heal();
    wire.check_pipeline("GET n => \"4\"\nLRANGE jobs 0 -1 => [\"c\"]\nDBSIZE => :2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pop_of_the_largest_value_survives_a_lost_reply() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    let value = "x".repeat(16 << 20);
    wire.send(encode(&["RPUSH", "jobs", &value])).await;
    assert_eq!(shown(&wire.reply().await.unwrap()), ":1");

    cluster.network.lose_replies(all_partitions());
    wire.send("LPOP jobs\r\n").await;
    assert!(wire.reply().await == Some(flin_resp::Value::Bulk(value.into())));
}

#[tokio::test(flavor = "multi_thread")]
async fn write_that_arrives_after_its_retry_is_shut_out() {
    let slow = "for i = 1, 3000000 do end return redis.call('INCR', KEYS[1])";
    for request in ["INCR a".to_owned(), format!("EVAL \"{slow}\" 1 a")] {
        let (cluster, port) = follower(Layout::ONE_GROUP).await;
        let mut wire = Wire::connect(port.address).await;
        let forwarded = cluster.network.forwarded_requests();
        cluster.network.deliver_late([partition("a")]);
        wire.send(format!("{request}\r\n")).await;

        // The node has settled the first attempt once it has sent a third request.
        wait_until(async || cluster.network.forwarded_requests() >= forwarded + 3).await;
        cluster.network.heal();
        assert_eq!(shown(&wire.reply().await.unwrap()), ":1");

        cluster.network.wait_for_late_requests().await;
        assert_eq!(wire.query("GET a").await, "\"1\"");
    }
}

#[tokio::test]
async fn nothing_runs_behind_a_failure() {
    for (outcome, error) in [
        (ForwardOutcome::TryLater("busy".into()), "-TRYAGAIN busy"),
        (ForwardOutcome::Unknown("lost".into()), "-UNKNOWNOUTCOME *"),
    ] {
        let (cluster, port) = follower(Layout::MANY_GROUPS).await;
        let mut subscriber = Wire::connect(port.address).await;
        subscriber.query("SUBSCRIBE news").await;
        cluster.network.fail_requests([partition("b")], outcome);

        let mut wire = Wire::connect(port.address).await;
        let script = format!(
            "
            SET a 1 => OK
            PUBLISH news before => :1
            SET b 1 => {error}
            SET a 2 => {NOT_EXECUTED}
            PUBLISH news behind => {NOT_EXECUTED}
            "
        );
        wire.check_pipeline(&script).await;
        assert_eq!(wire.reply().await, None);

        cluster.network.heal();
        converse(port.address, "GET a => \"1\"\nPUBLISH news last => :1").await;
        for payload in ["before", "last"] {
            let message = shown(&subscriber.reply().await.unwrap());
            assert_eq!(message, format!(r#"["message" "news" "{payload}"]"#));
        }
    }
}

#[tokio::test]
async fn error_of_a_script_is_no_failure_whatever_it_says() {
    let (_cluster, port) = follower(Layout::ONE_GROUP).await;
    let script = r#"
        EVAL "return redis.error_reply('TRYAGAIN soon')" 1 a => -TRYAGAIN soon
        SET a 1 => OK
    "#;
    let mut wire = Wire::connect(port.address).await;
    wire.check_pipeline(script).await;
    assert_eq!(wire.query("GET a").await, "\"1\"");
}

#[tokio::test]
async fn write_waits_for_the_earlier_write_to_another_group() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let leader = open(&cluster, 1, Mode::Proxy).await;
    converse(leader.address, "SET b locked => OK").await;
    cluster.network.hold_requests([partition("a")]);

    let mut wire = Wire::connect(port.address).await;
    let forwarded = cluster.network.forwarded_requests();
    wire.send("SET a 1\r\nDEL b\r\n").await;
    cluster.network.wait_for_held_request().await;
    converse(leader.address, "GET b => \"locked\"").await;
    assert_eq!(cluster.network.forwarded_requests(), forwarded + 1);

    cluster.network.heal();
    for expected in ["OK", ":1"] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
}

#[tokio::test]
async fn unordered_connection_runs_groups_concurrently() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    cluster.network.hold_requests([partition("a")]);
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("CLIENT UNORDERED ON").await, "OK");
    wire.send("SET a 1\r\nSET b 2\r\nGET b\r\nPING\r\nGET a\r\n").await;

    // The write to `b` takes effect while the write to `a` is held back.
    cluster.network.wait_for_held_request().await;
    let mut other = Wire::connect(port.address).await;
    wait_until(async || other.query("GET b").await == "\"2\"").await;

    cluster.network.heal();
    for expected in ["OK", "OK", "\"2\"", "PONG", "\"1\""] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_pipeline_across_groups_needs_fewer_entries_than_runs() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let entries = &cluster.node(1).metrics.entries_committed;
    let long = "x".repeat(1_000);

    // The transaction does not fetch the long values that it only overwrites, unless it also reads
    // them.
    let mut wire = Wire::connect(port.address).await;
    for round in 1..=2 {
        let mut script = String::new();
        for key in scattered_keys().iter().cycle().take(64) {
            script += &format!("SET {{{key}}}long {long} => OK\nAPPEND {key} x => *\n");
        }
        script += &format!("STRLEN {} => :{}\n", key_in(0), 8 * round);

        let before = entries.get();
        wire.check_pipeline(&script).await;
        assert!(entries.get() - before < 64, "{} entries", entries.get() - before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn script_sees_a_value_that_a_later_command_in_its_commit_deletes() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let long = "x".repeat(1_000);
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query(&format!("MSET a {long} b {long}")).await, "OK");

    let script = r#"
        EVAL "return redis.call('STRLEN', 'a')" 0 => :1000
        DEL a b => :2
    "#;
    wire.check_pipeline(script).await;
}

/// A writer raises counters in all groups, always in the same order. A client that reads them in
/// the opposite order must never find a counter that is behind the one before it.
#[tokio::test(flavor = "multi_thread")]
async fn readers_see_the_writes_of_a_pipeline_in_order() {
    let cluster = TestCluster::start(Layout::MANY_GROUPS).await;
    let ports = [open(&cluster, 1, Mode::Proxy).await, open(&cluster, 2, Mode::Proxy).await];

    // Three runs go one after another, and eight runs take the shortcuts.
    for groups in [3, 8] {
        let keys: Vec<_> = (0..groups).map(|id| format!("{{{}}}{groups}", key_in(id))).collect();
        let mut writers = JoinSet::new();
        for port in &ports {
            let mut writer = Wire::connect(port.address).await;
            let script: String = keys.iter().map(|key| format!("INCR {key} => *\n")).collect();
            writers.spawn(async move {
                loop {
                    writer.check_pipeline(&script).await;
                }
            });
        }

        let mut reader = Wire::connect(ports[1].address).await;
        let reads: String = keys.iter().rev().map(|key| format!("INCRBY {key} 0\r\n")).collect();
        let gets = reads.replace("INCRBY", "GET").replace(" 0\r", "\r");
        let mut lowest = 0;
        while lowest < 50 {
            for requests in [&reads, &gets] {
                reader.send(requests).await;
                let mut counters = Vec::new();
                for _ in &keys {
                    let reply = shown(&reader.reply().await.unwrap());
                    counters.push(reply.trim_matches([':', '"']).parse().unwrap_or(0));
                }
                assert!(counters.is_sorted(), "{counters:?}");
                lowest = counters[0];
            }
            assert!(writers.try_join_next().is_none(), "a writer has failed");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_of_keys_in_several_groups_is_never_seen_half_done() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let leader = open(&cluster, 1, Mode::Proxy).await;
    let keys = scattered_keys().join(" ");

    let mut writer = Wire::connect(port.address).await;
    let script = format!("MSET {} v => OK\nDEL {keys} => :8", keys.replace(' ', " v "));
    let writing = tokio::spawn(async move {
        for _ in 0..50 {
            for line in script.lines() {
                writer.check_pipeline(line).await;
            }
        }
    });

    let mut reader = Wire::connect(leader.address).await;
    while !writing.is_finished() {
        let count = reader.query(&format!("EXISTS {keys}")).await;
        assert!(count == ":0" || count == ":8", "{count}");
    }
    writing.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn push_in_a_long_pipeline_wakes_a_blocked_client() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut worker = Wire::connect(port.address).await;
    let mut producer = Wire::connect(port.address).await;
    worker.send("BLPOP jobs 0\r\n").await;
    wait_until(async || producer.query("CLIENT LIST").await.contains("flags=b")).await;

    let mut script: String =
        scattered_keys().iter().map(|key| format!("SET {key} 1 => OK\n")).collect();
    script += "RPUSH jobs first => :1\n";
    producer.check_pipeline(&script).await;

    assert_eq!(shown(&worker.reply().await.unwrap()), r#"["jobs" "first"]"#);
}

#[tokio::test]
async fn commands_behind_a_blocked_command_do_not_run_once_the_client_has_left() {
    let (_cluster, port) = follower(Layout::ONE_GROUP).await;
    let client = Wire::connect(port.address).await;
    let replies = client.send_and_read_to_end(b"BLPOP token 0\r\nSET owner me\r\n").await;

    assert_eq!(replies, b"*-1\r\n");
    converse(port.address, "EXISTS owner => :0").await;
}
