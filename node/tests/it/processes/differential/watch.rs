//! Compares `WATCH` while a second client makes random writes through another node.

use flin_resp::Value;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::connection::Connection;
use super::server::RedisServer;
use super::{seed, words};
use crate::processes::cluster::Cluster;

const ROUNDS: usize = 400;
const KEYS: &[&str] = &["{tag}a", "{tag}b", "c", "d"];

/// Writes to the keys `$1` and `$2`. Many of them leave the value unchanged, and many are rejected
/// or have no effect.
const WRITES: &[&str] = &[
    "SET $1 1",
    "SET $1 1 NX",
    "SET $1 1; DEL $1",
    "MSET $1 1 $2 1",
    "INCR $1; DECR $1",
    "DEL $1",
    "DEL $1 $2",
    "HSET $1 f v",
    "HSET $1 g v; HDEL $1 g",
    "RPUSH $1 a",
    "RPUSH $1 b; RPOP $1",
    "SADD $1 a; SREM $1 a",
    "ZADD $1 1 a; ZREM $1 a",
    "EXPIRE $1 1000; PERSIST $1",
    "PEXPIREAT $1 1",
    "RENAME $1 $2",
    "RENAME $1 $2; RENAME $2 $1",
    "MULTI; SET $1 1; DEL $1; SET $2 1; EXEC",
];

/// Runs one round and returns whether the transaction committed.
async fn commits(
    [watcher, writer]: &mut [Connection; 2],
    [watch, writes, transaction]: &[String; 3],
) -> bool {
    send_all(watcher, watch).await;
    send_all(writer, writes).await;
    let reply = send_all(watcher, transaction).await;
    assert!(!reply.is_error(), "{reply:?}");
    matches!(reply, Value::Array(_))
}

/// Sends the semicolon-separated `requests` one at a time, and returns the reply to the last one.
async fn send_all(connection: &mut Connection, requests: &str) -> Value {
    let mut last = Value::Null;
    for request in requests.split("; ") {
        last = connection.query(&words(request)).await;
    }
    last
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn watch_sees_the_writes_of_another_client_as_in_redis() {
    let mut rng = StdRng::seed_from_u64(seed());
    let (redis, cluster) = tokio::join!(RedisServer::start(), Cluster::start(3, 8, &[]));
    let mut reference = [redis.connect().await, redis.connect().await];
    let mut committed = 0;
    for _ in 0..ROUNDS {
        let node = rng.random_range(0..3);
        let [own, other] = [node, (node + 1) % 3].map(|node| cluster.resp_address(node));
        let mut flin = [Connection::tcp(&own).await, Connection::tcp(&other).await];
        let writes = *WRITES.choose(&mut rng).unwrap();
        let round = ["WATCH $1 $2", writes, "MULTI; EXISTS $1; INCR {tag}runs; EXEC"].map(|line| {
            let mut key = || *KEYS.choose(&mut rng).unwrap();
            line.replace("$1", key()).replace("$2", key())
        });

        let expected = commits(&mut reference, &round).await;
        assert_eq!(commits(&mut flin, &round).await, expected, "{round:?}");
        committed += usize::from(expected);
    }
    assert!((ROUNDS / 10..ROUNDS * 9 / 10).contains(&committed), "{committed} have committed");
}
