//! Compares how other clients are notified of a write: keyspace events, invalidations and `MONITOR`
//! output.

use std::collections::BTreeSet;

use flin_resp::{Protocol, Value};

use super::connection::Connection;
use super::requests::request;
use super::server::RedisServer;
use super::words;
use crate::processes::cluster::Cluster;
use crate::resp::wire::shown;

/// One key of each type. `#` stands for a prefix that is unique to each write, and `#d` does not
/// exist.
const KEYS: [&str; 8] = ["#s", "#t", "#l", "#h", "#x", "#z", "#y", "#d"];
const SETUP: [&str; 8] = [
    "SET #s 5",
    "SET #t 5 EX 1000",
    "RPUSH #l 2 1",
    "HSET #h f 1",
    "SADD #x a",
    "ZADD #z 1 a 2 b",
    "XADD #y 1-1 f v",
    "XGROUP CREATE #y g 0",
];
/// The writes to compare. The list omits `XREADGROUP` and an `XADD` that trims, because their
/// events differ (see docs/internals/compatibility.md).
const WRITES: &str = "SET #s 1 | SET #d 1 EX 100 | SET #s 1 NX | SETEX #s 100 1 | SETNX #d 1 | \
    GETSET #s 1 | GETDEL #s | GETEX #s EX 100 | GETEX #t PERSIST | MSET #s 1 #d 1 | MSETNX #s 1 #d \
    1 | APPEND #s 1 | SETRANGE #s 1 x | INCR #s | DECRBY #d 2 | INCRBYFLOAT #s 0.5 | SETBIT #s 20 \
    1 | BITFIELD #d SET u8 0 1 | BITOP OR #d #s #t | PFADD #d a | INCR #l | DEL #s #l #d | UNLINK \
    #h | EXPIRE #s 100 | EXPIRE #s -1 | EXPIRE #d 100 | PERSIST #t | PERSIST #s | RENAME #s #d | \
    RENAME #l #h | RENAMENX #s #t | COPY #z #d | SORT #l STORE #d | SORT #d STORE #s | LPUSH #l a \
    | RPUSHX #d a | LPOP #l | RPOP #l 2 | LSET #l 0 a | LINSERT #l BEFORE 1 a | LREM #l 0 1 | LREM \
    #l 0 x | LTRIM #l 0 0 | LTRIM #l 5 6 | LMOVE #l #d LEFT RIGHT | RPOPLPUSH #l #d | BLPOP #l 0 | \
    LMPOP 2 #d #l LEFT | HSET #h g 1 | HSETNX #h f 2 | HINCRBY #h f 1 | HINCRBYFLOAT #h f 0.5 | \
    HDEL #h f | HDEL #h g | SADD #x b | SADD #x a | SREM #x a | SPOP #x | SMOVE #x #d a | \
    SUNIONSTORE #d #x | SINTERSTORE #s #x #d | ZADD #z 3 c | ZADD #z 1 a | ZINCRBY #z 1 a | ZREM \
    #z a b | ZPOPMAX #z | BZPOPMIN #z 0 | ZREMRANGEBYSCORE #z 0 1 | ZREMRANGEBYRANK #z 0 -1 | \
    ZUNIONSTORE #d 1 #z | ZRANGESTORE #d #z 0 0 | ZDIFFSTORE #s 2 #z #z | GEOADD #d 1 1 a | XADD \
    #y 2-1 f v | XDEL #y 1-1 | XTRIM #y MAXLEN 0 | XSETID #y 9-9 | XGROUP CREATE #y h 0 | XGROUP \
    SETID #y g 1-1 | XGROUP CREATECONSUMER #y g c | XGROUP DESTROY #y g | SET #s 1 IFNE 2 EX 100 | \
    DELEX #s IFEQ 5 | DELEX #s IFNE 5 | MSETEX 2 #s 1 #d 1 EX 100 | INCREX #s EX 100 | INCREX #t \
    PERSIST | INCREX #s UBOUND 1 | INCREX #s BYFLOAT 1 | INCREX #s PXAT 1 | HGETDEL #h FIELDS 1 f \
    | HGETEX #h EX 100 FIELDS 1 f | HSETEX #h EX 100 FIELDS 1 g 1 | HSETEX #h KEEPTTL FIELDS 1 f 2 \
    | XDELEX #y IDS 1 1-1 | XDELEX #y ACKED IDS 1 1-1 | XTRIM #y MAXLEN 0 DELREF | EVAL \
    redis.call('set',KEYS[1],1)redis.call('del',KEYS[2]) 2 #d #l";

/// Two clients of one server: one that writes and one that listens.
struct Clients {
    writer: Connection,
    listener: Connection,
}

impl Clients {
    /// Connects to both servers, and returns Redis's clients followed by Flin's.
    async fn connect(redis: &RedisServer, cluster: &Cluster) -> [Clients; 2] {
        cluster.ready().await;
        let address = cluster.resp_address(0);
        [
            Clients { writer: redis.connect().await, listener: redis.connect().await },
            Clients {
                writer: Connection::tcp(&address).await,
                listener: Connection::tcp(&address).await,
            },
        ]
    }

    async fn write(&mut self, prefix: &str, lines: &[&str]) {
        let requests: Vec<_> = lines.iter().map(|line| words(&line.replace('#', prefix))).collect();
        self.writer.query_all(&requests).await;
    }
}

/// Returns each write twice with a key prefix: once with all keys in one partition, and once with
/// the keys spread across partitions.
fn writes() -> impl Iterator<Item = (String, &'static str)> {
    let both = |(number, write)| [(format!("{{{number}}}"), write), (format!("{number}:"), write)];
    WRITES.split(" | ").enumerate().flat_map(both)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn keyspace_events_match_redis() {
    let (redis, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    let mut servers = Clients::connect(&redis, &cluster).await;
    for clients in &mut servers {
        clients.write("", &["CONFIG SET notify-keyspace-events KA"]).await;
        clients.listener.query(&words("PSUBSCRIBE *")).await;
    }

    let mut wrong = Vec::new();
    for (prefix, write) in writes() {
        let mut events = Vec::new();
        for clients in &mut servers {
            clients.write(&prefix, &SETUP).await;
            clients.listener.drain().await;
            clients.write(&prefix, &[write]).await;
            let mut received: Vec<_> = clients.listener.drain().await.iter().map(shown).collect();
            // Events are only ordered per key.
            received.sort_by_key(|event| event.split(' ').nth(2).map(str::to_owned));
            events.push(received);
        }
        if events[0] != events[1] {
            wrong.push(format!("{write}\n  Redis: {:?}\n  Flin:  {:?}", events[0], events[1]));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the keys in an invalidation message.
fn invalidated(message: &Value) -> Vec<String> {
    match message {
        Value::Push(parts) if let Value::Array(keys) = &parts[1] => {
            keys.iter().map(shown).collect()
        }
        other => panic!("{other:?} is not a key invalidation"),
    }
}

/// Flin may invalidate more keys than Redis, because it also reports the keys of a write that
/// changed nothing.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn every_key_that_redis_invalidates_is_invalidated() {
    let (redis, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    let mut servers = Clients::connect(&redis, &cluster).await;
    for clients in &mut servers {
        clients.listener.set_protocol(Protocol::Resp3).await;
        assert_eq!(clients.listener.query(&words("CLIENT TRACKING ON")).await, Value::OK);
    }

    let mut invalidations = 0;
    for (prefix, write) in writes() {
        for clients in &mut servers {
            // Run the setup on the listener, because only the invalidations of a client's own
            // writes are guaranteed to arrive before its next reply.
            clients.listener.send(&SETUP.map(|line| words(&line.replace('#', &prefix)))).await;
            clients.listener.drain().await;
            let reads = KEYS.map(|key| request(&["EXISTS", &key.replace('#', &prefix)]));
            clients.listener.send(&reads).await;
            clients.listener.drain().await;
            clients.write(&prefix, &[write]).await;
        }

        let mut missing: BTreeSet<_> =
            servers[0].listener.drain().await.iter().flat_map(invalidated).collect();
        invalidations += missing.len();
        while !missing.is_empty() {
            let keys = invalidated(&servers[1].listener.reply(&words(write)).await);
            missing.retain(|key| !keys.contains(key));
        }
    }
    assert!(invalidations > 100, "{invalidations}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn monitor_output_matches_redis() {
    let requests = [
        "SET a \"'\\\x07\x08\t\r\n\0ü",
        "AUTH me hunter2",
        "CONFIG GET nothing",
        "CLIENT SETNAME me",
        "NONSENSE",
        "GET",
        "select 3",
        "MULTI",
        "INCR b",
        "DISCARD",
        "MULTI",
        "INCR c",
        "EXEC",
        "BLPOP d 0.001",
        "EVAL return(redis.call('get','c')) 0",
    ];

    let (redis, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    let mut lines = Vec::new();
    for mut clients in Clients::connect(&redis, &cluster).await {
        assert_eq!(clients.listener.query(&words("MONITOR")).await, Value::OK);
        for request in requests {
            clients.write("", &[request]).await;
        }
        let received = clients.listener.drain().await;
        lines.push(
            received
                .iter()
                .map(shown)
                .map(|line| {
                    let (head, request) = line.split_once("] ").unwrap();
                    let [time, database, source] = head.split(' ').collect::<Vec<_>>()[..] else {
                        panic!("{line}")
                    };
                    assert!(time.parse::<f64>().is_ok(), "{line}");
                    (database.to_owned(), source == "lua", request.to_owned())
                })
                .collect::<Vec<_>>(),
        );
    }

    assert!(lines[0].len() > 10, "{:?}", lines[0]);
    assert_eq!(lines[1], lines[0]);
}
