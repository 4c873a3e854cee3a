//! Tests JSON documents together with other features, and at their limits.

use flin_resp::Value;

use super::ports::{follower, proxy};
use super::wire::{Wire, converse, encode, shown};
use crate::test_cluster::{Layout, wait_until};

async fn request(wire: &mut Wire, words: &[&str]) -> String {
    wire.send(encode(words)).await;
    shown(&wire.reply().await.expect("a reply"))
}

fn nested_arrays(depth: usize) -> String {
    "[".repeat(depth) + &"]".repeat(depth)
}

#[tokio::test]
async fn replies_follow_the_protocol_of_the_client_or_the_script() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let script = r#"
        JSON.SET a $ [1,0.5,null] => OK
        JSON.NUMINCRBY a $[*] 1 => "[2,1.5,null]"
        JSON.TYPE a => "array"
        EVAL "redis.setresp(3); return redis.call('json.type', KEYS[1])" 1 a => ["array"]
        MODULE LIST => [["name" "ReJSON" "ver" :80000 "path" "" "args" []]]
    "#;
    converse(port.address, script).await;

    let mut wire = Wire::connect(port.address).await;
    assert!(wire.query("INFO modules").await.contains("module:name=ReJSON,ver=80000"));
    assert!(wire.query("HELLO 3").await.contains("ReJSON"));
    assert_eq!(wire.query("JSON.NUMINCRBY a $[*] 1").await, "[:3 ,2.5 nil]");
    assert_eq!(wire.query("JSON.TYPE a $[0]").await, r#"[["integer"]]"#);
}

#[tokio::test]
async fn documents_work_in_transactions_across_groups() {
    for layout in [Layout::ONE_GROUP, Layout::MANY_GROUPS] {
        let (_cluster, port) = follower(layout).await;
        let script = r#"
            JSON.MSET a $ [1] b $ [2] c $ [3] => OK
            JSON.MSET a $[0] 9 b $[5] 9 => -ERR index out of bounds
            WATCH a => OK
            JSON.SET a $[0] 4 => OK
            MULTI => OK
            JSON.DEL b => QUEUED
            EXEC => [nil]
            MULTI => OK
            JSON.ARRAPPEND a $ 5 => QUEUED
            JSON.ARRAPPEND b $ 6 => QUEUED
            RENAME c d => QUEUED
            EXEC => [[:2] [:2] OK]
            JSON.MGET a b c d . => ["[4,5]" "[2,6]" nil "[3]"]
        "#;
        converse(port.address, script).await;
    }
}

#[tokio::test]
async fn document_expires_and_can_be_replaced_by_a_string() {
    let (cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let script = r#"
        JSON.MSET a $ [1] b $ [2] => OK
        EXPIRE a 100 => :1
        JSON.ARRAPPEND a . 2 => :2
        SET b text => OK
        JSON.GET b => -WRONGTYPE*
        SCAN 0 TYPE ReJSON-RL COUNT 1000 => ["0" ["a"]]
    "#;
    wire.check_pipeline(script).await;

    cluster.clock.advance_ms(101_000);
    assert_eq!(wire.query("JSON.GET a").await, "nil");
    assert_eq!(
        wire.query("JSON.SET a $[0] 1").await,
        "-ERR new objects must be created at the root"
    );
    assert_eq!(wire.query("DBSIZE").await, ":1");
}

#[tokio::test]
async fn dump_and_restore_preserve_a_document() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let document = r#"{"z":[1.0,18446744073709551615],"a":"é"}"#;
    request(&mut wire, &["JSON.SET", "a", "$", document]).await;

    wire.send("DUMP a\r\n").await;
    let Some(Value::Bulk(payload)) = wire.reply().await else { panic!("DUMP returns a payload") };
    wire.send(encode(&[&b"RESTORE"[..], b"b", b"0", &payload])).await;
    assert_eq!(wire.reply().await, Some(Value::OK));

    wire.send("JSON.GET b\r\n").await;
    assert_eq!(wire.reply().await, Some(Value::text(document)));
}

#[tokio::test(flavor = "multi_thread")]
async fn request_beyond_a_limit_fails_and_changes_nothing() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let deepest = nested_arrays(128);
    let large = format!("\"{}\"", "x".repeat(9 << 20));
    assert_eq!(request(&mut wire, &["JSON.SET", "deep", "$", &deepest]).await, "OK");
    assert_eq!(request(&mut wire, &["JSON.SET", "pair", "$", "[1,2]"]).await, "OK");
    assert_eq!(request(&mut wire, &["JSON.SET", "brackets", "$", r#"["]]]]"]"#]).await, "OK");
    assert_eq!(request(&mut wire, &["JSON.SET", "text", "$", &format!("[{large}]")]).await, "OK");

    let zeros = format!("[{}0]", "0,".repeat(100_000));
    assert_eq!(request(&mut wire, &["JSON.SET", "zeros", "$", &zeros]).await, "OK");

    let nines = "9".repeat(4_000);
    let innermost = format!("${}", "[0]".repeat(127));
    let many_paths = [&["JSON.GET", "missing"][..], &[&*innermost; 1_000]].concat();
    for (words, error) in [
        (&["JSON.SET", "pair", "$", &nested_arrays(129)][..], "nest more than 128"),
        (&["JSON.SET", "pair", "$", &nested_arrays(1_000_000)], "nest more than 128"),
        (&["JSON.SET", "pair", "$[0]", &deepest], "nest more than 128"),
        (&["JSON.ARRAPPEND", "deep", &innermost, "[]"], "nest more than 128"),
        (&["JSON.MERGE", "deep", &innermost, r#"{"a":{}}"#], "nest more than 128"),
        (&["JSON.SET", "pair", "$[*]", &large], "cannot exceed 16777216 bytes"),
        (&["JSON.DEL", "deep", "$..*..*..*..*..*..*"], "too expensive"),
        (&["JSON.GET", "deep", "$..[?@..[?@..[?@..[?@..x]]]]"], "too expensive"),
        (&["JSON.DEL", "text", r#"$[?@ =~ "(x{1,100}){1,30}y"]"#], "too expensive"),
        (&["JSON.DEL", "text", r#"$[?!search(@, "(x{1000}){1000}")]"#], "too expensive"),
        (&["JSON.GET", "zeros", &format!("$[?@=={nines}]")], "too expensive"),
        (&["JSON.GET", "zeros", &format!("$[?@==length('{nines}')]")], "too expensive"),
        // The exhausted budget leaves unbalanced quotes in the text that would be indented.
        (&["JSON.GET", "brackets", "INDENT", " ", r#"$[0,?@=~"a{999999}"]"#, "$"], "too expensive"),
        (&["JSON.GET", "deep", "INDENT", &large[..200_000]], "reply exceeds"),
        (&["JSON.GET", "deep", "INDENT", &large], "cannot exceed 262144 bytes"),
        (&many_paths, "cannot exceed 262144 bytes"),
        (&["JSON.GET", "pair", &"[0]".repeat(2_000)], "longer than 4096"),
    ] {
        let reply = request(&mut wire, words).await;
        assert!(reply.starts_with("-ERR") && reply.contains(error), "{error}: {reply:.200}");
    }

    assert_eq!(wire.query("JSON.GET pair").await, r#""[1,2]""#);
    assert_eq!(wire.query("JSON.GET deep").await, format!("\"{deepest}\""));
}

#[tokio::test(flavor = "multi_thread")]
async fn merge_ignores_the_depth_of_matches_that_it_discards() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    request(&mut wire, &["JSON.SET", "deep", "$", &nested_arrays(128)]).await;

    assert_eq!(wire.query("JSON.MERGE deep $..* [[1]]").await, "OK");
    assert_eq!(wire.query("JSON.GET deep").await, r#""[[[1]]]""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_transaction_returns_the_most_deeply_nested_document() {
    let (_cluster, port) = follower(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    let deepest = "[".repeat(128) + "7" + &"]".repeat(128);
    request(&mut wire, &["JSON.SET", "a", "$", &deepest]).await;
    let expected = wire.query("JSON.RESP a $").await;
    assert!(expected.contains(":7"), "{expected}");

    // The connection answers `PING` itself, so it has to take the leader's reply apart.
    wire.check_pipeline("MULTI => OK \n PING => QUEUED \n INCR {a}n => QUEUED").await;
    assert_eq!(wire.query("JSON.RESP a $").await, "QUEUED");
    assert_eq!(wire.query("EXEC").await, format!("[PONG :1 {expected}]"));
}

#[tokio::test(flavor = "multi_thread")]
async fn command_with_many_matches_finishes_outside_the_executor() {
    let (_cluster, port) = follower(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    let ones = format!("[{}]", ["1"; 50_000].join(","));
    request(&mut wire, &["JSON.SET", "a", "$", &ones]).await;

    assert_eq!(wire.query("JSON.GET a $[*]").await, format!("\"{ones}\""));
    assert_eq!(wire.query("JSON.CLEAR a $[1:]").await, ":49999");
    assert_eq!(wire.query("JSON.GET a $[0,1,-1]").await, r#""[1,0,0]""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn filter_that_refers_to_the_root_or_matches_a_pattern_scans_a_large_document_once() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let items: Vec<_> = (0..20_000).map(|id| format!(r#"{{"id":{id},"s":"é {id}"}}"#)).collect();
    let document = format!(r#"{{"items":[{}],"wanted":7}}"#, items.join(","));
    request(&mut wire, &["JSON.SET", "a", "$", &document]).await;

    for filter in ["@.id == $.wanted", "@.id == value($..wanted)", r#"@.s =~ "^\w 7$""#] {
        let path = format!("$.items[?{filter}].id");
        assert_eq!(request(&mut wire, &["JSON.GET", "a", &path]).await, r#""[7]""#, "{filter}");
    }

    // Only the slower matcher knows word boundaries in text that is not ASCII.
    let path = r#"$.items[?@.s =~ "é\\b 7\\b"].id"#;
    assert_eq!(request(&mut wire, &["JSON.GET", "a", path]).await, r#""[7]""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn small_updates_of_a_large_document_replicate_only_their_changes() {
    const PADDING_BYTES: usize = 4 << 20;
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let mut wire = Wire::connect(port.address).await;
    let document = format!(r#"{{"padding":"{}","n":1,"list":[]}}"#, "x".repeat(PADDING_BYTES));
    request(&mut wire, &["JSON.SET", "a", "$", &document]).await;

    // Wait until both followers have received the document.
    wait_until(async || cluster.network.raft_bytes() > 2 * PADDING_BYTES).await;
    let before = cluster.network.raft_bytes();

    let script = r#"
        JSON.SET a $.n 2 => OK
        JSON.NUMINCRBY a $.n 1 => "[3]"
        JSON.ARRAPPEND a $.list 7 => [:1]
        JSON.MERGE a $ '{"n":4}' => OK
        JSON.DEL a $.list => :1
    "#;
    wire.check_pipeline(script).await;

    let replicated = cluster.network.raft_bytes() - before;
    assert!(replicated < PADDING_BYTES, "{replicated} bytes");
}
