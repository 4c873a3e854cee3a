//! Tests the behavior of strings, hashes and streams that cannot be compared against Redis.

use super::ports::proxy;
use super::wire::converse;

async fn check(script: &str) {
    let (_cluster, port) = proxy().await;
    converse(port.address, script).await;
}

#[tokio::test]
async fn set_ifeq_takes_an_expiry_and_get() {
    check(
        r#"
        SET k a IFEQ a PX 500 => nil
        SET k a => OK
        SET k b IFEQ x PX 500 GET => "a"
        PTTL k => :-1
        SET k b IFEQ a PX 500 => OK
        SET k 0.1 IFEQ b KEEPTTL GET => "b"
        INCRBYFLOAT k 0.2 => "0.3"
        SETBIT k 7 1 => :0
        PTTL k => :500
        SET k c IFEQ 1.3 GET => "1.3"
        PTTL k => :-1
        SET k d IFEQ c PXAT 1 => OK
        EXISTS k => :0
        "#,
    )
    .await;
}

#[tokio::test]
async fn hscan_can_leave_out_values() {
    check(
        r#"
        HSET h f v => :1
        HSCAN h 0 NOVALUES => ["0" ["f"]]
        SSCAN s 0 NOVALUES => -ERR NOVALUES option can only be used in HSCAN
        "#,
    )
    .await;
}

#[tokio::test]
async fn consumer_groups_seek_to_both_ends_and_keep_their_lag_after_xsetid() {
    check(
        r#"
        XADD s 1-1 f v => "1-1"
        XGROUP CREATE s g $ => OK
        XGROUP SETID s g - => OK
        XSETID s 5 ENTRIESADDED 10 => OK
        XINFO GROUPS s => [["name" "g" "consumers" :0 "pending" :0 "last-delivered-id" "0-0" "entries-read" :9 "lag" :1]]
        XREADGROUP GROUP g c STREAMS s > => [["s" [["1-1" ["f" "v"]]]]]
        XGROUP SETID s g + => OK
        XADD s 5-* f v => "5-1"
        XREADGROUP GROUP g c STREAMS s > => [nil]
        "#,
    )
    .await;
}

#[tokio::test]
async fn full_description_of_a_stream_has_its_pending_entries() {
    check(concat!(
        r#"
        XADD s 1-1 f v => "1-1"
        XGROUP CREATE s g $ => OK
        XCLAIM s g c 0 1-1 FORCE TIME 5 RETRYCOUNT 3 JUSTID => ["1-1"]
        XINFO STREAM s FULL => ["length" :1 "radix-tree-keys" :0 "radix-tree-nodes" :0 "last-generated-id" "1-1" "#,
        r#""max-deleted-entry-id" "0-0" "entries-added" :1 "recorded-first-entry-id" "1-1" "entries" [["1-1" ["f" "v"]]] "#,
        r#""groups" [["name" "g" "last-delivered-id" "1-1" "entries-read" :1 "lag" :0 "pel-count" :1 "pending" [["1-1" "c" :5 :3]] "#,
        r#""consumers" [["name" "c" "seen-time" :1700000000000 "active-time" :1700000000000 "pel-count" :1 "pending" [["1-1" :5 :3]]]]]]]"#,
    ))
    .await;
}

#[tokio::test]
async fn last_id_cannot_be_before_a_deleted_one() {
    check(
        r#"
        XADD s 1-1 f v => "1-1"
        XSETID s 5 MAXDELETEDID 4 => OK
        XSETID s 3 => -ERR The ID specified in XSETID is smaller than current max_deleted_entry_id
        XSETID s 4 => OK
        "#,
    )
    .await;
}

#[tokio::test]
async fn xread_returns_the_last_entry_for_a_plus() {
    check(
        r#"
        XREAD STREAMS s + => [nil]
        XADD s 1 f v => "1-0"
        XADD s 2 f w => "2-0"
        XREAD STREAMS s none + + => [["s" [["2-0" ["f" "w"]]]]]
        "#,
    )
    .await;
}

#[tokio::test]
async fn fields_keep_their_expiries_until_they_are_set() {
    check(
        r#"
        HSET h a 1 b 2 c 3 => :3
        HPEXPIRE h 1100 FIELDS 3 a b none => [:1 :1 :-2]
        HEXPIRE h 9 GT FIELDS 2 b c => [:1 :0]
        HINCRBY h a 1 => :2
        RENAME h g => OK
        HTTL g FIELDS 3 a b c => [:2 :9 :-1]
        HEXPIREAT g 1 FIELDS 1 c => [:2]
        TTL g => :-1
        HSET g a 1 => :0
        HPEXPIRETIME g FIELDS 3 a b c => [:-1 :1700000009000 :-2]
        HPERSIST g FIELDS 3 a b c => [:-1 :1 :-2]
        HEXPIRE g 9 FIELDS 2 a => -ERR The `numfields` parameter must match the number of arguments
        HEXPIRE g 9 NX FIELDS 0 => -ERR Parameter `numFields` should be greater than 0
        HEXPIRE g 999999999999999 FIELDS 1 a => -ERR invalid expire time in 'hexpire' command
        "#,
    )
    .await;
}

#[tokio::test]
async fn tracking_options_are_checked_and_described() {
    check(
        r#"
        CLIENT TRACKING ON PREFIX a => -ERR PREFIX option requires BCAST mode to be enabled
        CLIENT GETREDIR => :-1
        CLIENT TRACKING ON BCAST PREFIX a => OK
        CLIENT TRACKING ON BCAST PREFIX ab => -ERR Prefixes for a single client must not overlap.
        CLIENT TRACKING ON => -ERR You can't switch the mode before disabling tracking for this client
        CLIENT TRACKING ON BCAST PREFIX b NOLOOP => OK
        CLIENT CACHING YES => -ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.
        CLIENT TRACKINGINFO => ["flags" ["on" "bcast" "noloop"] "redirect" :0 "prefixes" ["a" "b"]]
        RESET => RESET
        CLIENT GETREDIR => :-1
        "#,
    )
    .await;
}

#[tokio::test]
async fn valkey_options_are_supported() {
    check(
        r#"
        HSETEX h XX FIELDS 1 f v => :0
        HSETEX h NX PX 500 FIELDS 1 f v => :1
        HSETEX h NX FIELDS 1 g v => :0
        HSETEX h XX FNX FIELDS 1 g v => :1
        HPTTL h FIELDS 2 f g => [:500 :-1]
        ZADD z 1 a => :1
        ZSCAN z 0 NOSCORES => ["0" ["a"]]
        "#,
    )
    .await;
}

#[tokio::test]
async fn lag_leaves_out_deleted_entries_and_entries_read_can_be_set() {
    check(
        r#"
        EVAL "for id = 1, 1100 do redis.call('XADD', 's', id, 'f', 'v') end" 1 s => nil
        XGROUP CREATE s g 4 ENTRIESREAD 3 => OK
        XDEL s 7 8 => :2
        XREADGROUP GROUP g c COUNT 1 NOACK STREAMS s > => [["s" [["5-0" ["f" "v"]]]]]
        XINFO GROUPS s => [["name" "g" "consumers" :1 "pending" :0 "last-delivered-id" "5-0" "entries-read" :4 "lag" :1093]]
        XDEL s 1099 => :1
        XINFO GROUPS s => [["name" "g" "consumers" :1 "pending" :0 "last-delivered-id" "5-0" "entries-read" :4 "lag" nil]]
        XGROUP SETID s g 1000 => OK
        XINFO GROUPS s => [["name" "g" "consumers" :1 "pending" :0 "last-delivered-id" "1000-0" "entries-read" :1000 "lag" :99]]
        "#,
    )
    .await;
}

#[tokio::test]
async fn approximate_trim_with_a_small_limit_makes_progress() {
    check(
        r#"
        EVAL "for id = 1, 220 do redis.call('XADD', 's', id, 'f', 'v') end" 1 s => nil
        XTRIM s MAXLEN ~ 50 LIMIT 50 => :50
        XADD s MAXLEN ~ 50 LIMIT 30 221 f v => "221-0"
        XLEN s => :141
        XTRIM s MAXLEN ~ 50 LIMIT 50 => :0
        "#,
    )
    .await;
}

#[tokio::test]
async fn group_claims_the_longest_idle_entries_before_it_reads_new_ones() {
    check(
        r#"
        EVAL "for id = 1, 5 do redis.call('XADD', 's', id, 'f', 'v') end" 1 s => nil
        XGROUP CREATE s g 3 => OK
        XCLAIM s g one 0 1 IDLE 100 FORCE JUSTID => ["1-0"]
        XCLAIM s g one 0 2 3 IDLE 200 FORCE JUSTID => ["2-0" "3-0"]
        XDEL s 2 => :1
        XREADGROUP GROUP g two COUNT 3 CLAIM 100 STREAMS s > => [["s" [["3-0" ["f" "v"] :200 :1] ["1-0" ["f" "v"] :100 :1] ["4-0" ["f" "v"] :0 :0]]]]
        XREADGROUP GROUP g two CLAIM 100 NOACK STREAMS s > => [["s" [["5-0" ["f" "v"] :0 :0]]]]
        XREADGROUP GROUP g two CLAIM 100 STREAMS s > => [nil]
        XPENDING s g - + 9 two => [["1-0" "two" :0 :2] ["3-0" "two" :0 :2] ["4-0" "two" :0 :1]]
        "#,
    )
    .await;
}

#[tokio::test]
async fn only_an_exact_trim_goes_past_many_pending_entries() {
    check(
        r#"
        EVAL "for id = 1, 400 do redis.call('XADD', 's', id, 'f', 'v') end" 1 s => nil
        XGROUP CREATE s g 0 => OK
        EVAL "redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>')" 1 s => nil
        XACK s g 2 300 => :2
        XTRIM s MAXLEN ~ 1 ACKED => :1
        XTRIM s MAXLEN 1 ACKED => :1
        "#,
    )
    .await;
}
