//! Compares numbered databases and the commands that work on keys of any type.

use flin_resp::Value;

use super::connection::Connection;
use super::requests::request;
use super::server::RedisServer;
use crate::processes::cluster::Cluster;

async fn compare(script: &str) {
    let (server, cluster) = tokio::join!(RedisServer::start(), Cluster::start(3, 8, &[]));
    let mut redis = server.connect().await;
    let mut flin = Connection::tcp(&cluster.resp_address(1)).await;
    for line in script.split([';', '\n']) {
        let request = request(&line.split_whitespace().collect::<Vec<_>>());
        let expected = match redis.query(&request).await {
            // Flin does not count hashes that have expiring fields.
            Value::Bulk(text) if request[0] == "INFO" => {
                Value::bulk(String::from_utf8_lossy(&text).replace(",subexpiry=0", ""))
            }
            reply => reply,
        };
        assert_eq!(flin.query(&request).await, expected, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn databases_are_separate_as_in_redis() {
    compare(
        "MSET a 0 b 0 {a}c 0; SELECT 16; SELECT x
        SELECT 15; DBSIZE; RANDOMKEY; HSET {a}h f v; GET a
        KEYS *; KEYS {a}?; KEYS b; SCAN 0; SCAN 0 TYPE string; RANDOMKEY; DBSIZE; INFO keyspace
        MULTI; DEL {a}h; SET {a}n 1; KEYS *; SCAN 0; RANDOMKEY
        SET m 1; DBSIZE; FLUSHDB; SET {a}z 1; EXEC
        EVAL return(redis.call('keys','*')) 0; FLUSHDB
        DBSIZE; SET {a}z 2; SELECT 0; DBSIZE; KEYS *z
        FLUSHDB; DBSIZE; SELECT 15; GET {a}z; FUNCTION LIST; FLUSHALL; KEYS *; INFO keyspace
        SET a 1; MULTI; SELECT 2; SET b 2; FLUSHALL; EXEC; INFO keyspace",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn keys_are_renamed_copied_and_sorted_as_in_redis() {
    compare(
        "SELECT 1; RENAME a b; RPUSH a 3 10 2
        EXPIREAT a 99999999999; RENAME a a; RENAMENX a a; SET b x
        RENAMENX a b; RENAME a b; EXISTS a; EXPIRETIME b
        COPY b b; COPY b l; COPY b l; COPY b l REPLACE
        COPY b b DB 2; COPY b b DB 16; MOVE b 1; MOVE b 2
        MOVE b 0; MOVE b 3; SELECT 0; LRANGE b 0 -1
        XADD x 1-1 f v; XGROUP CREATE x g 0; RENAME x y; XREADGROUP GROUP g c STREAMS y >; SORT y
        OBJECT ENCODING y; OBJECT REFCOUNT y; OBJECT ENCODING x
        OBJECT NOPE y; MEMORY USAGE x; WAIT 0 -1
        SELECT 1; SORT l; SORT l ALPHA DESC; SORT l LIMIT 1 -1
        SORT l BY none DESC LIMIT 0 2; SORT l LIMIT 1
        MSET w3 -1 w2 7.5; HSET h3 f three; SORT l BY w* GET # GET h*->f GET h*; SORT l BY h*->f
        SORT l GET w* STORE out; LRANGE out 0 -1
        SORT none STORE out; EXISTS out; SORT_RO l STORE out
        SADD s b a; SORT s; SORT_RO s ALPHA; ZADD z 1 9 2 8; RENAME z y; SORT y; SORT y BY none",
    )
    .await;
}

/// Copies a key from one server to the other with `DUMP` and `RESTORE`.
async fn transfer(from: &mut Connection, to: &mut Connection) {
    let Value::Bulk(payload) = from.query(&request(&["DUMP", "k"])).await else {
        panic!("no dump")
    };
    let restore =
        |payload| [request(&["RESTORE", "k", "0"]), vec![payload, "REPLACE".into()]].concat();
    let corrupted = to.query(&restore(payload.slice(1..))).await;
    assert!(corrupted.is_error());
    assert_eq!(to.query(&restore(payload)).await, Value::OK);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn values_round_trip_with_redis() {
    let (server, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    let mut redis = server.connect().await;
    let mut flin = Connection::tcp(&cluster.resp_address(0)).await;
    let words = |line: &str| {
        let line = line.replace("LONG", &"ab".repeat(100)).replace("HUGE", &"abc".repeat(7_000));
        request(&line.split(' ').collect::<Vec<_>>())
    };
    for (write, read) in [
        ("SET k -300", "GET k"),
        ("SET k HUGE", "GET k"),
        ("RPUSH k a 5 -5 -9000 -70000 -9000000 -9000000000 LONG HUGE z", "LRANGE k 0 -1"),
        ("SADD k 1 -70000", "SORT k"),
        ("SADD k b LONG", "SORT k ALPHA"),
        ("HSET k f 1 g v", "HMGET k f g"),
        ("HSET k f LONG g v", "HMGET k f g"),
        ("ZADD k 1.5 a -inf b 3 c", "ZRANGE k 0 -1 WITHSCORES"),
        ("ZADD k 1.5 LONG inf b", "ZRANGE k 0 -1 WITHSCORES"),
    ] {
        let expected = redis.query_all(&["DEL k", write, read].map(words)).await.remove(2);
        transfer(&mut redis, &mut flin).await;
        assert_eq!(flin.query(&words(read)).await, expected, "{write}");
        transfer(&mut flin, &mut redis).await;
        assert_eq!(redis.query(&words(read)).await, expected, "{write}");
    }
}
