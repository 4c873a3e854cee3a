//! Tests the delivery of messages and keyspace events between nodes, and `CLIENT UNBLOCK`.

use std::time::{Duration, Instant};

use super::cluster::{Cluster, TIMEOUT};
use super::settled;
use crate::resp::wire::{Wire, shown};

pub(super) async fn connect(cluster: &Cluster, node: usize) -> Wire {
    Wire::connect(cluster.resp_address(node).parse().unwrap()).await
}

pub(super) async fn wait_for_reply(wire: &mut Wire, request: &str, expected: &str) {
    let deadline = Instant::now() + TIMEOUT;
    while wire.query(request).await != expected {
        assert!(Instant::now() < deadline, "{request} does not return {expected}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn messages_reach_other_nodes_in_order_while_one_node_is_stalled() {
    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    let mut subscribers = [connect(&cluster, 1).await, connect(&cluster, 2).await];
    for subscriber in &mut subscribers {
        subscriber.query("SUBSCRIBE a").await;
    }
    let mut publisher = connect(&cluster, 0).await;
    wait_for_reply(&mut publisher, "PUBSUB NUMSUB a", r#"["a" :2]"#).await;

    cluster.suspend(2);
    publisher
        .send(
            (0..2_000).map(|number| format!("PUBLISH a {number}\r\n")).collect::<Vec<_>>().concat(),
        )
        .await;
    for number in 0..2_000 {
        let message = shown(&subscribers[0].reply().await.unwrap());
        assert_eq!(message, format!(r#"["message" "a" "{number}"]"#));
        publisher.reply().await.unwrap();
    }

    wait_for_reply(&mut publisher, "PUBLISH a x", ":1").await;
    cluster.resume(2);
    wait_for_reply(&mut publisher, "PUBLISH a x", ":2").await;
}

/// Requests on the key `k`, each with the events that it causes for that key.
const EVENTS: &[(&str, &str)] = &[
    ("SET k v PX 50", "set expire expired"),
    ("LTRIM k 0 1", ""),
    ("RPUSH k a", "rpush"),
    ("LPOP k", "lpop del"),
    ("HSET k f v g v", "hset"),
    ("HPEXPIRE k 1 FIELDS 1 f", "hexpire hexpired"),
    ("DEL k", "del"),
    ("EVAL \"redis.call('sadd','k',1) redis.call('spop','k')\" 0", "sadd spop del"),
    ("MSET k 1 a 1 b 1 c 1", "set"),
    ("SET k 2 NX", ""),
    ("EXPIRE k 0", "del"),
    ("JSON.SET k $ [1,2]", "json.set"),
    ("JSON.ARRPOP k", "json.arrpop"),
    ("JSON.DEL k $[5]", ""),
    ("JSON.DEL k", "del json.del"),
    ("ZADD k 1 m", "zadd"),
    ("RENAME k z", "rename_from"),
    ("ZUNIONSTORE k 1 z", "zunionstore"),
    ("SORT z ALPHA STORE k", "sortstore"),
    ("SUNIONSTORE k none", "del"),
    ("GEORADIUSBYMEMBER z m 1 km STORE k", "georadiusstore"),
    ("ZPOPMIN k", "zpopmin del"),
    ("XADD k * f v", "xadd"),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn keyspace_events_are_delivered_once_and_stay_enabled_after_a_restart() {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    cluster.wait_for(0, |answer| settled(answer, 3)).await;
    let mut writer = connect(&cluster, 0).await;
    let mut subscriber = connect(&cluster, 1).await;
    subscriber.query("SUBSCRIBE __keyspace@0__:k").await;

    wait_for_reply(&mut writer, "CONFIG SET notify-keyspace-events KEA", "OK").await;
    let get = "CONFIG GET notify-*";
    let enabled = r#"["notify-keyspace-events" "AKE"]"#;
    for node in 0..3 {
        wait_for_reply(&mut connect(&cluster, node).await, get, enabled).await;
    }

    for (request, events) in EVENTS {
        let reply = writer.query(request).await;
        assert!(!reply.starts_with('-'), "{request}: {reply}");
        for event in events.split_whitespace() {
            let message = shown(&subscriber.reply().await.unwrap());
            assert_eq!(
                message,
                format!(r#"["message" "__keyspace@0__:k" "{event}"]"#),
                "{request}"
            );
        }
    }

    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.launch(node));
    cluster.ready().await;
    cluster.redis(2).await;
    wait_for_reply(&mut connect(&cluster, 2).await, get, enabled).await;
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn blocked_client_is_unblocked_with_a_timeout_or_an_error() {
    let cluster = Cluster::start(1, 4, &[]).await;
    cluster.ready().await;
    let mut blocked = connect(&cluster, 0).await;
    assert_eq!(blocked.query("CLIENT ID").await, ":1");
    let mut other = connect(&cluster, 0).await;
    for (how, expected) in [("ERROR", "-UNBLOCKED"), ("TIMEOUT", "nil")] {
        let request = format!("CLIENT UNBLOCK 1 {how}");
        assert_eq!(other.query(&request).await, ":0");
        blocked.send("BLPOP list 0\r\n").await;
        wait_for_reply(&mut other, &request, ":1").await;
        assert!(shown(&blocked.reply().await.unwrap()).contains(expected));
    }
}
