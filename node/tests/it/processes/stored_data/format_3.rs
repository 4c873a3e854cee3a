//! The content that format 3 adds to the stored data: the rows described in
//! docs/internals/formats.md, and Raft groups that have been split.

use redis::aio::MultiplexedConnection;
use redis::{Value, cmd};

use super::content::{self, YEAR_2100_MS, query, send};
use super::dev_cluster::DevCluster;
use super::format_2::replies;

/// The number of Raft groups in a sample.
pub const GROUPS: usize = 3;
/// The number of Raft groups in a sample whose nodes were killed.
pub const GROUPS_AFTER_MERGE: usize = 2;

/// The database that holds these keys in a cluster sample.
const DATABASE: u8 = 3;
/// A database that gets flushed.
const FLUSHED_DATABASE: u8 = 4;
/// The sizes of the hashes and sets. Up to 128 members are stored inline in the key's record.
const SIZES: [u32; 4] = [5, 128, 129, 700];

/// Requests with short replies that check the insertion order and other details that the per-key
/// lines do not show.
pub const READS: [&str; 15] = [
    "HGETALL hash:5",
    "HKEYS hash:128",
    "SMEMBERS set:5",
    "HPEXPIRETIME expiring:small FIELDS 4 f0 f1 new gone",
    "HPEXPIRETIME expiring:large FIELDS 4 f0 f1 f250 f499",
    "HLEN expiring:small",
    "LRANGE list:small 0 -1",
    "LINDEX list:tree 2900",
    "GETRANGE string:holes 4088 4115",
    "BITCOUNT bitmap:sparse",
    "BITPOS bitmap:sparse 1 1",
    "XINFO GROUPS stream:late",
    "XPENDING stream:late late",
    "EXISTS removed pages:old {near}:before",
    "HGETALL spanning:30",
];

/// Writes the content of format 3 to a cluster that already has the content of format 2.
pub async fn write(cluster: &DevCluster) {
    let mut redis = cluster.redis().await;
    send(&mut redis, &format!("SELECT {DATABASE}")).await;
    create(&mut redis).await;
    cluster.regroup(GROUPS).await;
    change(&mut redis, DATABASE).await;
}

/// Leaves a merge in the log, and writes a field that expires while the nodes are down.
pub async fn write_late(cluster: &DevCluster) {
    cluster.regroup(GROUPS_AFTER_MERGE).await;
    let mut redis = cluster.redis().await;
    send(&mut redis, &format!("SELECT {DATABASE}")).await;
    send(&mut redis, "HSETEX expiring:small PX 5000 FIELDS 1 gone soon").await;
}

/// Creates keys of every layout in the selected database.
pub async fn create(redis: &mut MultiplexedConnection) {
    create_hashes_and_sets(redis).await;
    create_lists(redis).await;
    create_strings(redis).await;
    for number in 1..=60 {
        send(redis, &format!("XADD stream:late {number}-0 n {number}")).await;
    }
    send(redis, "XGROUP CREATE stream:late late 20-0 ENTRIESREAD 20").await;
    send(redis, "XREADGROUP GROUP late ada COUNT 10 STREAMS stream:late >").await;
    send(redis, "ACL SETUSER taker on >sample-password +hgetex +@connection ~hash:*").await;
}

/// Returns `count` member names in an order that differs from their byte order.
fn members(count: u32) -> Vec<String> {
    (0..count).map(|i| format!("f{}", i * 37 % count)).collect()
}

async fn add_fields(redis: &mut MultiplexedConnection, key: &str, count: u32) {
    let fields: Vec<_> = members(count).into_iter().zip(0..count).collect();
    query::<()>(redis, cmd("HSET").arg(key).arg(fields)).await;
}

async fn create_hashes_and_sets(redis: &mut MultiplexedConnection) {
    for count in SIZES {
        add_fields(redis, &format!("hash:{count}"), count).await;
        query::<()>(redis, cmd("SADD").arg(format!("set:{count}")).arg(members(count))).await;
    }
    add_fields(redis, "hash:shrunk", 200).await;
    query::<()>(redis, cmd("HDEL").arg("hash:shrunk").arg(members(170))).await;
    query::<()>(redis, cmd("SADD").arg("set:churned").arg(members(200))).await;
    add_fields(redis, "{near}:before", 150).await;

    add_fields(redis, "expiring:small", 5).await;
    send(redis, &format!("HSETEX expiring:small PXAT {YEAR_2100_MS} FIELDS 2 f1 later new too"))
        .await;
    add_fields(redis, "expiring:large", 500).await;
    let expiring = members(250).join(" ");
    send(redis, &format!("HPEXPIREAT expiring:large {YEAR_2100_MS} FIELDS 250 {expiring}")).await;
}

async fn create_lists(redis: &mut MultiplexedConnection) {
    send(redis, "RPUSH list:small a b c").await;
    let many: Vec<_> = (0..6_000).map(|i| format!("{i:040}")).collect();
    query::<()>(redis, cmd("RPUSH").arg("list:tree").arg(many)).await;
    let long: Vec<_> = (0..9).map(|i| i.to_string().repeat(5_000)).collect();
    query::<()>(redis, cmd("RPUSH").arg("list:long-values").arg(long)).await;
    // This list exceeds 1 MiB, so it is copied in pages.
    let paged: Vec<_> = (0..300).map(|i| format!("{i:04}").repeat(1_000)).collect();
    query::<()>(redis, cmd("RPUSH").arg("pages:old").arg(paged)).await;
}

async fn create_strings(redis: &mut MultiplexedConnection) {
    send(redis, "SET string:appended start;").await;
    for i in 0..40 {
        send(redis, &format!("APPEND string:appended {}", format!("{i};").repeat(400))).await;
    }
    for request in [
        "SETRANGE string:holes 100000 middle",
        "SETRANGE string:holes 4090 over-the-end-of-a-chunk",
        "SETBIT bitmap:sparse 7 1",
        "SETBIT bitmap:sparse 4000000 1",
        "SET removed soon",
    ] {
        send(redis, request).await;
    }
}

/// Modifies the keys that [`create`] wrote. `database` must be the currently selected database.
pub async fn change(redis: &mut MultiplexedConnection, database: u8) {
    for request in [
        "HSET hash:5 last added",
        "HDEL hash:5 f2",
        "HSET hash:700 f7 changed",
        "HGETDEL hash:700 FIELDS 1 f8",
        "SADD set:5 last",
        "SREM set:700 f9",
        "HPERSIST expiring:large FIELDS 1 f0",
        &format!("HGETEX expiring:large PXAT {} FIELDS 1 f499", YEAR_2100_MS + 1),
        &format!("LINSERT list:tree BEFORE {:040} between", 3_000),
        &format!("LREM list:tree 0 {:040}", 4_000),
        "LSET list:tree 1000 set",
        "LTRIM list:tree 100 -101",
        "LPUSH list:small first",
        "APPEND string:appended end",
        "SETRANGE string:holes 50000 later",
        "SETBIT bitmap:sparse 2000000 1",
        "XACK stream:late late 21-0 22-0 23-0",
        "XACKDEL stream:late late IDS 1 25-0",
        "XREADGROUP GROUP late bob COUNT 3 CLAIM 0 STREAMS stream:late >",
        "RENAME {near}:before {near}:after",
        "RENAME pages:old pages:new",
        "COPY pages:new pages:copy",
        "DEL removed",
    ] {
        send(redis, request).await;
    }
    churn_set(redis).await;
    let script = "for i = 1, 30 do redis.call('HSET', 'spanning:' .. i, 'by', 'script') end";
    query::<()>(redis, cmd("EVAL").arg(script).arg(0)).await;

    send(redis, &format!("SELECT {FLUSHED_DATABASE}")).await;
    let flushed: Vec<_> = (0..100).map(|i| (format!("flushed:{i}"), i)).collect();
    query::<()>(redis, cmd("MSET").arg(flushed)).await;
    for request in ["FLUSHDB", "SET after flush", &format!("SELECT {database}")] {
        send(redis, request).await;
    }
}

/// Adds and removes enough members to make the set move to a new namespace.
async fn churn_set(redis: &mut MultiplexedConnection) {
    let hundred = |first: u32| (first..first + 100).map(|i| format!("f{i}")).collect::<Vec<_>>();
    for first in (200..1_400).step_by(100) {
        query::<Value>(redis, cmd("SADD").arg("set:churned").arg(hundred(first))).await;
        query::<Value>(redis, cmd("SREM").arg("set:churned").arg(hundred(first - 200))).await;
    }
}

/// Returns one line for each key that [`write`] created, plus lines for the details that the
/// per-key lines do not show.
pub async fn read(redis: &mut MultiplexedConnection) -> Vec<String> {
    let mut lines = Vec::new();
    for database in [FLUSHED_DATABASE, DATABASE] {
        send(redis, &format!("SELECT {database}")).await;
        let found = content::read(redis).await;
        lines.extend(found.iter().map(|line| format!("database {database}: {line}")));
    }
    lines.extend(replies(redis, &READS).await);

    send(redis, "AUTH taker sample-password").await;
    lines.extend(replies(redis, &["HGETEX hash:5 FIELDS 1 last"]).await);
    lines
}

/// Returns requests that compute a digest of each large key. Spaces in the script are written as
/// `~`.
pub fn digest_requests() -> Vec<String> {
    let script = "local reply = redis.call(unpack(ARGV)) \
                  if ARGV[1] == 'HGETALL' or ARGV[1] == 'SMEMBERS' then table.sort(reply) end \
                  return redis.sha1hex(ARGV[1] == 'GET' and reply or table.concat(reply, ','))";
    let reads = [
        "HGETALL hash:129",
        "HGETALL hash:700",
        "HGETALL hash:shrunk",
        "HGETALL expiring:large",
        "HGETALL {near}:after",
        "SMEMBERS set:128",
        "SMEMBERS set:700",
        "SMEMBERS set:churned",
        "LRANGE list:tree 0 -1",
        "LRANGE list:long-values 0 -1",
        "LRANGE pages:new 0 -1",
        "LRANGE pages:copy 0 -1",
        "GET string:appended",
        "GET string:holes",
        "GET bitmap:sparse",
    ];
    reads.map(|read| format!("EVAL {} 0 {read}", script.replace(' ', "~"))).into()
}
