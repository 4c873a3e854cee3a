//! Tests that port 6380 behaves like a single server, regardless of which nodes its clients are
//! connected to.

use std::time::{Duration, Instant};

use super::cluster::{Cluster, TIMEOUT};
use super::pubsub::{connect, wait_for_reply};
use crate::resp::wire::{Wire, shown};

const PUBLISH: &str = "EVAL \"return redis.call('PUBLISH', 'news', 'x')\" 1 key";

/// Starts three nodes, connects a client named `worker-N` to each, and waits until the nodes can
/// reach each other.
async fn start() -> (Cluster, [Wire; 3]) {
    let cluster = Cluster::start(3, 4, &[]).await;
    let mut wires =
        [connect(&cluster, 0).await, connect(&cluster, 1).await, connect(&cluster, 2).await];
    for (node, wire) in wires.iter_mut().enumerate() {
        wire.query(&format!("CLIENT SETNAME worker-{node}")).await;
        wait_for_reply(wire, "CLIENT UNPAUSE", "OK").await;
    }
    (cluster, wires)
}

async fn in_multi(wire: &mut Wire, requests: &[&str]) -> String {
    wire.query("MULTI").await;
    for request in requests {
        assert_eq!(wire.query(request).await, "QUEUED");
    }
    wire.query("EXEC").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn clients_of_other_nodes_are_listed_unblocked_and_closed() {
    let (cluster, [mut admin, mut second, mut third]) = start().await;
    assert_eq!(admin.query("CLIENT LIST").await.matches("name=worker-").count(), 3);
    let list = in_multi(&mut admin, &["INCR a", "CLIENT LIST", "INCR b"]).await;
    assert!(list.matches("name=worker-").count() == 3 && list.ends_with(" :1]"), "{list}");
    let mut cluster_client = Wire::connect(cluster.cluster_resp_address(0).parse().unwrap()).await;
    assert!(!cluster_client.query("CLIENT LIST").await.contains("worker-"));

    let id = second.query("CLIENT ID").await.split_off(1);
    second.send("BLPOP list 0\r\n").await;
    wait_for_reply(&mut admin, &format!("CLIENT UNBLOCK {id}"), ":1").await;
    assert_eq!(shown(&second.reply().await.unwrap()), "[nil]");

    let kill = format!("CLIENT KILL ID {id}");
    admin.query("WATCH a").await;
    second.query("INCR a").await;
    assert_eq!(in_multi(&mut admin, &[&kill]).await, "[nil]");
    assert_eq!(second.query("PING").await, "PONG");
    assert_eq!(in_multi(&mut admin, &[&kill]).await, "[:1]");
    assert_eq!(second.reply().await, None);
    assert_eq!(
        admin.query(&format!("CLIENT KILL {}", third.stream.local_addr().unwrap())).await,
        "OK"
    );
    assert_eq!(third.reply().await, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn transactions_count_the_subscribers_of_all_nodes() {
    let (mut cluster, [mut publisher, mut second, mut third]) = start().await;
    second.query("SUBSCRIBE news").await;
    third.query("PSUBSCRIBE n*").await;
    assert_eq!(publisher.query(PUBLISH).await, ":2");
    let replies =
        in_multi(&mut publisher, &["PUBLISH news x", "SPUBLISH news x", "PUBSUB NUMPAT"]).await;
    assert_eq!(replies, "[:2 :0 :1]");
    let count =
        "EVAL \"return {redis.call('INCR', 'n'), redis.call('PUBSUB', 'NUMSUB', 'news')}\" 1 n";
    assert_eq!(publisher.query(count).await, r#"[:1 ["news" :1]]"#);

    cluster.kill(0);
    cluster.launch(0);
    cluster.ready().await;
    publisher = connect(&cluster, 0).await;
    wait_for_reply(&mut publisher, PUBLISH, ":2").await;
    drop(second);
    wait_for_reply(&mut publisher, PUBLISH, ":1").await;
    cluster.kill(2);
    wait_for_reply(&mut publisher, PUBLISH, ":0").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn unresponsive_node_is_reported_within_two_seconds() {
    let (cluster, [mut admin, mut second, mut third]) = start().await;
    let kill = format!("CLIENT KILL ID {}", &second.query("CLIENT ID").await[1..]);
    cluster.suspend(2);
    assert!(admin.query("CLIENT PAUSE 600000 WRITE").await.starts_with("-ERR no answer"));
    assert!(admin.query("CLIENT UNPAUSE").await.starts_with("-ERR no answer"));
    assert!(!admin.query(&kill.replace("KILL", "LIST")).await.contains("missing-node"));
    for (request, expected) in [
        ("CLIENT LIST", "missing-node=n2"),
        ("CLIENT LIST", "name=worker-1"),
        ("CLIENT KILL TYPE pubsub", "-ERR no answer from node n2;"),
        ("CLIENT PAUSE 0", "-ERR no answer from node n2;"),
        ("INFO flin", "missing_nodes:n2"),
        ("PUBSUB NUMPAT", ":0"),
        (&kill, ":1"),
    ] {
        let started = Instant::now();
        let reply = admin.query(request).await;
        assert!(reply.contains(expected), "{request}: {reply}");
        assert!(started.elapsed() < Duration::from_secs(2), "{request}");
    }

    cluster.resume(2);
    wait_for_reply(&mut admin, "CLIENT KILL TYPE pubsub", ":0").await;
    assert_eq!(third.query("PUBLISH news x").await, ":0", "the pause has ended");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn pause_blocks_the_clients_of_all_nodes() {
    let (_cluster, [mut admin, mut second, mut third]) = start().await;
    third.query("MULTI").await;
    third.query("INCR b").await;
    assert_eq!(admin.query("CLIENT PAUSE 600000 WRITE").await, "OK");
    third.send("EXEC\r\n").await;
    assert_eq!(second.query("GET a\r\nINCR a").await, "nil");

    let started = Instant::now();
    assert_eq!(admin.query("CLIENT PAUSE 300").await, "OK");
    assert_eq!(admin.query("MGET a b").await, "[nil nil]");
    assert!(started.elapsed() >= Duration::from_millis(300));
    assert_eq!(admin.query("CLIENT UNPAUSE").await, "OK");
    assert_eq!(shown(&second.reply().await.unwrap()), ":1");
    assert_eq!(shown(&third.reply().await.unwrap()), "[:1]");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn idle_time_is_reset_by_an_access_on_any_node() {
    let (_cluster, [mut admin, mut second, _]) = start().await;
    assert_eq!(admin.query("OBJECT IDLETIME a").await, "nil");
    admin.query("MSET a 1 b 1 c 1").await;

    let deadline = Instant::now() + TIMEOUT;
    let mut idle_s = async |key| {
        admin.query(&format!("TTL {key}")).await;
        loop {
            let reply = admin.query(&format!("OBJECT IDLETIME {key}")).await;
            // On a busy host, a node may answer too late.
            if !reply.starts_with("-ERR no answer") || Instant::now() > deadline {
                return reply[1..].parse::<u64>().expect(&reply);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };

    while idle_s("a").await < 3 {
        assert!(Instant::now() < deadline, "the key does not become idle");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    second.query("MGET none b").await;
    second.query("EVAL \"redis.call('GET', 'c')\" 0").await;
    assert!(idle_s("b").await.max(idle_s("c").await) + 1 < idle_s("a").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn blocked_consumer_claims_an_entry_once_it_is_idle() {
    let (_cluster, [mut first, mut second, _]) = start().await;
    for request in ["XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g one STREAMS s >"] {
        first.query(request).await;
    }
    let reply = second.query("XREADGROUP GROUP g two BLOCK 0 CLAIM 300 STREAMS s >").await;
    let idle_ms = reply
        .strip_prefix(r#"[["s" [["1-0" ["f" "v"] :"#)
        .and_then(|rest| rest.strip_suffix(" :1]]]]"));
    assert!(idle_ms.expect(&reply).parse::<u64>().unwrap() >= 300, "{reply}");
}
