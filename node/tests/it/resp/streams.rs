//! Tests streams and their consumer groups from a Redis client's point of view.

use std::ops::RangeInclusive;

use flin_resp::Value;

use super::ports::{follower, proxy};
use super::wire::{Wire, converse, encode, shown};
use crate::test_cluster::{ForwardOutcome, Layout, partition};

#[tokio::test]
async fn entries_are_added_read_and_removed() {
    let (cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        XADD s NOMKSTREAM * a 1 => nil
        XADD s * a 1 b 2 => "1700000000000-0"
        XADD s * a 2 => "1700000000000-1"
        XADD s 1700000000000-* a 3 => "1700000000000-2"
        XADD s 5 a 3 => -ERR The ID specified in XADD is equal or smaller than the target stream top item
        XADD s 0-0 a 3 => -ERR The ID specified in XADD must be greater than 0-0
        XADD s x a 3 => -ERR Invalid stream ID specified as stream command argument
        XADD s * a => -ERR wrong number of arguments for 'xadd' command
        XLEN s => :3
        TYPE s => stream
        XRANGE s - + COUNT 1 => [["1700000000000-0" ["a" "1" "b" "2"]]]
        XRANGE s (1700000000000-0 1700000000000-1 => [["1700000000000-1" ["a" "2"]]]
        XREVRANGE s + - COUNT 1 => [["1700000000000-2" ["a" "3"]]]
        XREAD STREAMS s 1700000000000-1 => [["s" [["1700000000000-2" ["a" "3"]]]]]
        XREAD STREAMS s $ => [nil]
        XREAD COUNT 1 STREAMS none s 0 0 => [["s" [["1700000000000-0" ["a" "1" "b" "2"]]]]]
        XREAD STREAMS s t 0 => -ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.
        XDEL s 1700000000000-1 7 => :1
        XTRIM s MAXLEN 1 => :1
        XTRIM s MAXLEN = 1 LIMIT 5 => -ERR syntax error, LIMIT cannot be used without the special ~ option
        XRANGE s - + => [["1700000000000-2" ["a" "3"]]]
        XADD s MAXLEN 1 * a 4 => "1700000000000-3"
        XLEN s => :1
        XTRIM s MINID 1700000000001 => :1
        XLEN s => :0
        EXISTS s => :1
        LPUSH s a => -WRONGTYPE Operation against a key holding the wrong kind of value
        SET v 1 => OK
        XADD v * a 1 => -WRONGTYPE Operation against a key holding the wrong kind of value
        XREAD STREAMS v 0 => -WRONGTYPE Operation against a key holding the wrong kind of value
        "#,
    )
    .await;
    cluster.clock.turn_back_ms(5);
    converse(port.address, r#"XADD s * a 5 => "1700000000000-4""#).await;
}

#[tokio::test]
async fn leaderless_stream_does_not_block_other_streams() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("XADD a 1-1 n 1").await;
    wire.query("XADD b 2-2 n 2").await;
    cluster.network.fail_requests([partition("a")], ForwardOutcome::TryLater("no leader".into()));
    let found = wire.query("XREAD STREAMS a b 0 0").await;
    assert_eq!(found, r#"[["b" [["2-2" ["n" "2"]]]]]"#);
    assert_eq!(wire.query_failing("XREAD STREAMS a none 0 0").await, "-TRYAGAIN no leader");
}

#[tokio::test]
async fn consumers_share_the_entries_of_a_group() {
    let (cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        XGROUP CREATE s g $ => -ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.
        XREADGROUP GROUP g ada STREAMS s > => -NOGROUP No such key or consumer group
        XGROUP CREATE s g $ MKSTREAM => OK
        XGROUP CREATE s g 0 => -BUSYGROUP Consumer Group name already exists
        XREADGROUP GROUP g ada STREAMS s > => [nil]
        XADD s 1-0 n 1 => "1-0"
        XADD s 2-0 n 2 => "2-0"
        XADD s 3-0 n 3 => "3-0"
        XREADGROUP GROUP g ada COUNT 1 STREAMS s > => [["s" [["1-0" ["n" "1"]]]]]
        XREADGROUP GROUP g bob COUNT 1 STREAMS s > => [["s" [["2-0" ["n" "2"]]]]]
        XREADGROUP GROUP g ada STREAMS s 0 => [["s" [["1-0" ["n" "1"]]]]]
        XPENDING s g => [:2 "1-0" "2-0" [["ada" "1"] ["bob" "1"]]]
        XACK s g 2-0 2-0 9-9 => :1
        XPENDING s g - + 10 => [["1-0" "ada" :0 :2]]
        XPENDING s g - + 10 bob => []
        "#,
    )
    .await;
    cluster.clock.advance_ms(1_000);
    converse(
        port.address,
        r#"
        XPENDING s g IDLE 1000 - + 10 => [["1-0" "ada" :1000 :2]]
        XCLAIM s g bob 2000 1-0 => []
        XCLAIM s g bob 1000 1-0 => [["1-0" ["n" "1"]]]
        XCLAIM s g bob 0 1-0 JUSTID FROB => -ERR Unrecognized XCLAIM option 'FROB'
        XREADGROUP GROUP g ada STREAMS s 0 => [["s" []]]
        XDEL s 1-0 => :1
        XREADGROUP GROUP g bob STREAMS s 0 => [["s" [["1-0" [nil]]]]]
        XAUTOCLAIM s g ada 0 0 COUNT 5 => ["0-0" [] ["1-0"]]
        XREADGROUP GROUP g ada NOACK STREAMS s > => [["s" [["3-0" ["n" "3"]]]]]
        XPENDING s g => [:0 nil nil [nil]]
        XINFO GROUPS s => [["name" "g" "consumers" :2 "pending" :0 "last-delivered-id" "3-0" "entries-read" :3 "lag" :0]]
        XINFO CONSUMERS s g => [["name" "ada" "pending" :0 "idle" :0 "inactive" :0] ["name" "bob" "pending" :0 "idle" :0 "inactive" :0]]
        XGROUP SETID s g 0 => OK
        XREADGROUP GROUP g ada STREAMS s > => [["s" [["2-0" ["n" "2"]] ["3-0" ["n" "3"]]]]]
        XGROUP DELCONSUMER s g ada => :2
        XGROUP CREATECONSUMER s g ada => :1
        XGROUP CREATECONSUMER s g ada => :0
        XGROUP DESTROY s g => :1
        XGROUP DESTROY s g => :0
        XGROUP FROB s g => -ERR unknown subcommand 'FROB'. Try XGROUP HELP.
        XGROUP DESTROY s => -ERR wrong number of arguments for 'xgroup|destroy' command
        XINFO GROUPS s => []
        XINFO GROUPS none => -ERR no such key
        "#,
    )
    .await;
}

#[tokio::test]
async fn resp3_returns_entries_in_a_map_keyed_by_stream() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("HELLO 3").await;
    wire.query("XADD s 1-1 a 1").await;
    let entries = r#"{"s": [["1-1" ["a" "1"]]]}"#;
    assert_eq!(wire.query("XREAD STREAMS s 0").await, entries);
    let info = wire.query("XINFO STREAM s").await;
    assert!(info.contains(r#""first-entry": ["1-1" ["a" "1"]]"#), "{info}");
    wire.send("XREAD BLOCK 1 STREAMS s $\r\n").await;
    assert_eq!(shown(&wire.reply().await.expect("a reply")), "nil");
}

/// Adds an entry of 1 MiB to the stream `big` for each of `ids`.
async fn add_large_entries(wire: &mut Wire, ids: RangeInclusive<u32>) {
    let value = "x".repeat(1 << 20);
    for id in ids {
        wire.send(encode(&["XADD", "big", &id.to_string(), "f", &value])).await;
        assert!(!wire.reply().await.expect("a reply").is_error());
    }
}

/// Returns the number of entries that `request` reads from each stream.
async fn entry_counts(wire: &mut Wire, request: &str) -> Vec<usize> {
    wire.send(format!("{request}\r\n")).await;
    let reply = wire.reply().await.expect("a reply");
    let Value::Array(streams) = reply else { panic!("{request}: {reply:?}") };

    let count = |stream: &Value| match stream {
        Value::Array(parts) if let [_, Value::Array(entries)] = &parts[..] => entries.len(),
        _ => panic!("{request} has a malformed reply"),
    };
    streams.iter().map(count).collect()
}

#[tokio::test]
async fn large_reads_return_every_requested_entry() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    add_large_entries(&mut wire, 1..=9).await;
    wire.check_pipeline("XADD small 1 f v => * \n XGROUP CREATE big g 0 => OK").await;
    for _ in 0..3 {
        assert_eq!(
            entry_counts(&mut wire, "XREADGROUP GROUP g c COUNT 3 STREAMS big >").await,
            [3]
        );
    }

    let rows: [(&str, &[usize]); 6] = [
        ("XREAD STREAMS big 0", &[9]),
        ("XREAD COUNT 8 STREAMS big 0", &[8]),
        ("XREAD COUNT 100 BLOCK 0 STREAMS big 1", &[8]),
        ("XREAD STREAMS small none big 0 0 0", &[1, 9]),
        ("XREADGROUP GROUP g c STREAMS big 0", &[9]),
        ("XREADGROUP GROUP g c COUNT 7 STREAMS big 1", &[7]),
    ];
    for (request, counts) in rows {
        assert_eq!(entry_counts(&mut wire, request).await, counts, "{request}");
    }
}

#[tokio::test]
async fn consumer_makes_progress_through_a_backlog_beyond_the_reply_limit() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    add_large_entries(&mut wire, 1..=65).await;
    assert_eq!(wire.query("XGROUP CREATE big g 0").await, "OK");
    let mut delivered = 0;
    while delivered < 65 {
        delivered += entry_counts(&mut wire, "XREADGROUP GROUP g c STREAMS big >").await[0];
    }

    for (request, count) in [
        ("XREAD STREAMS big 0", 4),
        ("XREAD STREAMS big 56", 9),
        ("XREAD COUNT 65 STREAMS big 0", 4),
        ("XREAD BLOCK 0 STREAMS big 0", 4),
        ("XREAD COUNT 65 BLOCK 0 STREAMS big 0", 4),
        ("XREADGROUP GROUP g c STREAMS big 0", 32),
        ("XREADGROUP GROUP g c STREAMS big 64", 1),
    ] {
        assert_eq!(entry_counts(&mut wire, request).await, [count], "{request}");
    }

    wire.check_pipeline(
        r#"
        EVAL "return #redis.call('XREAD', 'STREAMS', KEYS[1], 0)[1][2]" 1 big => :4
        XRANGE big - + => -ERR reply exceeds*
        "#,
    )
    .await;
}

#[tokio::test]
async fn destroying_a_large_group_removes_only_its_own_pending_entries() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    for key in ["{a}1", "{a}2"] {
        let add = (1..=6_000).map(|id| format!("XADD {key} {id}-0 f v => \"{id}-0\"\n"));
        wire.check_pipeline(&add.collect::<String>()).await;
        for group in ["g", "gg"].into_iter().skip(usize::from(key == "{a}2")) {
            assert_eq!(wire.query(&format!("XGROUP CREATE {key} {group} 0")).await, "OK");
            for consumer in ["one", "two"] {
                let read =
                    format!("XREADGROUP GROUP {group} {consumer} COUNT 3000 STREAMS {key} >");
                assert!(wire.query(&read).await.starts_with("[["));
            }
        }
    }

    // One entry removes three ranges of the first stream, and writes into two of them again.
    let script = r#"
        MULTI => OK
        XTRIM {a}1 MAXLEN 2 => QUEUED
        XGROUP DESTROY {a}1 g => QUEUED
        XGROUP CREATE {a}1 g 0 => QUEUED
        XREADGROUP GROUP g one COUNT 1 STREAMS {a}1 > => QUEUED
        EXEC => [:5998 :1 OK [["{a}1" [["5999-0" ["f" "v"]]]]]]
        XPENDING {a}1 g => [:1 "5999-0" "5999-0" [["one" "1"]]]
        XPENDING {a}1 g - + 10 two => []
        XPENDING {a}1 gg => [:6000 "1-0" "6000-0" [["one" "3000"] ["two" "3000"]]]
        XGROUP DESTROY {a}1 g => :1
        XTRIM {a}2 MAXLEN 2 => :5998
    "#;
    wire.check_pipeline(script).await;

    // The second stream has never had the destroyed group.
    assert_eq!(wire.query("MEMORY USAGE {a}1").await, wire.query("MEMORY USAGE {a}2").await);
}
