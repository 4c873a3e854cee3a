//! Tests transactions that several nodes run on the same keys.

use futures::future::join_all;
use redis::aio::MultiplexedConnection;

use super::cluster::Cluster;
use super::{retry_until_ok, settled};

const ACCOUNTS: [&str; 4] = ["a", "b", "c", "d"];

/// A script that transfers one unit. It takes effect only once for each `ARGV[1]`, so it is safe to
/// retry.
const TRANSFER: &str = "
    if redis.call('SADD', 'done', ARGV[1]) == 0 then return end
    redis.call('SET', KEYS[1], (redis.call('GET', KEYS[1]) or 0) - 1)
    redis.call('INCR', KEYS[2])
    redis.call('RPUSH', 'journal', ARGV[1])
    redis.call('XADD', 'events', '*', 'transfer', ARGV[1])
    redis.call('Q.PUSH', 'receipts', ARGV[1])";

async fn query<T: redis::FromRedisValue>(redis: &MultiplexedConnection, command: &redis::Cmd) -> T {
    retry_until_ok(|| async { command.query_async(&mut redis.clone()).await }).await
}

fn transfer(number: usize) -> redis::Cmd {
    let mut command = redis::cmd("EVAL");
    command
        .arg(TRANSFER)
        .arg(2)
        .arg(ACCOUNTS[number % 4])
        .arg(ACCOUNTS[number / 3 % 4])
        .arg(number);
    command
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn transfers_through_all_nodes_stay_atomic_while_one_node_is_killed() {
    const EACH: usize = 20;
    let mut cluster = Cluster::start(3, 8, &[]).await;
    cluster.ready().await;
    cluster.wait_for(0, |answer| settled(answer, 3)).await;
    let survivors = join_all([0, 0, 1, 1].map(|node| cluster.redis(node))).await;
    let mut doomed = cluster.redis(2).await;

    let clients = survivors.iter().enumerate().map(|(client, redis)| async move {
        for number in client * EACH..(client + 1) * EACH {
            query::<()>(redis, &transfer(number)).await;
            let balances: Vec<Option<i64>> = query(redis, redis::cmd("MGET").arg(&ACCOUNTS)).await;
            assert_eq!(balances.iter().flatten().sum::<i64>(), 0, "{balances:?}");
        }
    });
    let last_client = async {
        let mut number = 4 * EACH;
        while transfer(number).query_async::<()>(&mut doomed).await.is_ok() {
            number += 1;
        }
        // The last transfer's outcome is unknown. After this retry, it has been applied exactly
        // once.
        query::<()>(&survivors[0], &transfer(number)).await;
        number + 1
    };
    let kill = async {
        while query::<usize>(&survivors[0], redis::cmd("SCARD").arg("done")).await < EACH {}
        cluster.kill(2);
    };

    let (_, transfers, ()) = tokio::join!(join_all(clients), last_client, kill);
    for (command, key) in [("SCARD", "done"), ("LLEN", "journal"), ("XLEN", "events")] {
        assert_eq!(
            query::<usize>(&survivors[2], redis::cmd(command).arg(key)).await,
            transfers,
            "{key}"
        );
    }
    let receipts: Vec<redis::Value> =
        query(&survivors[2], redis::cmd("Q.TAKE").arg(&["receipts", "COUNT", "1000"])).await;
    assert_eq!(receipts.len(), transfers);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn flushes_through_one_node_keep_transactions_through_another_atomic() {
    let cluster = Cluster::start(3, 8, &[]).await;
    cluster.ready().await;
    cluster.wait_for(0, |answer| settled(answer, 3)).await;
    let writer = cluster.redis(0).await;
    let flusher = cluster.redis(1).await;

    // A partition that stores a script has to remove its keys one by one.
    query::<String>(&writer, redis::cmd("SCRIPT").arg(&["LOAD", TRANSFER])).await;
    let keys: Vec<_> = (0..40).map(|number| format!("key:{number}")).collect();
    let mut write = redis::cmd("MSET");
    keys.iter().for_each(|key| _ = write.arg(key).arg(1));

    for flush in ["FLUSHALL", "FLUSHDB"].map(redis::cmd).iter().cycle().take(60) {
        tokio::join!(query::<()>(&writer, &write), query::<()>(&flusher, flush));
        let left: usize = query(&writer, &redis::cmd("DBSIZE")).await;
        assert!(left == 0 || left == keys.len(), "{left} keys are left");
        query::<()>(&flusher, flush).await;
    }
}
