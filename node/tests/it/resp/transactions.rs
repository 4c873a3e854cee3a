//! Tests `MULTI`, `EXEC`, `DISCARD` and `WATCH`.

use flin_commands::Mode;
use flin_groups::clock::Clock;

use super::ports::{follower, open, proxy};
use super::wire::{Wire, converse, encode, shown};
use crate::test_cluster::{Layout, TestCluster, wait_until};

#[tokio::test]
async fn commands_are_queued_and_executed_together() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        MULTI => OK
        SET {t}a 1 => QUEUED
        INCR {t}a => QUEUED
        GET {t}a => QUEUED
        HSET {t}h f v => QUEUED
        HGETALL {t}h => QUEUED
        MGET {t}a {t}none => QUEUED
        INCR {t}h => QUEUED
        SET {t}a 1 EX 0 => QUEUED
        PING => QUEUED
        BLPOP {t}l 0 => QUEUED
        RPUSH {t}l x => QUEUED
        BLPOP {t}l 0 => QUEUED
        DEL {t}a {t}none => QUEUED
        DBSIZE => QUEUED
        EXEC => [OK :2 "2" :1 ["f" "v"] ["2" nil] -WRONGTYPE Operation against a key holding the wrong kind of value -ERR invalid expire time in 'set' command PONG [nil] :1 ["{t}l" "x"] :1 :1]
        EXEC => -ERR EXEC without MULTI
        DISCARD => -ERR DISCARD without MULTI
        MULTI => OK
        MULTI => -ERR MULTI calls can not be nested
        GET {t}none => QUEUED
        STRLEN {t}none => QUEUED
        EXEC => [nil :0]
        MULTI => OK
        EXEC => []
        MULTI => OK
        SET {t}a 5 => QUEUED
        DISCARD => OK
        GET {t}a => nil
        "#,
    )
    .await;
}

#[tokio::test]
async fn transaction_with_an_invalid_command_is_not_executed() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        MULTI => OK
        SET a 1 => QUEUED
        GET => -ERR wrong number of arguments for 'get' command
        EXEC => -EXECABORT Transaction discarded because of previous errors.
        GET a => nil
        "#,
    )
    .await;
}

#[tokio::test]
async fn transaction_accepts_keys_from_any_partition() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        WATCH a b c => OK
        SET c 0 => OK
        MULTI => OK
        SET a 0 => QUEUED
        EXEC => [nil]
        WATCH a b c => OK
        MULTI => OK
        SET a 1 => QUEUED
        SET b 1 => QUEUED
        SET c 1 => QUEUED
        SET d 1 => QUEUED
        SET e 1 => QUEUED
        EXEC => [OK OK OK OK OK]
        MGET a b c d e => ["1" "1" "1" "1" "1"]
        "#,
    )
    .await;
}

#[tokio::test]
async fn nothing_is_executed_if_a_watched_key_has_changed() {
    let (_cluster, port) = proxy().await;
    let [mut one, mut other] =
        [Wire::connect(port.address).await, Wire::connect(port.address).await];
    for (change, done) in [
        ("GET {t}a", true),
        ("SET {t}a 2", false),
        ("RPUSH {t}l b", false),
        ("LSET {t}l 0 z", false),
        ("HSET {t}h f w", false),
        ("DEL {t}a", false),
        ("SET {t}other 1", true),
        ("EXPIRE {t}l 100", false),
    ] {
        for prepare in ["SET {t}a 1", "DEL {t}l {t}h", "RPUSH {t}l a", "HSET {t}h f v"] {
            one.query(prepare).await;
        }
        assert_eq!(one.query("WATCH {t}a {t}l {t}h {t}none").await, "OK");
        assert_eq!(one.query("MULTI").await, "OK");
        assert_eq!(one.query("WATCH {t}a").await, "-ERR WATCH inside MULTI is not allowed");
        assert_eq!(one.query("INCR {t}n").await, "QUEUED");
        other.query(change).await;
        let reply = one.query("EXEC").await;
        assert_eq!(reply != "[nil]", done, "{change}: {reply}");
    }

    assert_eq!(one.query("WATCH {t}a").await, "OK");
    other.query("SET {t}a 7").await;
    assert_eq!(one.query("UNWATCH").await, "OK");
    assert_eq!(one.query("MULTI").await, "OK");
    one.query("GET {t}a").await;
    assert_eq!(one.query("EXEC").await, r#"["7"]"#);
}

/// arq takes a null reply to mean that its job exists already, and drops the job.
#[tokio::test]
async fn removal_of_other_keys_does_not_abort_the_watch_of_an_absent_key() {
    let (_cluster, port) = proxy().await;
    let [mut one, mut other] =
        [Wire::connect(port.address).await, Wire::connect(port.address).await];
    let keys: Vec<_> = (0..20_000).map(|number| format!("{{t}}{number}")).collect();

    for (key, done) in [("{t}job", true), ("{t}12345", false)] {
        assert_eq!(one.query(&format!("WATCH {key}")).await, "OK");
        for keys in keys.chunks(2_000) {
            assert_eq!(other.query(&format!("MSET {} 1", keys.join(" 1 "))).await, "OK");
            assert_eq!(other.query(&format!("DEL {}", keys.join(" "))).await, ":2000");
        }

        let reply = if done { "[OK]" } else { "[nil]" };
        one.check_pipeline(&format!("MULTI => OK\nSET {key} 1 => QUEUED\nEXEC => {reply}")).await;
    }
}

#[tokio::test]
async fn whole_transaction_can_be_pipelined() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send(
        "SET a 1\r\nWATCH a\r\nINCR a\r\nMULTI\r\nGET a\r\nEXEC\r\nMULTI\r\nINCR a\r\nGET \
               a\r\nEXEC\r\nGET a\r\n",
    )
    .await;
    let mut replies = Vec::new();
    for _ in 0..11 {
        replies.push(shown(&wire.reply().await.expect("a reply")));
    }
    let expected = [
        "OK",
        "OK",
        ":2",
        "OK",
        "QUEUED",
        "[nil]",
        "OK",
        "QUEUED",
        "QUEUED",
        r#"[:3 "3"]"#,
        r#""3""#,
    ];
    assert_eq!(replies, expected);
}

#[tokio::test]
async fn transaction_with_connection_commands_runs_on_the_leader() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    for (protocol, hash) in [(2, r#"["f" "v"]"#), (3, r#"{"f": "v"}"#)] {
        let mut wire = Wire::connect(port.address).await;
        wire.query(&format!("HELLO {protocol}")).await;
        let before = cluster.network.forwarded_requests();
        let script = format!(
            r#"
            MULTI => OK
            PING => QUEUED
            HSET a{protocol} f v => QUEUED
            SELECT 1 => QUEUED
            GET a{protocol} => QUEUED
            SELECT 0 => QUEUED
            HGETALL a{protocol} => QUEUED
            ECHO last => QUEUED
            EXEC => [PONG :1 OK nil OK {hash} "last"]
            "#
        );
        wire.check_pipeline(&script).await;
        // If the transaction ran on the follower, it would need separate requests to fetch its keys
        // and to commit.
        assert_eq!(cluster.network.forwarded_requests() - before, 1);
    }
}

#[tokio::test]
async fn a_transaction_that_writes_more_than_64_mib_to_one_partition_is_rejected() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let value = "x".repeat(13 << 20);
    assert_eq!(wire.query("MULTI").await, "OK");
    for key in ["{t}a", "{t}b", "{t}c", "{t}d", "{t}e"] {
        wire.send(encode(&["SET", key, value.as_str()])).await;
        assert_eq!(shown(&wire.reply().await.expect("a reply")), "QUEUED");
    }

    let rejection = wire.query("EXEC").await;
    assert!(
        rejection.starts_with("-ERR ") && rejection.contains("more than 64 MiB"),
        "{rejection}"
    );
    assert_eq!(wire.query("DBSIZE").await, ":0");

    assert_eq!(wire.query("MULTI").await, "OK");
    assert_eq!(wire.query("INCR {t}a").await, "QUEUED");
    assert_eq!(wire.query("EXEC").await, "[:1]");
}

#[tokio::test]
async fn delayed_large_pop_returns_to_the_executor() {
    let members: Vec<_> = (0..20_000).map(|number| number.to_string()).collect();
    let push = format!("RPUSH l {}", members.join(" "));
    let popped = members.join(r#"" ""#);
    let alone = [("LPOP l 20000", format!(r#"["{popped}"]"#))];
    let in_multi = [
        ("MULTI", "OK".to_owned()),
        ("LPOP l 20000", "QUEUED".to_owned()),
        ("LLEN l", "QUEUED".to_owned()),
        ("EXEC", format!(r#"[["{popped}"] :0]"#)),
    ];
    for requests in [&alone[..], &in_multi] {
        let cluster = TestCluster::start(Layout::ONE_GROUP).await;
        let port = open(&cluster, 1, Mode::Proxy).await;
        let mut wire = Wire::connect(port.address).await;
        let runs = || cluster.node(1).transaction_runs();
        wire.send(encode(&push.split(' ').collect::<Vec<_>>())).await;
        assert_eq!(shown(&wire.reply().await.unwrap()), ":20000");

        // Stall the commit of the first request, which delays the pop.
        [2, 3].into_iter().for_each(|node| cluster.network.hold_messages_to(node));
        let lines = ["SET a 1"].into_iter().chain(requests.iter().map(|(request, _)| *request));
        let pipeline = lines.flat_map(|line| encode(&line.split(' ').collect::<Vec<_>>()));
        wire.send(pipeline.into_iter().collect::<Vec<_>>()).await;
        wait_until(async || runs() > 0).await;
        let late_ms = cluster.clock.monotonic_ms() + 1_000;
        wait_until(async || cluster.clock.monotonic_ms() > late_ms).await;
        cluster.network.heal();

        for reply in ["OK"].into_iter().chain(requests.iter().map(|(_, reply)| &**reply)) {
            assert!(shown(&wire.reply().await.unwrap()) == reply, "not {reply:.20}");
        }
        assert_eq!(runs(), 4, "expected runs: executor, shared commit, on its own, executor again");
        assert_eq!(wire.query("EXISTS l").await, ":0");
    }
}
