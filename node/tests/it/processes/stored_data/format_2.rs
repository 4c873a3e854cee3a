//! The content that format 2 adds to the stored data.

use std::collections::BTreeSet;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, Value, cmd};
use tokio::task::JoinSet;

use super::content::{self, YEAR_2100_MS, query, send};
use super::dev_cluster::DevCluster;
use super::notation::value;

/// The databases that contain keys, in addition to database 0.
const DATABASES: [u8; 2] = [1, 15];
const SCRIPT: &str = "return 1";
const LIBRARY: &str = "#!lua name=shop\nredis.register_function('two', function() return 2 end)";

/// Requests that run in every database to read details that the per-key lines do not show.
const READS: [&str; 5] = [
    "HPEXPIRETIME fields FIELDS 4 f1 f2 f3 f4",
    "ZRANK ranks:large member4000",
    "ZSCORE ranks:large member4000",
    "ZCOUNT ranks:large 1000 2000",
    "PFCOUNT unique",
];
/// Requests for state that is not part of any database. The first request uses the digest of
/// [`SCRIPT`].
const CLUSTER_READS: [&str; 3] =
    ["EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", "FCALL two 0", "ACL USERS"];

/// The database for the transactions that are interrupted when the nodes are killed, and the number
/// of clients that run them.
const INTERRUPTED_DATABASE: u8 = 9;
const INTERRUPTED_CLIENTS: usize = 8;
/// The minimum number of transactions that each of these clients commits before the nodes are
/// killed.
const COMMITTED_MIN: u64 = 5;

/// Writes the content of format 2 to a cluster that already has the content of format 1.
pub async fn write(redis: &mut MultiplexedConnection) {
    for database in [0].into_iter().chain(DATABASES) {
        send(redis, &format!("SELECT {database}")).await;
        send(redis, &format!("SET database {database} PXAT {YEAR_2100_MS}")).await;
        write_sorted_sets(redis).await;
        write_hashes_and_strings(redis).await;
        write_across_partitions(redis).await;
    }
    send(redis, "XADD stream 7-7 f v").await;

    query::<Value>(redis, cmd("SCRIPT").arg("LOAD").arg(SCRIPT)).await;
    query::<Value>(redis, cmd("FUNCTION").arg("LOAD").arg(LIBRARY)).await;
    send(redis, "ACL SETUSER reader on >sample-password +@read +@connection ~str:*").await;
}

async fn write_sorted_sets(redis: &mut MultiplexedConnection) {
    send(redis, "ZADD ranks:small -inf first -1.5 a 0 b 0 c 2.25 d inf last").await;
    let large: Vec<_> = (0..5_000).map(|i| (i * 7_919 % 5_003, format!("member{i}"))).collect();
    query::<()>(redis, cmd("ZADD").arg("ranks:large").arg(large)).await;
    send(redis, "ZREMRANGEBYRANK ranks:large 100 300").await;
    let long: Vec<_> = (0..200).map(|i| (i, format!("{}{i}", "j".repeat(500)))).collect();
    query::<()>(redis, cmd("ZADD").arg("ranks:long").arg(long)).await;
    send(redis, "GEOADD places 13.4 52.5 a 2.35 48.85 b").await;
}

async fn write_hashes_and_strings(redis: &mut MultiplexedConnection) {
    let fields: Vec<_> = (0..100).map(|i| (format!("f{i}"), i)).collect();
    query::<()>(redis, cmd("HSET").arg("fields").arg(fields)).await;
    send(redis, &format!("HPEXPIREAT fields {YEAR_2100_MS} FIELDS 3 f1 f2 f3")).await;
    send(redis, "HPERSIST fields FIELDS 1 f3").await;
    send(redis, &format!("HSET long:field {} v", "k".repeat(100_000))).await;
    send(redis, &format!("SADD long:member {}", "m".repeat(100_000))).await;
    send(redis, "SETBIT bits 1000003 1").await;
    send(redis, "INCRBYFLOAT float 1.25").await;
    query::<()>(redis, cmd("PFADD").arg("unique").arg((0..3_000).collect::<Vec<u32>>())).await;
}

async fn write_across_partitions(redis: &mut MultiplexedConnection) {
    let many: Vec<_> = (0..30).map(|i| (format!("many:{i}"), i)).collect();
    query::<()>(redis, cmd("MSET").arg(many)).await;
    send(redis, "RENAME many:0 renamed").await;
    send(redis, "COPY ranks:small copied").await;
    let script = "for i = 1, 10 do redis.call('LPUSH', 'scripted:' .. i, i) end";
    query::<()>(redis, cmd("EVAL").arg(script).arg(0)).await;
}

/// Returns one line for each piece of content that the keys in database 0 do not show.
pub async fn read(redis: &mut MultiplexedConnection) -> Vec<String> {
    let mut lines = replies(redis, &[&READS[..], &CLUSTER_READS].concat()).await;
    for database in DATABASES {
        send(redis, &format!("SELECT {database}")).await;
        let found = [content::read(redis).await, replies(redis, &READS).await].concat();
        lines.extend(found.iter().map(|line| format!("database {database}: {line}")));
    }

    send(redis, "SELECT 0").await;
    send(redis, "AUTH reader sample-password").await;
    for request in ["GET str:1", "GET counter", "DEL str:absent"] {
        let mut command = Cmd::new();
        let reply = command.arg(request.split(' ').collect::<Vec<_>>()).query_async(redis).await;
        let reply = match reply {
            Ok(reply) => value(&reply),
            Err(error) => error.code().expect("an error of the node").to_owned(),
        };
        lines.push(format!("user reader: {request}: {reply}"));
    }
    lines
}

/// Sends the requests and returns one line for each, with its reply.
pub async fn replies(redis: &mut MultiplexedConnection, requests: &[&str]) -> Vec<String> {
    let mut lines = Vec::new();
    for request in requests {
        lines.push(format!("{request}: {}", value(&send(redis, request).await)));
    }
    lines
}

/// Starts clients that commit transactions across partitions until the nodes are killed, which
/// leaves some transactions in the prepared state.
pub async fn start_transactions(cluster: &DevCluster) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for client in 0..INTERRUPTED_CLIENTS {
        let set_all = move |number: u64| {
            let pairs: Vec<_> = keys_of(client).into_iter().map(|key| (key, number)).collect();
            cmd("MSET").arg(pairs).to_owned()
        };

        let mut redis = cluster.redis().await;
        send(&mut redis, &format!("SELECT {INTERRUPTED_DATABASE}")).await;
        for number in 1..=COMMITTED_MIN {
            query::<()>(&mut redis, &set_all(number)).await;
        }

        clients.spawn(async move {
            let mut number = COMMITTED_MIN + 1;
            while set_all(number).exec_async(&mut redis).await.is_ok() {
                number += 1;
            }
        });
    }
    clients
}

/// Asserts that each transaction from [`start_transactions`] was applied either completely or not
/// at all, and left no locks behind.
pub async fn assert_transactions_are_atomic(redis: &mut MultiplexedConnection) {
    send(redis, &format!("SELECT {INTERRUPTED_DATABASE}")).await;
    for keys in (0..INTERRUPTED_CLIENTS).map(keys_of) {
        let numbers: BTreeSet<u64> = query(redis, cmd("MGET").arg(&keys)).await;
        assert!(numbers.len() == 1 && numbers.first() >= Some(&COMMITTED_MIN), "{numbers:?}");
        assert_eq!(query::<usize>(redis, cmd("DEL").arg(&keys)).await, keys.len());
    }
}

fn keys_of(client: usize) -> Vec<String> {
    (0..8).map(|key| format!("interrupted:{client}:{key}")).collect()
}
