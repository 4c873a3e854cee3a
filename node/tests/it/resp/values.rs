//! What cannot be compared with Redis 7.0 about strings, hashes and streams.

use super::fake::proxy;
use super::wire::converse;

async fn check(script: &str) {
    let (_store, port) = proxy().await;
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
async fn groups_move_to_both_ends_and_keep_their_lag_after_xsetid() {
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
        r#""consumers" [["name" "c" "seen-time" :1700000000000 "pel-count" :1 "pending" [["1-1" :5 :3]]]]]]]"#,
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
