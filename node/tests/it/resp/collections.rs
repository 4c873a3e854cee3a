//! Tests hashes, sets, lists and queues from a client's point of view.

use std::collections::BTreeMap;

use flin_commands::Mode;
use flin_resp::Value;

use super::ports::{Port, follower, open, proxy};
use super::wire::{Wire, converse};
use crate::test_cluster::{ForwardOutcome, Layout, all_partitions, partition};

/// Formats a reply the way `redis-cli` displays it.
fn typed(value: &Value, indent: usize) -> String {
    match value {
        Value::Simple(text) => text.to_string(),
        Value::Error(text) => format!("(error) {text}"),
        Value::Integer(number) => format!("(integer) {number}"),
        Value::Bulk(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::Array(items) if items.is_empty() => "(empty array)".into(),
        Value::Array(items) => {
            let item = |(at, item): (usize, &Value)| {
                let number = format!("{}) ", at + 1);
                let shown = typed(item, indent + number.len());
                let margin = if at > 0 { " ".repeat(indent) } else { String::new() };
                format!("{margin}{number}{shown}")
            };
            items.iter().enumerate().map(item).collect::<Vec<_>>().join("\n")
        }
        _ => "(nil)".into(),
    }
}

#[tokio::test]
async fn queue_docs_match_actual_behaviour() {
    check_page_examples(include_str!("../../../../docs/build/queues.md")).await;
}

#[tokio::test]
async fn stream_docs_match_actual_behaviour() {
    check_page_examples(include_str!("../../../../docs/build/streams.md")).await;
}

#[tokio::test]
async fn topic_docs_match_actual_behaviour() {
    check_page_examples(include_str!("../../../../docs/build/topics.md")).await;
}

/// The minimum number of digits for a number to be treated as an ID.
const ID_DIGITS_MIN: usize = 7;

/// Splits a text into alternating runs of digits and non-digits.
fn split_digit_runs(text: &str) -> impl Iterator<Item = &str> {
    let is_digit = |byte: &u8| byte.is_ascii_digit();
    let runs = text.as_bytes().chunk_by(move |previous, next| is_digit(previous) == is_digit(next));
    runs.map(|run| std::str::from_utf8(run).expect("characters stay whole"))
}

/// Runs the examples on a documentation page and checks that the replies match the page. The actual
/// IDs differ from those on the page, as the page itself notes, so they are translated.
async fn check_page_examples(page: &str) {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let mut examples = 0;
    let mut ids = BTreeMap::<String, String>::new();
    let here = |text: &str, ids: &BTreeMap<String, String>| -> String {
        split_digit_runs(text).map(|part| ids.get(part).map_or(part, String::as_str)).collect()
    };

    // Skip code blocks that specify a language, because they are tested elsewhere.
    let blocks = page.split("```").skip(1).step_by(2).filter(|block| block.starts_with('\n'));
    for block in blocks {
        for example in block.trim().split("> ").filter(|example| !example.is_empty()) {
            let (request, expected) = example.split_once('\n').expect("an answer follows");
            wire.send(format!("{}\r\n", here(request, &ids))).await;
            let answer = typed(&wire.reply().await.expect("a reply"), 0);

            let is_id = |part: &str| {
                part.len() >= ID_DIGITS_MIN && part.bytes().all(|byte| byte.is_ascii_digit())
            };
            let id_pairs = split_digit_runs(expected)
                .zip(split_digit_runs(&answer))
                .filter(|(page, _)| is_id(page));
            for (page, answer) in id_pairs {
                ids.entry(page.to_owned()).or_insert_with(|| answer.to_owned());
            }
            assert_eq!(answer, here(expected.trim_end(), &ids), "{request}");
            examples += 1;
        }
    }
    assert!(examples > 10, "{examples}");
}

#[tokio::test]
async fn hashes_answer_as_in_redis() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        HSET session user ada => :1
        HSET session user eve visits 7 => :1
        HGETALL session => ["user" "eve" "visits" "7"]
        HINCRBY session visits 5 => :12
        HINCRBY session user 1 => -ERR hash value is not an integer
        HMGET session user nothing => ["eve" nil]
        HSETNX session user bob => :0
        HEXISTS session user => :1
        HSTRLEN session user => :3
        HSCAN session 0 MATCH u* => ["0" ["user" "eve"]]
        HSET session user => -ERR wrong number of arguments for 'hset' command
        GET session => -WRONGTYPE Operation against a key holding the wrong kind of value
        TYPE session => hash
        HDEL session user visits => :2
        EXISTS session => :0
        "#,
    )
    .await;
}

#[tokio::test]
async fn sets_and_lists_answer_as_in_redis() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        SADD tags a => :1
        SADD tags a b => :1
        SMISMEMBER tags a c => [:1 :0]
        SREM tags b => :1
        SPOP tags => "a"
        SPOP tags => nil
        RPUSH jobs a b c => :3
        LPUSH jobs z => :4
        LRANGE jobs 0 -1 => ["z" "a" "b" "c"]
        LMOVE jobs jobs LEFT RIGHT => "z"
        LINSERT jobs BEFORE b x => :5
        LREM jobs 0 x => :1
        LPOP jobs 2 => ["a" "b"]
        LPOP nothing 2 => [nil]
        LPOP nothing => nil
        LSET jobs 9 v => -ERR index out of range
        LPOP jobs -1 => -ERR value is out of range, must be positive
        BLPOP nothing jobs 0 => ["jobs" "c"]
        BRPOP nothing 0.01 => [nil]
        BLPOP nothing -1 => -ERR timeout is negative
        RPOPLPUSH jobs {jobs}done => "z"
        RPOPLPUSH {jobs}done elsewhere => "z"
        "#,
    )
    .await;
}

#[tokio::test]
async fn message_is_leased_until_it_is_acknowledged_or_the_lease_expires() {
    let (cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let id = wire.query("Q.PUSH jobs hello").await;
    let id = id.strip_prefix(':').expect("an id").to_owned();
    let message =
        |receipt: &str, delivery: u32| format!("[[:{id} {receipt} \"hello\" :{delivery} []]]");
    let receipt = |delivery: u32| format!("\"{id}-{delivery}\"");
    assert_eq!(wire.query("Q.PEEK jobs").await, message("nil", 0));
    assert_eq!(wire.query("Q.TAKE jobs VISIBLE 1000").await, message(&receipt(1), 1));
    assert_eq!(wire.query("Q.TAKE jobs").await, "[]");
    assert_eq!(
        wire.query("Q.LEN jobs").await,
        r#"["ready" :0 "leased" :1 "delayed" :0 "dead" :0]"#
    );
    cluster.clock.advance_ms(1_000);
    assert_eq!(wire.query("Q.TAKE jobs").await, "[]", "the retry waits");
    cluster.clock.advance_ms(2_000);
    assert_eq!(wire.query("Q.TAKE jobs WAIT 10000").await, message(&receipt(2), 2));
    assert_eq!(
        wire.query(&format!("Q.ACK jobs {id}-1")).await,
        ":0",
        "another consumer holds the lease"
    );
    assert_eq!(wire.query(&format!("Q.ACK jobs {id}-2")).await, ":1");
    assert_eq!(wire.query("TYPE jobs").await, "none");
}

#[tokio::test]
async fn sharded_queue_behaves_like_an_unsharded_one() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("Q.PUSH jobs first").await;
    assert_eq!(wire.query("Q.CONFIG jobs shards 4 max-deliveries 1").await, "OK");

    // A message's deduplication ID determines its shard.
    for word in 0..12 {
        wire.query(&format!("Q.PUSH jobs ID {word} VALUES {word}")).await;
        wire.query(&format!("Q.PUSH jobs ID {word} VALUES again")).await;
    }
    let lengths = |ready: u32, leased: u32, dead: u32| {
        format!(r#"["ready" :{ready} "leased" :{leased} "delayed" :0 "dead" :{dead}]"#)
    };
    assert_eq!(wire.query("Q.LEN jobs").await, lengths(13, 0, 0));
    for shard in 1..4 {
        let length = wire.query(&format!("Q.LEN jobs[{shard}]")).await;
        assert_ne!(length, lengths(0, 0, 0), "each shard has some");
        let settings = wire.query(&format!("Q.CONFIG jobs[{shard}]")).await;
        assert!(settings.starts_with(r#"["max-deliveries" :1"#), "{settings}");
    }
    assert_eq!(wire.query("Q.PEEK jobs COUNT 100").await.matches("nil").count(), 13);

    let mut receipts = Vec::new();
    for wait in [0, 10_000].into_iter().cycle().take(13) {
        let taken = wire.query(&format!("Q.TAKE jobs WAIT {wait}")).await;
        receipts.push(taken.split('"').nth(1).expect("a receipt").to_owned());
    }
    assert_eq!(wire.query("Q.TAKE jobs").await, "[]");
    assert_eq!(wire.query("Q.LEN jobs").await, lengths(0, 13, 0));

    let (done, failed) = receipts.split_at(7);
    assert_eq!(wire.query(&format!("Q.ACK jobs {}", done.join(" "))).await, ":7");
    assert_eq!(wire.query(&format!("Q.ACK jobs {}", done.join(" "))).await, ":0");
    let back = format!("Q.NACK jobs REASON tired RECEIPTS {}", failed.join(" "));
    assert_eq!(wire.query(&back).await, ":6");
    assert_eq!(wire.query("Q.DEAD jobs COUNT 100").await.matches("tired").count(), 6);
    assert_eq!(wire.query("Q.REDRIVE jobs COUNT 4 REASON tired").await, ":4");
    assert_eq!(wire.query("Q.LEN jobs").await, lengths(4, 0, 2));
    assert_eq!(wire.query("Q.PURGE jobs").await, ":6");

    let fewer = "-ERR a queue can get more shards but not fewer, because they may hold messages: \
                 empty and delete it with Q.DELETE first";
    assert_eq!(wire.query("Q.CONFIG jobs shards 2").await, fewer);
    let tag = "-ERR a name with a { cannot have shards, because all would be in one partition: \
               use a name without it";
    assert_eq!(wire.query("Q.CONFIG {a}jobs shards 2").await, tag);
    let whole = "-ERR a queue with several shards cannot expire or be replaced: remove it with \
                 Q.DELETE, or use PERSIST before you add shards";
    assert_eq!(wire.query("DEL jobs").await, whole);
    assert_eq!(wire.query("EXPIRE jobs 5").await, whole);
    assert_eq!(wire.query("SET jobs 5").await, whole);
    assert_eq!(wire.query("Q.DELETE jobs").await, ":1");
    assert_eq!(wire.query("Q.DELETE jobs").await, ":0");
    assert_eq!(wire.query("DBSIZE").await, ":0");
}

#[tokio::test]
async fn unavailable_shard_does_not_block_clients() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("Q.CONFIG jobs shards 4").await;
    // Repeat the check several times. A take may happen to start at the only shard that answers, in
    // which case it never tries the other shards.
    for word in 0..8 {
        wire.query(&format!("Q.PUSH jobs ID {word} VALUES hello")).await;
        let mut holder = "jobs";
        for shard in ["jobs[1]", "jobs[2]", "jobs[3]"] {
            if wire.query(&format!("Q.LEN {shard}")).await.starts_with(r#"["ready" :1 "#) {
                holder = shard;
            }
        }

        let others = all_partitions().filter(|other| *other != partition(holder));
        cluster.network.fail_requests(others, ForwardOutcome::TryLater("it has no leader".into()));
        let taken = wire.query("Q.TAKE jobs WAIT 30000").await;
        assert!(taken.contains("hello"), "{taken}");
        cluster.network.heal();
    }
}

#[tokio::test]
async fn message_is_found_even_if_other_shards_have_not_processed_expired_leases() {
    let (cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("Q.CONFIG jobs shards 4").await;
    for round in 0..20 {
        for word in 0..12 {
            wire.query(&format!("Q.PUSH jobs ID {round}.{word} VALUES a")).await;
        }
        for _ in 0..12 {
            let taken = wire.query("Q.TAKE jobs").await;
            let receipt = taken.split('"').nth(1).expect("a receipt");
            assert_eq!(wire.query(&format!("Q.ACK jobs {receipt}")).await, ":1");
        }
        cluster.clock.advance_ms(31_000);
    }
    wire.query("Q.PUSH jobs ID alone VALUES a").await;
    assert_ne!(wire.query("Q.TAKE jobs").await, "[]");
    assert_eq!(wire.query("Q.TAKE jobs").await, "[]");
    assert_eq!(wire.query("Q.TAKE jobs COUNT 0 WAIT 5").await, "[]");
}

#[tokio::test]
async fn queue_with_an_expiry_cannot_be_sharded() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("Q.PUSH jobs a").await;
    wire.query("EXPIRE jobs 600").await;
    let rejection = "-ERR a queue with several shards cannot expire or be replaced: remove it with \
        Q.DELETE, or use PERSIST before you add shards";
    assert_eq!(wire.query("Q.CONFIG jobs shards 8").await, rejection);
    assert_eq!(wire.query("DBSIZE").await, ":1", "none of the others is there");
    wire.query("PERSIST jobs").await;
    assert_eq!(wire.query("Q.CONFIG jobs shards 4").await, "OK");
}

#[tokio::test]
async fn a_sort_that_cannot_store_its_values_keeps_its_destination() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("RPUSH ids 1").await, ":1");
    assert_eq!(wire.query("RPUSH out old older").await, ":2");
    // This is the first bit beyond 16 MiB.
    assert_eq!(wire.query("SETBIT bitmap1 134217728 1").await, ":0");

    let rejection = "-ERR string exceeds maximum allowed size (16777216 bytes)";
    assert_eq!(wire.query("SORT ids GET bitmap* STORE out").await, rejection);
    assert_eq!(wire.query("LLEN out").await, ":2");
}

#[tokio::test]
async fn small_sorted_set_is_scanned_in_one_page_in_sorted_order() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let members: Vec<_> = (0..128).map(|number| format!("{number:060}")).collect();
    for (score, member) in members.iter().enumerate() {
        wire.query(&format!("ZADD ranks {score} {member}")).await;
    }

    let all = wire.query("ZRANGE ranks 0 -1 WITHSCORES").await;
    assert_eq!(wire.query("ZSCAN ranks 0 COUNT 5").await, format!("[\"0\" {all}]"));
    wire.query("ZADD ranks 128 more").await;
    assert!(!wire.query("ZSCAN ranks 0 COUNT 5").await.starts_with("[\"0\" "));
}

/// Connects a client to each of two nodes. Neither port finds out about requests that are sent to
/// the other.
async fn two_ports() -> ([Wire; 2], [Port; 2]) {
    let (cluster, two) = follower(Layout::ONE_GROUP).await;
    let one = open(&cluster, 1, Mode::Proxy).await;
    ([Wire::connect(one.address).await, Wire::connect(two.address).await], [one, two])
}

#[tokio::test]
async fn settings_and_purges_reach_shards_unknown_to_the_receiving_port() {
    let ([mut one, mut two], _ports) = two_ports().await;
    two.query("Q.LEN jobs").await;
    one.query("Q.CONFIG jobs shards 3").await;
    for word in 0..9 {
        one.query(&format!("Q.PUSH jobs ID {word} VALUES a")).await;
    }
    assert_eq!(two.query("Q.CONFIG jobs max-length 7").await, "OK");
    assert!(one.query("Q.CONFIG jobs[2]").await.contains("\"max-length\" :7"));
    assert_eq!(two.query("Q.PURGE jobs").await, ":9");
}

#[tokio::test]
async fn message_for_a_deleted_shard_recreates_the_queue() {
    let ([mut one, mut two], _ports) = two_ports().await;
    one.query("Q.CONFIG jobs shards 8").await;
    // The second port learns that there are eight shards, and is not told when they are deleted.
    two.query("Q.LEN jobs").await;
    one.query("Q.DELETE jobs").await;
    for word in 0..8 {
        two.query(&format!("Q.PUSH jobs ID {word} VALUES a")).await;
    }
    assert_eq!(one.query("DBSIZE").await, ":1");
    assert!(one.query("Q.LEN jobs").await.contains("\"ready\" :8"));
}

#[tokio::test]
async fn queue_commands_parse_their_options_and_report_errors() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        Q.CONFIG jobs max-deliveries 1 max-length 2 => OK
        Q.CONFIG jobs => ["max-deliveries" :1 "visibility-ms" :30000 "retention-ms" :0 "max-length" :2 "drop-oldest" :0 "deduplication-ms" :300000 "shards" :1 "retry-delay-ms" :1000 "retry-delay-max-ms" :900000]
        Q.CONFIG jobs colour 1 => -ERR unknown setting 'colour', there are max-deliveries, visibility-ms, retention-ms, max-length, drop-oldest, deduplication-ms, shards, retry-delay-ms, retry-delay-max-ms, paused, max-leased, dead-retention-ms, timeout-ms, schedule, schedule-payload
        Q.CONFIG jobs shards 33 => -ERR shards must be a number from 1 to 32
        Q.CONFIG jobs drop-oldest 7 => -ERR drop-oldest must be a number from 0 to 1
        Q.CONFIG jobs visibility-ms 30s => -ERR visibility-ms must be a number of milliseconds from 1 to 315360000000
        Q.CONFIG jobs max-length -1 => -ERR max-length must be a number of messages, 0 or more
        Q.TAKE jobs COUNT -1 => -ERR COUNT must be a number of messages, 0 or more
        Q.PUSH jobs DELAY 5 PRIORITY 10 VALUES a => -ERR PRIORITY must be a number from 0 to 9
        Q.PUSH jobs DELAY 10s VALUES a => -ERR DELAY must be a number of milliseconds from 0 to 315360000000
        Q.PUSH jobs a b => -ERR syntax error
        Q.PUSH jobs ID one VALUES a b => -ERR syntax error: ID names one message, so VALUES takes one payload
        Q.ACK jobs nonsense => -ERR malformed receipt, it looks like 1048576-1 and comes with a leased message
        Q.TAKE jobs WAIT 1 => []
        SET text a => OK
        Q.PUSH text a => -WRONGTYPE Operation against a key holding the wrong kind of value
        Q.TAKE text WAIT 0 => -WRONGTYPE Operation against a key holding the wrong kind of value
        "#,
    )
    .await;
    let mut wire = Wire::connect(port.address).await;
    wire.query("Q.PUSH jobs PRIORITY 1 HEADER kind mail VALUES low").await;
    wire.query("Q.PUSH jobs PRIORITY 9 VALUES high").await;
    assert_eq!(wire.query("Q.PUSH jobs more").await, "-QUEUEFULL the queue is full");
    let taken = wire.query("Q.POP jobs COUNT 2").await;
    assert!(taken.contains(r#"nil "high" :1 []"#), "{taken}");
    assert!(taken.ends_with(r#"nil "low" :1 ["kind" "mail"]]]"#), "{taken}");
}

#[tokio::test]
async fn partly_rejected_push_has_an_error_for_each_message_that_did_not_fit() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("Q.CONFIG jobs max-length 1").await, "OK");
    let pushed = wire.query("Q.PUSH jobs VALUES one two").await;
    assert!(pushed.starts_with("[:"), "{pushed}");
    assert!(pushed.ends_with(" -QUEUEFULL the queue is full]"), "{pushed}");
    assert_eq!(wire.query("Q.PUSH jobs VALUES three").await, "-QUEUEFULL the queue is full");
}

#[tokio::test]
async fn missing_queue_counts_as_empty() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        Q.LEN nothing => ["ready" :0 "leased" :0 "delayed" :0 "dead" :0]
        EXISTS nothing => :0
        "#,
    )
    .await;
}
