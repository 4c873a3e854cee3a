//! Tests publish/subscribe on a single node.

use super::ports::{follower, proxy};
use super::wire::{Wire, converse, shown};
use crate::test_cluster::{Layout, partition};

async fn next(wire: &mut Wire) -> String {
    shown(&wire.reply().await.expect("a message"))
}

#[tokio::test]
async fn resp2_subscriber_is_restricted_until_it_unsubscribes() {
    let (_cluster, port) = proxy().await;
    let script = r#"
        UNSUBSCRIBE => ["unsubscribe" nil :0]
        SUBSCRIBE a => ["subscribe" "a" :1]
        PSUBSCRIBE a* => ["psubscribe" "a*" :2]
        SSUBSCRIBE a => ["ssubscribe" "a" :1]
        PING => ["pong" ""]
        GET a => -ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context
        PUNSUBSCRIBE => ["punsubscribe" "a*" :1]
        RESET => RESET
        PUBLISH a x => :0
        PUBSUB SHARDCHANNELS => []
    "#;
    converse(port.address, script).await;
}

#[tokio::test]
async fn messages_of_pipelines_transactions_and_scripts_keep_their_order() {
    let (_cluster, port) = proxy().await;
    let mut subscriber = Wire::connect(port.address).await;
    subscriber.query("HELLO 3").await;
    subscriber.query("PSUBSCRIBE a*").await;
    assert_eq!(subscriber.query("PUBSUB NUMPAT").await, ":1");
    let mut publisher = Wire::connect(port.address).await;
    publisher.send("SPUBLISH a 0\r\nPUBLISH a 1\r\nMULTI\r\nPUBLISH a 2\r\nEXEC\r\n").await;
    publisher
        .send("PUBLISH a 3\r\nEVAL \"redis.call('publish','a',4)\" 0\r\nPUBLISH a 5\r\n")
        .await;
    for number in 1..=5 {
        assert_eq!(next(&mut subscriber).await, format!(r#">["pmessage" "a*" "a" "{number}"]"#));
    }
}

#[tokio::test]
async fn message_waits_for_the_write_before_it() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    cluster.network.hold_requests([partition("k")]);
    let mut subscriber = Wire::connect(port.address).await;
    subscriber.query("SUBSCRIBE a").await;
    let mut publisher = Wire::connect(port.address).await;
    publisher.send("SET k v\r\nPUBLISH a late\r\n").await;
    cluster.network.wait_for_held_request().await;
    converse(port.address, "PUBLISH a early => :1").await;
    cluster.network.heal();
    assert_eq!(next(&mut subscriber).await, r#"["message" "a" "early"]"#);
    assert_eq!(next(&mut subscriber).await, r#"["message" "a" "late"]"#);
}

#[tokio::test]
async fn message_precedes_the_command_behind_it() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    cluster.network.hold_requests([partition("lock")]);
    let mut subscriber = Wire::connect(port.address).await;
    subscriber.query("SUBSCRIBE a").await;

    let mut publisher = Wire::connect(port.address).await;
    publisher.send("PUBLISH a guarded\r\nDEL lock\r\n").await;
    cluster.network.wait_for_held_request().await;
    converse(port.address, "PUBLISH a next => :1").await;
    cluster.network.heal();

    assert_eq!(next(&mut subscriber).await, r#"["message" "a" "guarded"]"#);
    assert_eq!(next(&mut subscriber).await, r#"["message" "a" "next"]"#);
}

#[tokio::test]
async fn unordered_pipeline_needs_no_round_for_each_message() {
    let (cluster, port) = follower(Layout::ONE_GROUP).await;
    let script = r#"
        CLIENT UNORDERED ON => OK
        SET k 1 => OK
        PUBLISH a 1 => :0
        SET k 2 => OK
        PUBLISH a 2 => :0
    "#;
    Wire::connect(port.address).await.check_pipeline(script).await;
    assert_eq!(cluster.network.forwarded_requests(), 1);
}

#[tokio::test]
async fn subscriber_that_does_not_read_is_disconnected() {
    let (_cluster, port) = proxy().await;
    let mut subscriber = Wire::connect(port.address).await;
    subscriber.query("SUBSCRIBE a").await;
    let mut publisher = Wire::connect(port.address).await;
    let request = format!("*3\r\n$7\r\nPUBLISH\r\n$1\r\na\r\n$1048576\r\n{}", "x".repeat(1 << 20));
    for _ in 0..100 {
        assert!(publisher.query(&request).await.starts_with(':'));
    }
    while subscriber.reply().await.is_some() {}
    assert_eq!(publisher.query("PUBLISH a x").await, ":0");
}
