//! Tests client-side caching with transactions that span Raft groups.

use std::collections::BTreeSet;

use super::ports::follower;
use super::wire::{Wire, shown};
use crate::test_cluster::Layout;

/// Enough keys to cover several groups.
const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

fn set_all(value: usize) -> String {
    KEYS.iter().fold("MSET".to_owned(), |request, key| format!("{request} {key} {value}"))
}

fn invalidation(key: &str) -> String {
    format!(r#">["invalidate" ["{key}"]]"#)
}

async fn next(wire: &mut Wire) -> String {
    shown(&wire.reply().await.expect("a message"))
}

async fn start_tracking(wire: &mut Wire, options: &str) {
    wire.query("HELLO 3").await;
    assert_eq!(wire.query(&format!("CLIENT TRACKING ON {options}")).await, "OK");
}

#[tokio::test(flavor = "multi_thread")]
async fn own_write_across_groups_is_invalidated_with_its_reply() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut cache = Wire::connect(port.address).await;
    start_tracking(&mut cache, "").await;

    for (round, key) in KEYS.into_iter().enumerate() {
        cache.query(&format!("GET {key}")).await;
        assert_eq!(cache.query(&set_all(round)).await, "OK");
        assert_eq!(cache.query("PING").await, invalidation(key));
        assert_eq!(next(&mut cache).await, "PONG");
    }
}

/// The first call of a script stores it, usually in another group than its key.
#[tokio::test(flavor = "multi_thread")]
async fn noloop_hides_own_writes_across_groups() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut cache = Wire::connect(port.address).await;
    let mut writer = Wire::connect(port.address).await;
    start_tracking(&mut cache, "NOLOOP").await;

    for (round, key) in KEYS.into_iter().enumerate() {
        let script = format!("redis.call('SET',KEYS[1],{round});return redis.call('GET',KEYS[1])");
        let reply = cache.query(&format!(r#"EVAL "{script}" 1 {key}"#)).await;
        assert_eq!(reply, format!(r#""{round}""#));
        assert_eq!(cache.query(&format!("{} {key} again", set_all(round))).await, "OK");

        // This write fetches any invalidation that is still on its way.
        assert_eq!(cache.query(&format!("DEL {key}")).await, ":1");
        assert_eq!(cache.query("PING").await, "PONG");

        writer.query(&format!("SET {key} theirs")).await;
        assert_eq!(next(&mut cache).await, invalidation(key));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn noloop_hides_a_deletion_that_is_split_across_groups() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut cache = Wire::connect(port.address).await;
    let mut writer = Wire::connect(port.address).await;
    writer.query(&set_all(1)).await;
    start_tracking(&mut cache, "BCAST NOLOOP").await;

    for (command, deleted) in [("DEL", ":8"), ("UNLINK", ":0")] {
        assert_eq!(cache.query(&format!("{command} {}", KEYS.join(" "))).await, deleted);
        assert_eq!(cache.query("PING").await, "PONG");
    }

    writer.query("SET a theirs").await;
    assert_eq!(next(&mut cache).await, invalidation("a"));
}

#[tokio::test(flavor = "multi_thread")]
async fn noloop_never_hides_another_clients_write_in_a_shared_commit() {
    let (_cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut cache = Wire::connect(port.address).await;
    let mut writer = Wire::connect(port.address).await;
    let mut bystander = Wire::connect(port.address).await;
    start_tracking(&mut cache, "BCAST PREFIX a NOLOOP").await;

    for round in 0..50 {
        // The other two requests wait for the bystander's commit, and then share the next one.
        bystander.send("MSET s 1 t 1 u 1 v 1 w 1 x 1 y 1 z 1\r\n").await;
        cache.send(set_all(2 * round) + "\r\n").await;
        assert_eq!(writer.query(&set_all(2 * round + 1)).await, "OK");
        assert_eq!(next(&mut bystander).await, "OK");

        let mut messages = BTreeSet::new();
        while !messages.contains("OK") || !messages.contains(&invalidation("a")) {
            messages.insert(next(&mut cache).await);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn noloop_does_not_hide_a_field_that_expires_during_an_own_write() {
    let (cluster, port) = follower(Layout::MANY_GROUPS).await;
    let mut cache = Wire::connect(port.address).await;
    cache.check_pipeline("HSET hash kept 1 brief 2 => :2").await;
    cache.check_pipeline("HEXPIRE hash 9 FIELDS 1 brief => [:1]").await;
    start_tracking(&mut cache, "NOLOOP").await;
    assert_eq!(cache.query("HGET hash brief").await, r#""2""#);

    cluster.clock.advance_ms(10_000);
    cache.send(format!("MULTI\r\nHSET hash kept 3\r\n{}\r\nEXEC\r\n", set_all(1))).await;
    while next(&mut cache).await != invalidation("hash") {}
}
