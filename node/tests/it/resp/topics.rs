//! Tests topics from a client's point of view.

use std::time::Duration;

use bytes::Bytes;
use flin_batch::{Batch, Entry, Field};
use tokio::time::timeout;

use super::ports::{Port, follower, proxy};
use super::wire::{Wire, converse, encode, shown};
use crate::test_cluster::{Layout, partition};

const NO_TOPIC: &str = "-ERR no such topic, create it first";

/// Sends a blocking `request`, and checks that it gets no reply at first.
async fn blocked(port: &Port, request: &str) -> Wire {
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("{request}\r\n")).await;
    assert_stays_blocked(&mut wire).await;
    wire
}

async fn assert_stays_blocked(wire: &mut Wire) {
    let reply = timeout(Duration::from_millis(250), wire.reply()).await;
    assert!(reply.is_err(), "the command does not wait: {reply:?}");
}

async fn next_reply(wire: &mut Wire) -> String {
    shown(&wire.reply().await.expect("a reply"))
}

#[tokio::test]
async fn entries_of_one_key_are_in_one_shard_and_are_added_once() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("T.CREATE orders 4 MAX-LENGTH 1000").await, ":1");
    assert_eq!(wire.query("T.CREATE orders 4").await, ":0");
    let place = wire.query("T.PUBLISH orders ada ONCE shop 1 total 70").await;
    let stream = place.split('"').nth(1).expect("a stream").to_owned();
    assert!(stream.starts_with("orders["), "{place}");
    assert_eq!(place, format!("[\"{stream}\" \"1700000000000-0\"]"));
    let again = wire.query("T.PUBLISH orders ada ONCE shop 1 total 70").await;
    assert_eq!(again, format!("[\"{stream}\" nil]"), "it is there already");
    wire.query("T.PUBLISH orders ada ONCE 7").await;
    let entries = r#"[["1700000000000-0" ["total" "70"]] ["1700000000000-1" ["ONCE" "7"]]]"#;
    assert_eq!(wire.query(&format!("XRANGE {stream} - +")).await, entries);
    assert_eq!(wire.query("T.DELETE orders").await, ":1");
    assert_eq!(wire.query("DBSIZE").await, ":0");
}

#[tokio::test]
async fn entries_without_a_key_are_distributed_round_robin_per_topic() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    // The round-robin state is shared by the whole process, so no other test may use these names.
    let topics = ["clicks-in-turn", "views-in-turn"];
    for topic in topics {
        assert_eq!(wire.query(&format!("T.CREATE {topic} 4")).await, ":1");
    }

    for topic in topics.repeat(4) {
        wire.query(&format!("T.PUBLISH {topic} \"\" total 1")).await;
    }
    for topic in topics {
        for shard in 0..4 {
            assert_eq!(
                wire.query(&format!("XLEN {topic}[{shard}]")).await,
                ":1",
                "{topic} {shard}"
            );
        }
    }
}

#[tokio::test]
async fn entries_without_a_key_are_spread_within_a_request_and_across_producers() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("T.CREATE clicks 4").await;
    let request = format!("T.MPUBLISH clicks ONCE web 1{}", r#" ENTRY "" 1 n 1"#.repeat(8));
    assert!(!wire.query(&request).await.contains("nil"));
    assert_eq!(wire.query(&request).await.matches("nil").count(), 8, "a retry adds nothing");
    for shard in 0..4 {
        assert_eq!(wire.query(&format!("XLEN clicks[{shard}]")).await, ":2");
    }

    for producer in 0..40 {
        wire.query(&format!(r#"T.MPUBLISH clicks ONCE p{producer} 1 ENTRY "" 1 n 1"#)).await;
    }
    for shard in 0..4 {
        assert_ne!(wire.query(&format!("XLEN clicks[{shard}]")).await, ":2");
    }
}

#[tokio::test]
async fn request_with_one_invalid_entry_publishes_nothing() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("T.CREATE orders 2").await;

    let valid = ["T.MPUBLISH", "orders", "ENTRY", "ada", "0", "ENTRY", "eve", "0"];
    let long_key = "k".repeat(70_000);
    let too_many = ["ENTRY", "k", "0"].repeat(9_999);
    for (invalid, error) in [
        (&["ENTRY", &long_key, "0"][..], "key exceeds maximum allowed size"),
        (&["ENTRY", "", "0"], "an entry needs a key or at least one field"),
        (&too_many, "at most 10000 entries"),
    ] {
        let words = valid.iter().chain(invalid).map(|word| Bytes::from(word.to_string()));
        wire.send(encode(&words.collect::<Vec<_>>())).await;
        let reply = shown(&wire.reply().await.expect("a reply"));
        assert!(reply.starts_with("-ERR") && reply.contains(error), "{reply}");
    }
    for shard in 0..2 {
        assert_eq!(wire.query(&format!("XLEN orders[{shard}]")).await, ":0");
    }
}

#[tokio::test]
async fn blocked_fetch_returns_a_new_entry_with_its_key_or_an_empty_array() {
    let (_cluster, port) = proxy().await;
    let mut consumer = Wire::connect(port.address).await;
    let mut producer = Wire::connect(port.address).await;
    producer.query("T.CREATE prices 1").await;
    assert_eq!(consumer.query("T.FETCH prices[0] 0").await, "[]");
    assert_eq!(consumer.query("T.FETCH prices[0] $ BLOCK 1").await, "[]");

    let (fetched, _) = tokio::join!(
        consumer.query("T.FETCH prices[0] 0 BLOCK 0"),
        producer.query("T.PUBLISH prices gold eur 71"),
    );
    assert_eq!(fetched, r#"[["1700000000000-0" "gold" ["eur" "71"]]]"#);
}

#[tokio::test]
async fn blocked_readers_of_a_shard_never_get_the_entries_of_a_recreated_topic() {
    for (_cluster, port) in [proxy().await, follower(Layout::MANY_GROUPS).await] {
        let mut wire = Wire::connect(port.address).await;
        wire.query("T.CREATE prices 2").await;
        let mut fetch = blocked(&port, "T.FETCH prices[0] 0 BLOCK 0").await;
        let mut read = blocked(&port, "T.READ BLOCK 0 STREAMS prices[0] prices[1] 0 0").await;

        assert_eq!(wire.query("T.DELETE prices").await, ":1");
        wire.query("T.CREATE prices 2").await;
        wire.query("T.PUBLISH prices[0] gold eur 71").await;
        assert_eq!(next_reply(&mut fetch).await, NO_TOPIC);
        assert_eq!(next_reply(&mut read).await, NO_TOPIC);
    }
}

#[tokio::test]
async fn blocked_fetch_ends_however_its_stream_is_deleted() {
    assert_ne!(partition("s"), partition("top"));
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;

    // A new stream with a later entry takes the key's place, so the fetch cannot rely on finding
    // that the key is missing.
    for deletion in [
        "DEL s",
        "UNLINK s",
        "T.DELETE s",
        "FLUSHALL",
        "FLUSHDB",
        "SELECT 1|SET {s}:other 1|SELECT 0|FLUSHDB",
        "PEXPIREAT s 1",
        "PEXPIRE s 10",
        "SET s text|DEL s",
        "RENAME s {s}:new",
        "RENAME s top",
        "XADD {s}:new 5 n 5|RENAME {s}:new s",
        "XADD top 5 n 5|RENAME top s",
        "XADD top 5 n 5|COPY top s REPLACE",
        "MULTI|DEL s|XADD s 5 n 5|EXEC",
        "MULTI|DEL s|XADD s 5 n 5|SET top 1|EXEC",
    ] {
        wire.query("FLUSHALL").await;
        wire.query("XADD s 1 n 1").await;
        let mut fetch = blocked(&port, "T.FETCH s 1 BLOCK 0").await;

        for request in deletion.split('|') {
            let reply = wire.query(request).await;
            assert!(!reply.starts_with('-'), "{request}: {reply}");
        }
        cluster.clock.advance_ms(20);
        assert_eq!(wire.query("XADD s 9 n 9").await, r#""9-0""#, "{deletion}");
        assert_eq!(next_reply(&mut fetch).await, NO_TOPIC, "{deletion}");
    }
}

#[tokio::test]
async fn blocked_fetch_outlasts_changes_that_keep_its_stream() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;

    // A stream that does not exist yet cannot be deleted.
    wire.query("SET {s}:other 1").await;
    let mut fetch = blocked(&port, "T.FETCH s 0 BLOCK 0").await;
    wire.query("FLUSHALL").await;
    wire.query("XADD s 1 n 1").await;
    assert_eq!(next_reply(&mut fetch).await, r#"[["1-0" nil ["n" "1"]]]"#);

    let mut fetch = blocked(&port, "T.FETCH s 1 BLOCK 0").await;
    let changes = "SELECT 1|XADD s 1 n 1|FLUSHDB|SELECT 0|RENAME s s|\
        MULTI|XTRIM s MAXLEN 0|XADD s 2 n 2|SET top 1|EXEC";
    for request in changes.split('|') {
        wire.query(request).await;
    }
    assert_eq!(next_reply(&mut fetch).await, r#"[["2-0" nil ["n" "2"]]]"#);
}

#[tokio::test]
async fn deleting_a_stream_ends_xreadgroup_but_not_xread() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("XGROUP CREATE s g $ MKSTREAM").await;
    let mut group = blocked(&port, "XREADGROUP GROUP g ada BLOCK 0 STREAMS s >").await;
    let mut plain = blocked(&port, "XREAD BLOCK 0 STREAMS s $").await;
    let mut batches = blocked(&port, "T.READ BLOCK 0 STREAMS s $").await;

    wire.query("DEL s").await;
    assert!(next_reply(&mut group).await.starts_with("-NOGROUP"));
    assert_stays_blocked(&mut plain).await;
    wire.query("XADD s 1 n 1").await;
    assert_eq!(next_reply(&mut plain).await, r#"[["s" [["1-0" ["n" "1"]]]]]"#);
    assert_eq!(next_reply(&mut batches).await, r#"[["s" [["1-0" ["n" "1"]]]]]"#);
}

#[tokio::test]
async fn client_can_publish_to_a_specific_shard() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("T.CREATE orders 2").await;
    let place = r#"["orders[1]" "1700000000000-0"]"#;
    assert_eq!(wire.query("T.PUBLISH orders[1] ada total 70").await, place);
    let gone = "-ERR no such topic, create it first";
    assert_eq!(wire.query("T.PUBLISH orders[2] ada total 70").await, gone, "it has no such shard");
    assert_eq!(wire.query("T.SHARDS orders").await, r#"["orders[0]" "orders[1]"]"#);
    assert_eq!(wire.query("T.SHARDS other").await, r#"["other"]"#);
    wire.query("T.CREATE odd[1] 1").await;
    let place = r#"["odd[1][0]" "1700000000000-0"]"#;
    assert_eq!(
        wire.query("T.PUBLISH odd[1] ada total 70").await,
        place,
        "a topic with such a name"
    );
}

/// Returns a batch of the entries `n 0`, `n 1` and so on, quoted as a request argument.
fn batch(count: usize) -> String {
    let entry = |number: usize| {
        let field = Field { name: "n".into(), value: number.to_string().into() };
        Entry { key: "ada".into(), fields: vec![field] }
    };
    let batch = Batch::pack((0..count).map(entry).collect()).unwrap();
    format!("\"{}\"", batch.frame().escape_ascii())
}

#[tokio::test]
async fn batch_is_returned_unchanged_and_its_entries_are_visible_to_stream_reads() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("T.CREATE orders 2").await;
    let three = batch(3);
    let ends = r#"["1700000000000-0" "1700000000000-2"]"#;
    let publish = format!("T.BATCH orders[1] {three} ONCE shop 7");
    assert_eq!(wire.query(&publish).await, ends);
    assert_eq!(wire.query(&publish).await, "[nil]", "it is there already");
    wire.query("XADD orders[1] * n 3").await;

    let last = r#"["1700000000000-3" ["n" "3"]]"#;
    let read = "T.READ COUNT 9 BLOCK 5 STREAMS orders[0] orders[1] 0 ";
    let whole = format!(r#"[["orders[1]" [["1700000000000-0" :0 {three}] {last}]]]"#);
    assert_eq!(wire.query(&format!("{read} 0")).await, whole);
    let rest = format!(r#"[["orders[1]" [["1700000000000-2" :2 {three}] {last}]]]"#);
    assert_eq!(wire.query(&format!("{read} 1700000000000-1")).await, rest);
    assert_eq!(wire.query(&format!("{read} $")).await, "[nil]");
    let entries =
        format!(r#"[["1700000000000-1" ["n" "1"]] ["1700000000000-2" ["n" "2"]] {last}]"#);
    assert_eq!(wire.query("XRANGE orders[1] (1700000000000-0 +").await, entries);

    let ambiguous =
        "-ERR a batch goes to one shard, and this topic has several: name the one, as in orders[0]";
    assert_eq!(wire.query(&format!("T.BATCH orders {three}")).await, ambiguous);
    let gone = "-ERR no such topic, create it first";
    assert_eq!(wire.query(&format!("T.BATCH orders[2] {three}")).await, gone);
    assert_eq!(
        wire.query(&format!("T.BATCH events {three}")).await,
        ends,
        "a stream counts as one shard"
    );
    let corrupted = wire.query("T.BATCH events hello").await;
    assert!(corrupted.starts_with("-ERR the batch is not a whole frame of LZ4 "), "{corrupted}");
    assert_eq!(wire.query("XLEN events").await, ":3");
}

#[tokio::test]
async fn a_shard_belongs_to_one_member_at_a_time() {
    let (cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("T.CREATE orders 2").await;
    wire.query("XADD orders[0] 5-0 n 1").await;
    wire.query("XADD orders[0] 6-0 n 2").await;

    let generation = |shares: &str, at: usize| {
        let rest = shares.split("\"generation\" :").nth(at + 1).expect("a generation");
        rest.split(' ').next().expect("a number").to_owned()
    };
    let share = |shard: u32, generation: &str, position: &str, wanted: u32| {
        format!(
            "[\"shard\" :{shard} \"stream\" \"orders[{shard}]\" \"generation\" :{generation} \
             \"position\" \"{position}\" \"wanted\" :{wanted}]"
        )
    };

    let ada = wire.query("T.JOIN orders billing ada SESSION 5000").await;
    let first = generation(&ada, 0);
    let second = generation(&ada, 1);
    let both = format!("[{} {}]", share(0, &first, "0-0", 0), share(1, &second, "0-0", 0));
    assert_eq!(ada, both);

    assert_eq!(wire.query("T.JOIN orders billing bob").await, "[]", "it has to wait");
    let ada = wire.query("T.JOIN orders billing ada SESSION 5000").await;
    assert!(ada.contains(&share(1, &second, "0-0", 1)), "{ada}");
    assert_eq!(wire.query(&format!("T.COMMIT orders billing 0 {first} 5-0")).await, "[:1]");
    assert_eq!(wire.query(&format!("T.RELEASE orders billing 1 {second} 0-0")).await, "[:1]");
    assert_eq!(wire.query(&format!("T.COMMIT orders billing 1 {second} 9-0")).await, "[:0]");
    assert!(wire.query("T.JOIN orders billing bob").await.contains("\"orders[1]\""));

    let group = wire.query("T.GROUP orders billing").await;
    let shard = r#"["shard" :0 "owner" "ada" "position" "5-0" "lag" :1]"#;
    assert!(group.contains(shard) && group.contains("\"owner\" \"bob\""), "{group}");
    let rejection =
        "-ERR the group has members, which would go on where they are: let them leave first";
    assert_eq!(wire.query("T.SEEK orders billing $").await, rejection);

    // A member that stays silent for its whole session loses its membership.
    cluster.clock.advance_ms(5_000);
    let bob = wire.query("T.JOIN orders billing bob").await;
    assert!(generation(&bob, 0).parse::<u64>().ok() > first.parse().ok(), "{bob}");
    assert!(bob.contains("\"position\" \"5-0\""), "{bob}");
    assert_eq!(wire.query(&format!("T.COMMIT orders billing 0 {first} 6-0")).await, "[:0]");
    assert_eq!(wire.query("T.LEAVE orders billing bob").await, ":1");
}

#[tokio::test]
async fn invalid_topic_commands_return_descriptive_errors() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        T.CREATE orders 0 => -ERR a topic has from 1 to 256 shards
        T.CREATE {a}orders 2 => -ERR a name with a { cannot have shards, because all would be in one partition: use a name without it
        T.CREATE orders 2 SHINE 1 => -ERR unknown setting 'SHINE', there are max-length, retention-ms, max-bytes, compact
        T.CREATE orders 2 COMPACT 2 => -ERR compact is 0 or 1
        T.CREATE orders -1 => -ERR a topic has from 1 to 256 shards
        T.CREATE orders 2 RETENTION-MS 7d => -ERR retention-ms must be a number of milliseconds, 0 or more
        T.JOIN orders g ada SESSION 10s => -ERR a session has from 1000 to 3600000 milliseconds
        T.COMMIT orders g -1 1 0-0 => -ERR the shard must be a number, 0 or more
        T.CREATE orders 2 MAX-LENGTH => -ERR syntax error
        T.CREATE orders 2 MAX-LENGTH 10 => :1
        T.CREATE orders 3 => -ERR the topic exists with another number of shards, which is fixed: delete it first
        T.CONFIG orders RETENTION-MS 1000 => OK
        T.CONFIG orders => ["max-length" :10 "retention-ms" :1000 "max-bytes" :0 "compact" :0]
        T.CONFIG nothing => nil
        T.INFO nothing => nil
        T.INFO orders => [["stream" "orders[0]" "length" :0 "bytes" :0 "last-id" "0-0"] ["stream" "orders[1]" "length" :0 "bytes" :0 "last-id" "0-0"]]
        T.JOIN orders g ada SESSION 10 => -ERR a session has from 1000 to 3600000 milliseconds
        T.JOIN nothing g ada => -ERR no such topic, create it first
        T.GROUP orders g => -NOGROUP No such key or consumer group
        T.GROUPS orders => []
        T.PUBLISH orders key field => -ERR wrong number of arguments for 't.publish' command
        T.PUBLISH orders key a b c => -ERR syntax error
        T.SEEK orders g 7-0 => OK
        T.FORGET orders g => :1
        T.DELETE nothing => :0
        SET word value => OK
        T.CREATE word 2 => -WRONGTYPE Operation against a key holding the wrong kind of value
        T.PUBLISH word key a b => -WRONGTYPE Operation against a key holding the wrong kind of value
        T.DELETE word => -WRONGTYPE Operation against a key holding the wrong kind of value
        XADD orders * a b => -WRONGTYPE Operation against a key holding the wrong kind of value
        T.PUBLISH stream key a b => ["stream" "1700000000000-0"]
        XLEN stream => :1
        TYPE orders => topic
        T.CREATE events 1 => :1
        T.PUBLISH events k ONCE shop 5 a b => ["events[0]" "1700000000000-0"]
        T.PUBLISH events k ONCE shop 4 a b => -ERR this producer has sent a greater number before, so whether this one was added is not known: send one after the other
        T.SEEK events g $ => OK
        T.GROUP events g => ["name" "g" "members" [] "shards" [["shard" :0 "owner" nil "position" "1700000000000-0" "lag" :0]]]
        DEL events => -ERR a topic cannot expire, be replaced or be deleted like a key: remove it with T.DELETE
        T.DELETE events => :1
        T.CREATE events 1 => :1
        XLEN events[0] => :0
        "#,
    )
    .await;
}

#[tokio::test]
async fn publishing_to_an_unknown_name_creates_a_stream_unless_it_names_a_shard() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let rejection = wire.query("T.PUBLISH odrers[0] key a b").await;
    assert!(rejection.starts_with('-'), "{rejection}");
    assert_eq!(wire.query("EXISTS odrers[0]").await, ":0");
    wire.query("T.PUBLISH odrers key a b").await;
    assert_eq!(wire.query("TYPE odrers").await, "stream");
}
