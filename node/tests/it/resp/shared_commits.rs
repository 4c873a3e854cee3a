//! Tests that blocking commands, `WATCH` and `RENAME` share the commit of their pipeline, and still
//! behave as in Redis.

use std::sync::Arc;

use flin_commands::Mode;

use super::ports::{Port, follower, open, proxy};
use super::wire::{Wire, shown};
use crate::test_cluster::{Layout, TestCluster, all_partitions, key_in, partition, wait_until};

/// Starts three nodes, and opens ports on the leader and on a follower.
async fn leader_and_follower() -> (Arc<TestCluster>, [Port; 2]) {
    let (cluster, follower) = follower(Layout::ONE_GROUP).await;
    let leader = open(&cluster, 1, Mode::Proxy).await;
    (cluster, [leader, follower])
}

async fn next_reply(wire: &mut Wire) -> String {
    shown(&wire.reply().await.expect("a reply"))
}

/// Waits until a client of the port that `wire` is connected to is blocked.
async fn wait_until_blocked(wire: &mut Wire) {
    wait_until(async || wire.query("INFO clients").await.contains("blocked_clients:1")).await;
}

#[tokio::test]
async fn pipeline_of_pops_watches_or_renames_is_one_entry() {
    assert_ne!(partition("a"), partition("b"));
    let cases = [
        ("RPUSH a v", r#"BLPOP a 0 => ["a" "v"]"#),
        ("RPUSH b v", r#"BRPOP a b 0 => ["b" "v"]"#),
        ("RPUSH a v", r#"BLMPOP 0 1 a LEFT => ["a" ["v"]]"#),
        ("RPUSH a v", "LMOVE a b LEFT RIGHT => \"v\"\nLREM b 1 v => :1"),
        ("RPUSH a v", "BLMOVE a b LEFT RIGHT 0 => \"v\"\nLREM b 1 v => :1"),
        ("ZADD z 1 m#", r#"BZPOPMIN z 0 => ["z" "m*"#),
        ("XADD x * f v", r#"XREADGROUP GROUP g c COUNT 1 STREAMS x > => [["x" [[*"#),
        ("XADD x * f v", r#"XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS x > => [["x" [[*"#),
        ("Q.PUSH q v", "Q.POP q => [*"),
        ("PING", "WATCH w# => OK\nMULTI => OK\nSET w# v => QUEUED\nEXEC => [OK]"),
        ("PING", "SET a v => OK\nRENAME a b => OK\nGETDEL b => \"v\""),
        ("PING", "HSET a f v => :1\nCOPY a b => :1\nDEL a b => :2"),
    ];

    let (cluster, ports) = leader_and_follower().await;
    let entries = &cluster.node(1).metrics.entries_committed;
    for port in ports {
        let mut wire = Wire::connect(port.address).await;
        wire.query("XGROUP CREATE x g $ MKSTREAM").await;

        for (preparation, script) in cases {
            let mut pipeline = String::new();
            for number in 0..20 {
                wire.query(&preparation.replace('#', &number.to_string())).await;
                pipeline += &(script.replace('#', &number.to_string()) + "\n");
            }

            let before = entries.get();
            wire.check_pipeline(&pipeline).await;
            assert_eq!(entries.get() - before, 1, "{script}");
        }
    }
}

#[tokio::test]
async fn pop_that_finds_nothing_writes_no_entry() {
    let (cluster, ports) = leader_and_follower().await;
    let entries = &cluster.node(1).metrics.entries_committed;
    for port in ports {
        Wire::connect(port.address).await.query("XGROUP CREATE x g $ MKSTREAM").await;
        for request in ["BLPOP a 0.01", "XREADGROUP GROUP g c STREAMS x >", "XREAD STREAMS x $"] {
            let before = entries.get();
            assert_eq!(Wire::connect(port.address).await.query(request).await, "[nil]");
            assert_eq!(entries.get(), before, "{request}");
        }
    }
}

#[tokio::test]
async fn pop_that_waits_delays_only_the_later_commands_and_each_runs_once() {
    let (_cluster, ports) = leader_and_follower().await;
    for port in ports {
        let mut other = Wire::connect(port.address).await;
        other.check_pipeline("FLUSHALL => OK\nRPUSH a 1 2 => :2").await;

        let mut wire = Wire::connect(port.address).await;
        let pipeline = "INCR n\nBLPOP a 0\nBLPOP b 0\nINCR n\nLPOP\nBLPOP a 0\nSELECT 1\nINCR n\n";
        wire.send(pipeline).await;
        assert_eq!(next_reply(&mut wire).await, ":1");
        assert_eq!(next_reply(&mut wire).await, r#"["a" "1"]"#);

        wait_until_blocked(&mut other).await;
        other.check_pipeline("GET n => \"1\"\nLLEN a => :1\nRPUSH b 3 => :1").await;

        let arity = "-ERR wrong number of arguments for 'lpop' command";
        for expected in [r#"["b" "3"]"#, ":2", arity, r#"["a" "2"]"#, "OK", ":1"] {
            assert_eq!(next_reply(&mut wire).await, expected);
        }
    }
}

#[tokio::test]
async fn commands_in_other_groups_wait_for_a_pop_even_without_an_order() {
    let cluster = TestCluster::start(Layout::MANY_GROUPS).await;
    let port = open(&cluster, 1, Mode::Proxy).await;
    let [list, first, second] = [0, 1, 2].map(key_in);

    for mode in ["ON", "OFF"] {
        let mut other = Wire::connect(port.address).await;
        other.query("FLUSHALL").await;
        let mut wire = Wire::connect(port.address).await;
        assert_eq!(wire.query(&format!("CLIENT UNORDERED {mode}")).await, "OK");

        let later = format!("INCR {first}\nINCR {second}\n").repeat(3);
        wire.send(format!("INCR {first}\nBLPOP {list} 0\n{later}MGET {first} {second}\n")).await;
        assert_eq!(next_reply(&mut wire).await, ":1");
        wait_until_blocked(&mut other).await;
        assert_eq!(other.query(&format!("MGET {first} {second}")).await, r#"["1" nil]"#);

        other.query(&format!("RPUSH {list} v")).await;
        assert_eq!(next_reply(&mut wire).await, format!(r#"["{list}" "v"]"#));
        for expected in [":2", ":1", ":3", ":2", ":4", ":3", r#"["4" "3"]"#] {
            assert_eq!(next_reply(&mut wire).await, expected);
        }
    }
}

#[tokio::test]
async fn attempt_gives_the_same_errors_and_replies_as_a_command_that_waits() {
    let (_cluster, ports) = leader_and_follower().await;
    for port in ports {
        let preparation = "FLUSHALL => OK\nSET s v => OK\nRPUSH a v => :1\n\
                           XADD x 1-1 f v => \"1-1\"\nXGROUP CREATE x g 0 => OK\n\
                           XADD y 1-1 f v => \"1-1\"\nXGROUP CREATE y g 0 => OK";
        Wire::connect(port.address).await.check_pipeline(preparation).await;

        // Each request gets a new connection, which starts with an attempt.
        for script in [
            "BLPOP s a 0 => -WRONGTYPE *",
            "BLMOVE a s LEFT LEFT 0 => -WRONGTYPE *",
            "LLEN a => :1",
            "XREADGROUP GROUP g c STREAMS x missing > > => -NOGROUP *",
            r#"XREADGROUP GROUP g c STREAMS x > => [["x" [["1-1" ["f" "v"]]]]]"#,
            r#"XREADGROUP GROUP g c STREAMS x y 0 > => [["x" [["1-1" ["f" "v"]]]] ["y" [["1-1" *"#,
            r#"XREADGROUP GROUP g d CLAIM 0 STREAMS x > => [["x" [["1-1" *"#,
            r#"XREAD BLOCK 0 STREAMS x y $ 0 => [["y" [["1-1" ["f" "v"]]]]]"#,
        ] {
            Wire::connect(port.address).await.check_pipeline(script).await;
        }
    }
}

#[tokio::test]
async fn protocol_error_behind_a_pop_that_waits_comes_after_its_reply() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("BLPOP a 0.01\r\n*x\r\n").await;

    assert_eq!(next_reply(&mut wire).await, "[nil]");
    assert!(next_reply(&mut wire).await.starts_with("-ERR Protocol error"));
    assert_eq!(wire.reply().await, None);
}

#[tokio::test]
async fn monitor_shows_the_commands_behind_a_declined_attempt_once() {
    let (_cluster, port) = proxy().await;
    let mut monitor = Wire::connect(port.address).await;
    assert_eq!(monitor.query("MONITOR").await, "OK");

    let script = "BLPOP a 0.01 => [nil]\nSET b 1 => OK\nGET b => \"1\"";
    let mut wire = Wire::connect(port.address).await;
    wire.check_pipeline(script).await;
    wire.query("DEL b").await;

    for name in ["BLPOP", "SET", "GET", "DEL"] {
        let line = next_reply(&mut monitor).await;
        assert!(line.to_uppercase().contains(&format!("\"{name}\"")), "{name}: {line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_blocking_pops_survive_a_lost_reply() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("RPUSH a 1 2 3").await, ":3");

    cluster.network.lose_replies(all_partitions());
    wire.check_pipeline("BLPOP a 0 => [\"a\" \"1\"]\nBLPOP a 0 => [\"a\" \"2\"]").await;
    cluster.network.heal();
    assert_eq!(wire.query("LRANGE a 0 -1").await, r#"["3"]"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_client_gets_the_value_of_a_transaction_before_its_pipeline_can_pop() {
    let push = "redis.call('RPUSH', KEYS[1], 'v')";
    let fast = format!("EVAL \"{push}\" 1 {{q}}a => nil");
    let slow = format!("EVAL \"for i = 1, 3000000 do end {push}\" 1 {{q}}a => nil");
    let moved = "RPUSH b v => :1\nLMOVE b {q}a LEFT LEFT => \"v\"".to_owned();
    let pops = ["LPOP {q}a => nil", "BLPOP {q}a 0.01 => [nil]", "LMPOP 2 {q}a {q}b LEFT => [nil]"];

    let (cluster, ports) = leader_and_follower().await;
    for port in &ports {
        for (push, pop) in [&fast, &moved, &slow].into_iter().flat_map(|a| pops.map(|b| (a, b))) {
            let mut waiter = Wire::connect(ports[1].address).await;
            waiter.send("BLPOP {q}a 0\r\n").await;
            wait_until(async || cluster.node(1).has_waiters("{q}a")).await;

            Wire::connect(port.address).await.check_pipeline(&format!("{push}\n{pop}")).await;
            assert_eq!(next_reply(&mut waiter).await, r#"["{q}a" "v"]"#, "{push} {pop}");
        }
    }
}

#[tokio::test]
async fn watch_in_a_pipeline_sees_the_earlier_writes_and_guards_against_the_later_ones() {
    let (_cluster, ports) = leader_and_follower().await;
    for port in ports {
        let mut wire = Wire::connect(port.address).await;
        let mut other = Wire::connect(port.address).await;
        let commits = "MULTI => OK\nINCR n => QUEUED\nEXEC => [:*";
        let aborts = "MULTI => OK\nINCR n => QUEUED\nEXEC => [nil]";

        for script in [
            format!("SET a 1 => OK\nWATCH a b => OK\nGET a => \"1\"\n{commits}"),
            format!("DEL a => :1\nWATCH a => OK\nGET a => nil\n{commits}"),
            format!("WATCH a => OK\nSET a 1 => OK\n{aborts}"),
            format!("WATCH c => OK\nSET c 1 => OK\nDEL c => :1\n{aborts}"),
            format!("WATCH a => OK\nSET a 1 => OK\nWATCH b => OK\n{aborts}"),
            format!("WATCH a => OK\nUNWATCH => OK\nSET a 1 => OK\n{commits}"),
            format!("WATCH a => OK\nMULTI => OK\nDISCARD => OK\nSET a 1 => OK\n{commits}"),
            format!("WATCH a => OK\nEXEC => -ERR EXEC without MULTI\nSET a 1 => OK\n{aborts}"),
            format!("WATCH a => OK\n{commits}\nSET a 1 => OK\n{commits}"),
        ] {
            wire.check_pipeline(&script).await;
        }

        // A key stays watched from an earlier pipeline, even if it is watched again.
        wire.check_pipeline("WATCH a => OK\nGET a => \"1\"").await;
        other.query("SET a 2").await;
        wire.check_pipeline(&format!("WATCH a => OK\n{aborts}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unordered_connection_reads_after_its_watch() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let [watched, read] = [0, 1].map(key_in);
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("CLIENT UNORDERED ON").await, "OK");

    cluster.network.hold_requests([partition(&watched)]);
    wire.send(format!("SET {watched} 1\r\nWATCH {watched}\r\nGET {read}\r\n")).await;
    cluster.network.wait_for_held_request().await;

    let leader = open(&cluster, 1, Mode::Proxy).await;
    Wire::connect(leader.address).await.query(&format!("SET {read} new")).await;
    cluster.network.heal();
    for expected in ["OK", "OK", "\"new\""] {
        assert_eq!(next_reply(&mut wire).await, expected);
    }
}

#[tokio::test]
async fn small_value_of_any_type_keeps_its_content_and_expiry_in_another_partition() {
    let (cluster, [port, _]) = leader_and_follower().await;
    let mut wire = Wire::connect(port.address).await;
    let members: Vec<_> = (0..500).map(|number| number.to_string()).collect();

    for (create, read) in [
        ("SET a v", "GET"),
        ("HSET a f v g w", "HGETALL"),
        ("SADD a v w", "SMEMBERS"),
        ("RPUSH a v w", "RPOP"),
        ("ZADD a 1 v 2 w", "ZPOPMAX"),
        ("JSON.SET a $ [1]", "JSON.GET"),
    ] {
        wire.query(create).await;
        let expected = wire.query(&format!("{read} a")).await;

        // The target has elements, which must not survive.
        wire.query("FLUSHALL").await;
        wire.query(create).await;
        wire.query(&format!("SADD b {}", members.join(" "))).await;

        let script = format!(
            "PEXPIRE a 5000 => :1\nRENAME a b => OK\nEXISTS a => :0\nDBSIZE => :1\n\
             COPY b a => :1\n{read} b => {expected}\n{read} a => {expected}"
        );
        wire.check_pipeline(&script).await;

        cluster.clock.advance_ms(6_000);
        wait_until(async || wire.query("DBSIZE").await == ":0").await;
    }
}

/// Celery's worker waits on one list per priority, and these are usually in several groups.
#[tokio::test]
async fn busy_worker_with_keys_in_several_groups_needs_one_request_per_job() {
    let cluster = TestCluster::start(Layout::MANY_GROUPS).await;
    let port = open(&cluster, 2, Mode::Proxy).await;
    let mut wire = Wire::connect(port.address).await;
    let [first, second] = [key_in(0), key_in(3)];
    let pop = format!("BLPOP {first} {second} 0");
    let popped = |key: &str, job: &str| format!(r#"["{key}" "{job}"]"#);

    wire.query(&format!("RPUSH {first} {}", "a ".repeat(21))).await;
    wire.query(&format!("RPUSH {second} b c")).await;
    assert_eq!(wire.query(&pop).await, popped(&first, "a"));

    let before = cluster.network.forwarded_requests();
    for _ in 0..20 {
        assert_eq!(wire.query(&pop).await, popped(&first, "a"));
    }
    let forwarded = cluster.network.forwarded_requests() - before;
    assert!((20..30).contains(&forwarded), "{forwarded}");

    // The first key keeps its priority when the second one is expected to have data.
    assert_eq!(wire.query(&pop).await, popped(&second, "b"));
    wire.query(&format!("RPUSH {first} d")).await;
    assert_eq!(wire.query(&pop).await, popped(&first, "d"));
    assert_eq!(wire.query(&pop).await, popped(&second, "c"));
    assert_eq!(wire.query(&format!("BLPOP {first} {second} 0.01")).await, "[nil]");
}
