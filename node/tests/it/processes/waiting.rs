//! Waiting for something to take, from lists and queues of real nodes.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::Mutex;

use redis::RedisResult;
use redis::aio::MultiplexedConnection;
use tokio::task::JoinSet;

use super::cluster::Cluster;
use super::retried;
use crate::resp::wire::{Wire, shown};

#[tokio::test(flavor = "multi_thread")]
async fn whoever_waits_gets_what_is_pushed_at_another_node() {
    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    for (node, other) in [(0, 1), (1, 2), (2, 0)] {
        let address = cluster.resp_address(node).parse().expect("an address");
        let mut waiting = Wire::connect(address).await;
        // What comes before is answered before, and what comes behind waits.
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
async fn nothing_is_taken_for_a_client_that_is_gone() {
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

/// What all workers together have done.
#[derive(Default)]
struct Ledger {
    taken: HashSet<String>,
    acknowledged: HashSet<String>,
}

/// Everything pushed is taken, and nothing again after it was acknowledged, though a node is killed meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn workers_lose_nothing_when_a_node_is_killed() {
    const MESSAGES: usize = 300;
    const WORKERS: usize = 4;
    let mut cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    let ledger = Arc::new(Mutex::new(Ledger::default()));
    let mut workers = JoinSet::new();
    for worker in 0..WORKERS {
        // The node that is killed serves none of them, but leads partitions.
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
            let words = format!("m{number}");
            let command = redis::cmd("Q.PUSH")
                .arg(format!("jobs{}", number % 4))
                .arg(&["ID", &words, "VALUES", &words])
                .to_owned();
            command.query_async::<Vec<u64>>(&mut redis).await
        };
        assert_eq!(retried(push).await.len(), 1);
    }
    while let Some(ended) = workers.join_next().await {
        ended.expect("a worker saw a message again that it had acknowledged");
    }
    assert_eq!(ledger.lock().expect("whole").taken.len(), MESSAGES);
}

/// Takes and acknowledges until everything has been taken.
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
        // What was leased by a request that failed comes back when its time is over.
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
            if retried(acknowledge).await == 1 {
                ledger.lock().expect("whole").acknowledged.insert(payload);
            }
        }
    }
}
