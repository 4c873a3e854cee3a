//! Tests blocking reads from lists and queues on real nodes.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::Mutex;

use redis::RedisResult;
use redis::aio::MultiplexedConnection;
use tokio::task::JoinSet;

use super::cluster::Cluster;
use super::retry_until_ok;
use crate::resp::wire::{Wire, shown};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn blocked_client_receives_a_value_pushed_on_another_node() {
    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    for (node, other) in [(0, 1), (1, 2), (2, 0)] {
        let address = cluster.resp_address(node).parse().expect("an address");
        let mut waiting = Wire::connect(address).await;
        // Requests ahead of the blocking command are answered right away, and requests behind it
        // wait.
        waiting.send("SET first 1\r\nBLPOP jobs 0\r\nGET first\r\n").await;
        assert_eq!(shown(&waiting.reply().await.expect("a reply")), "OK");
        let mut redis = cluster.redis(other).await;
        let push = redis::cmd("RPUSH").arg("jobs").arg("a").query_async::<i64>(&mut redis).await;
        assert_eq!(push.expect("acknowledged"), 1);
        let replies = [waiting.reply().await, waiting.reply().await];
        let replies = replies.map(|reply| shown(&reply.expect("a reply")));
        assert_eq!(replies, [r#"["jobs" "a"]"#, r#""1""#]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn nothing_is_popped_for_a_disconnected_client() {
    let cluster = Cluster::start(1, 4, &[]).await;
    cluster.ready().await;
    let address = cluster.resp_address(0).parse().expect("an address");
    let mut leaving = Wire::connect(address).await;
    leaving.send("PING\r\nBLPOP jobs 0\r\nPING\r\n").await;
    assert!(leaving.reply().await.is_some());

    let mut redis = cluster.redis(0).await;
    let before = clients(&mut redis).await;
    drop(leaving);
    while clients(&mut redis).await >= before {
        tokio::task::yield_now().await;
    }

    redis::cmd("RPUSH").arg("jobs").arg("a").query_async::<()>(&mut redis).await.expect("pushed");
    let popped: RedisResult<Option<String>> =
        redis::cmd("LPOP").arg("jobs").query_async(&mut redis).await;
    assert_eq!(popped.expect("answered").as_deref(), Some("a"));
}

async fn clients(redis: &mut MultiplexedConnection) -> usize {
    let list: String = redis::cmd("CLIENT").arg("LIST").query_async(redis).await.expect("a list");
    list.lines().count()
}

async fn connect(cluster: &Cluster, node: usize) -> Wire {
    Wire::connect(cluster.resp_address(node).parse().expect("an address")).await
}

/// Returns a client that is blocked in `request`. To make sure that it is blocked, a second client
/// on the same node then blocks too and waits until it times out.
async fn blocked(cluster: &Cluster, node: usize, request: &str) -> Wire {
    let mut waiter = connect(cluster, node).await;
    assert_eq!(waiter.query(&format!("PING\r\n{request}")).await, "PONG");
    assert_eq!(connect(cluster, node).await.query("BLPOP {jobs}none 0.5").await, "[nil]");
    waiter
}

async fn next_reply(wire: &mut Wire) -> String {
    shown(&wire.reply().await.expect("a reply"))
}

/// Sends `push` and `next` as one pipeline, and returns the reply to `next`.
async fn after_push(cluster: &Cluster, node: usize, push: &str, next: &str) -> String {
    let mut pusher = connect(cluster, node).await;
    pusher.query(&format!("{push}\r\n{next}")).await;
    next_reply(&mut pusher).await
}

/// Retries `scenario` with new keys until it succeeds. Retries are needed because blocked clients
/// are only served first as long as no node stalls and no leader changes
/// (docs/internals/execution.md).
async fn assert_holds(scenario: impl AsyncFn(&Cluster, String) -> bool) {
    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    for attempt in 0..5 {
        if scenario(&cluster, format!("{{jobs}}{attempt}")).await {
            return;
        }
    }
    panic!("a waiter was overtaken in every attempt");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn longest_waiter_is_served_before_a_pop_that_follows_the_push() {
    assert_holds(async |cluster, key| {
        let mut waiters = Vec::new();
        for node in [2, 0, 1] {
            waiters.push(blocked(cluster, node, &format!("BLPOP a b {key} 0")).await);
        }
        // Wait long enough for the first two waiters to renew their requests.
        connect(cluster, 0).await.query("BLPOP none 1.2").await;

        for node in 0..3 {
            if after_push(cluster, node, &format!("RPUSH {key} {node}"), &format!("LPOP {key}"))
                .await
                != "nil"
            {
                return false;
            }
        }

        for (place, waiter) in waiters.iter_mut().enumerate() {
            if next_reply(waiter).await != format!(r#"["{key}" "{place}"]"#) {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn values_that_are_pushed_together_go_to_the_waiters_in_order() {
    assert_holds(async |cluster, key| {
        // Whichever node leads, one of its clients waits behind clients whose pops take longer to
        // reach it.
        let pop = format!("BLPOP {key} 0");
        let moving = format!("BLMOVE {key} busy LEFT LEFT 0");
        let mut waiters = Vec::new();
        for (place, request) in [&pop, &moving, &pop, &pop, &pop, &moving].into_iter().enumerate() {
            waiters.push(blocked(cluster, place % 3, request).await);
        }
        connect(cluster, 0).await.query(&format!("RPUSH {key} v0 v1 v2 v3 v4 v5")).await;

        for (place, waiter) in waiters.iter_mut().enumerate() {
            if !next_reply(waiter).await.contains(&format!("v{place}")) {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn blocked_move_to_another_partition_completes_before_the_push_returns() {
    assert_holds(async |cluster, key| {
        let mut is_gone = true;
        for (node, destination) in ["a", "b"].into_iter().enumerate() {
            let mut waiter =
                blocked(cluster, node, &format!("BRPOPLPUSH {key} {destination} 0")).await;
            is_gone &= after_push(cluster, 2, &format!("RPUSH {key} v"), &format!("LLEN {key}"))
                .await
                == ":0";
            assert_eq!(next_reply(&mut waiter).await, r#""v""#);
            assert_eq!(waiter.query(&format!("LPOP {destination} 2")).await, r#"["v"]"#);
        }
        is_gone
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn waiting_consumer_gets_an_entry_before_a_later_one() {
    assert_holds(async |cluster, key| {
        connect(cluster, 0).await.query(&format!("XGROUP CREATE {key} g $ MKSTREAM")).await;
        let read = |consumer: &str| format!("XREADGROUP GROUP g {consumer} STREAMS {key} >");
        let mut waiter = blocked(cluster, 1, &read("first BLOCK 0")).await;
        after_push(cluster, 0, &format!("XADD {key} 1-1 f v"), &read("later")).await == "[nil]"
            && next_reply(&mut waiter).await.contains("1-1")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn waiter_survives_a_key_of_another_type_and_a_lost_quorum() {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    let mut waiter = blocked(&cluster, 0, "BLPOP jobs 0").await;
    assert_eq!(query_once(&cluster, "XADD jobs 1-1 f v").await, r#""1-1""#);

    cluster.kill(1);
    cluster.kill(2);
    // If the blocked client were subject to the same timeout as these requests, it would have timed
    // out by the third failure.
    for _ in 0..3 {
        while !query_once(&cluster, "EXISTS jobs").await.starts_with('-') {}
    }

    cluster.launch(1);
    while query_once(&cluster, "DEL jobs").await.starts_with('-') {}
    while query_once(&cluster, "RPUSH jobs v").await.starts_with('-') {}
    assert_eq!(next_reply(&mut waiter).await, r#"["jobs" "v"]"#);
}

/// Sends `request` to node 0 on a new connection, because a failure closes the connection.
async fn query_once(cluster: &Cluster, request: &str) -> String {
    connect(cluster, 0).await.query(request).await
}

/// The messages that all the workers together have taken and acknowledged.
#[derive(Default)]
struct Ledger {
    taken: HashSet<String>,
    acknowledged: HashSet<String>,
}

/// Every pushed message is taken, and no message is delivered again after it was acknowledged, even
/// though a node is killed along the way.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn workers_lose_nothing_when_a_node_is_killed() {
    const MESSAGES: usize = 300;
    const WORKERS: usize = 4;
    let mut cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;

    let ledger = Arc::new(Mutex::new(Ledger::default()));
    let mut workers = JoinSet::new();
    for worker in 0..WORKERS {
        // No worker is connected to the node that will be killed, but that node leads partitions.
        let redis = cluster.redis(worker % 2).await;
        workers.spawn(work(redis, ledger.clone(), MESSAGES));
    }

    let pushing = cluster.redis(0).await;
    for number in 0..MESSAGES {
        if number == MESSAGES / 3 {
            cluster.kill(2);
        }
        let push = || async {
            let mut redis = pushing.clone();
            let payload = format!("m{number}");
            let command = redis::cmd("Q.PUSH")
                .arg(format!("jobs{}", number % 4))
                .arg(&["ID", &payload, "VALUES", &payload])
                .to_owned();
            command.query_async::<Vec<u64>>(&mut redis).await
        };
        assert_eq!(retry_until_ok(push).await.len(), 1);
    }

    while let Some(ended) = workers.join_next().await {
        ended.expect("a worker saw a message again that it had acknowledged");
    }
    assert_eq!(ledger.lock().expect("whole").taken.len(), MESSAGES);
}

/// Takes and acknowledges messages until all of them have been taken.
async fn work(redis: MultiplexedConnection, ledger: Arc<Mutex<Ledger>>, messages: usize) {
    type Taken = Vec<(u64, String, String, u64, Vec<String>)>;
    let mut turn = 0;
    while ledger.lock().expect("whole").taken.len() < messages {
        turn += 1;
        let queue = format!("jobs{}", turn % 4);
        let mut connection = redis.clone();
        let take = redis::cmd("Q.TAKE")
            .arg(&queue)
            .arg(&["COUNT", "5", "VISIBLE", "3000", "WAIT", "50"])
            .to_owned();
        // Messages that were leased by a failed request become available again when their lease
        // expires.
        let taken: RedisResult<Taken> = take.query_async(&mut connection).await;
        for (_, receipt, payload, ..) in taken.unwrap_or_default() {
            {
                let mut ledger = ledger.lock().expect("whole");
                assert!(!ledger.acknowledged.contains(&payload), "{payload} again");
                ledger.taken.insert(payload.clone());
            }
            let acknowledge = || async {
                let mut redis = redis.clone();
                let command = redis::cmd("Q.ACK").arg(&queue).arg(&receipt).to_owned();
                command.query_async::<u64>(&mut redis).await
            };
            if retry_until_ok(acknowledge).await == 1 {
                ledger.lock().expect("whole").acknowledged.insert(payload);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn waiter_is_served_before_a_pop_that_follows_a_script() {
    assert_holds(async |cluster, key| {
        let push = format!(
            "EVAL \"redis.call('rpush',KEYS[1],1) redis.call('mset','a',1,'b',1)\" 1 {key}"
        );
        let mut is_served = true;
        for node in 0..3 {
            let _waiter = blocked(cluster, (node + 1) % 3, &format!("BLPOP {key} 0")).await;
            is_served &= after_push(cluster, node, &push, &format!("LPOP {key}")).await == "nil";
        }
        is_served
    })
    .await;
}
