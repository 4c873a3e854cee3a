//! Sends every command through every node, to check that a reply does not depend on which node
//! leads the key.

use bytes::Bytes;
use flin_batch::{Batch, Entry, Field};
use flin_commands::{Command, CommandCategory, Scope};
use flin_data::partitioner::Partitioner;
use flin_proto::admin::Member;
use flin_storage::ids::PartitionId;

use super::cluster::Cluster;
use super::place::Place;
use super::pubsub::{connect, wait_for_reply};
use super::scale::settled;
use super::version::{Release, Version};
use crate::resp::wire::{Wire, encode, shown};

const NODES: usize = 3;
const PARTITIONS: u16 = 4;

/// Requests that together cover every key command and every form of reply. `K` stands for the keys'
/// hash tag. The receipts, IDs and generations assume a new queue, stream and topic.
const REQUESTS: &str = "
    SET K:s hello | GET K:s | APPEND K:s x | STRLEN K:s | GETRANGE K:s 1 2
    SETRANGE K:s 1 y | GETSET K:s v | GETEX K:s EX 100
    TTL K:s | PTTL K:s | PEXPIRE K:s 100000 | EXPIRE K:s 100
    EXPIREAT K:s 9999999999 | PEXPIREAT K:s 9999999999999
    EXPIRETIME K:s | PEXPIRETIME K:s | PERSIST K:s | TYPE K:s
    EXISTS K:s K:none | TOUCH K:s | DELIFEQ K:s v | SETNX K:s 1
    SETEX K:e 100 v | PSETEX K:e 100000 v | GETDEL K:e
    INCR K:n | INCRBY K:n 5 | DECR K:n | DECRBY K:n 2
    MSET K:a 1 K:b 2 | MGET K:a K:none K:b | UNLINK K:a
    DEL K:b K:none | DBSIZE | SCAN 0 COUNT 1000 TYPE none
    HSET K:h 1 1 2 2 | HMSET K:h 3 3 | HGET K:h 1 | HMGET K:h 1 none
    HGETALL K:h | HKEYS K:h | HVALS K:h | HLEN K:h
    HEXISTS K:h 1 | HSTRLEN K:h 1 | HINCRBY K:h 1 1 | HSETNX K:h 1 1
    HRANDFIELD K:h 9 WITHVALUES | HSCAN K:h 0 | HDEL K:h 1
    SADD K:m 1 2 3 | SCARD K:m | SISMEMBER K:m 1 | SMISMEMBER K:m 1 9
    SMEMBERS K:m | SRANDMEMBER K:m 9 | SSCAN K:m 0
    SREM K:m 1 | SPOP K:m 9
    RPUSH K:l a b c | LPUSH K:l z | LPUSHX K:l y | RPUSHX K:l d
    LLEN K:l | LINDEX K:l 0 | LRANGE K:l 0 -1 | LSET K:l 0 x
    LINSERT K:l AFTER a q | LREM K:l 0 q | LTRIM K:l 0 4
    LMOVE K:l K:k LEFT RIGHT | RPOPLPUSH K:l K:k | LPOP K:l 1 | RPOP K:l
    BLMOVE K:l K:k LEFT RIGHT 1 | BRPOPLPUSH K:k K:l 1 | BLPOP K:l 1 | BRPOP K:k 1
    Q.CONFIG K:q max-deliveries 1 | Q.CONFIG K:q
    Q.PUSH K:q HEADER trace 1 VALUES a b c | Q.LEN K:q | Q.PEEK K:q COUNT 9
    Q.TAKE K:q COUNT 1 VISIBLE 60000 | Q.ACK K:q 1-1 | Q.EXTEND K:q 60000 1-1
    Q.NACK K:q 1-1 | Q.POP K:q | Q.DEAD K:q COUNT 9
    Q.REDRIVE K:q | Q.PURGE K:q | Q.DELETE K:q
    XADD K:x 1-1 f 1 g 2 | XADD K:x 2-1 f 2 | XADD K:x 3-1 f 3 | XLEN K:x
    XRANGE K:x - + | XREVRANGE K:x + - | XREAD STREAMS K:x 0
    XGROUP CREATE K:x g 0 | XREADGROUP GROUP g one STREAMS K:x >
    XREADGROUP GROUP g one STREAMS K:x 0 | XPENDING K:x g
    XPENDING K:x g - + 10 | XDEL K:x 2-1 | XAUTOCLAIM K:x g two 0 0
    XCLAIM K:x g one 0 1-1 | XACK K:x g 1-1 | XINFO STREAM K:x
    XINFO GROUPS K:x | XINFO CONSUMERS K:x g | XTRIM K:x MAXLEN 1
    T.CREATE K:t 2 max-length 100 | T.CONFIG K:t | T.SHARDS K:t
    T.PUBLISH K:t key field value | T.JOIN K:t g one START 0
    T.GROUPS K:t | T.GROUP K:t g | T.INFO K:t | T.COMMIT K:t g 0 1 1-1
    T.RELEASE K:t g 0 1 1-1 | T.LEAVE K:t g one | T.SEEK K:t g $
    T.READ STREAMS K:t[0] K:t[1] 0 0 | T.FORGET K:t g | T.DELETE K:t
    RPUSH K:mp a b c | LPOS K:mp b | LMPOP 2 K:mp K:l LEFT | BLMPOP 1 1 K:mp RIGHT COUNT 2
    MSETNX K:c 1 K:d 2 | INCRBYFLOAT K:c 0.5 | SUBSTR K:c 0 1
    LCS K:c K:d IDX | HINCRBYFLOAT K:h 2 0.5 | XSETID K:x 9-9
    HEXPIRE K:h 900 FIELDS 1 2 | HPEXPIRE K:h 900000 FIELDS 1 2
    HEXPIREAT K:h 9000000000 FIELDS 1 2 | HEXPIRETIME K:h FIELDS 1 2
    HPEXPIREAT K:h 1 GT FIELDS 1 2 | HPEXPIRETIME K:h FIELDS 1 2
    HPERSIST K:h FIELDS 1 2 | HTTL K:h FIELDS 1 2 | HPTTL K:h FIELDS 1 2
    SETBIT K:c 1 1 | GETBIT K:c 1 | BITCOUNT K:c | BITPOS K:c 1
    BITOP NOT K:d K:c | BITFIELD K:c SET u8 0 1 INCRBY i5 9 1
    BITFIELD_RO K:c GET u8 0 | PFADD K:p a | PFCOUNT K:p | PFMERGE K:o K:p
    SADD K:u 1 2 | SMOVE K:u K:v 1 | SINTER K:u K:v | SUNION K:u K:v
    SDIFF K:u K:v | SINTERSTORE K:w K:u | SUNIONSTORE K:w K:u
    SDIFFSTORE K:w K:u | SINTERCARD 1 K:u
    SET K:k 1 | COPY K:k K:k2 | RENAME K:k2 K:k3 | RENAMENX K:k3 K:k4
    MOVE K:k4 1 | OBJECT ENCODING K:k | MEMORY USAGE K:k
    DUMP K:k | RESTORE K:k5 0 bad | KEYS nothing | RANDOMKEY | EXPORT 0:~ | SORT K:u | SORT_RO K:u
    ZADD K:r 1 1 2 2 3 3 4 4 5 5 6 6 7 7 8 8 9 9 | ZCARD K:r
    ZCOUNT K:r 1 2 | ZINCRBY K:r 0.5 1 | ZLEXCOUNT K:r - + | ZSCORE K:r 1
    ZMSCORE K:r 1 none | ZRANK K:r 2 | ZREVRANK K:r 2
    ZRANGE K:r 0 -1 WITHSCORES | ZREVRANGE K:r 0 1 | ZRANGEBYLEX K:r - +
    ZREVRANGEBYLEX K:r + - | ZRANGEBYSCORE K:r 1 3
    ZREVRANGEBYSCORE K:r 3 1 | ZRANDMEMBER K:r | ZSCAN K:r 0
    ZDIFF 1 K:r | ZINTER 1 K:r | ZUNION 1 K:r | ZINTERCARD 1 K:r
    ZDIFFSTORE K:r2 1 K:r | ZINTERSTORE K:r2 1 K:r
    ZUNIONSTORE K:r2 1 K:r | ZRANGESTORE K:r2 K:r 0 -1 | ZPOPMIN K:r
    ZPOPMAX K:r | BZPOPMIN K:r 1 | BZPOPMAX K:r 1 | ZMPOP 1 K:r MIN
    BZMPOP 1 1 K:r MAX | ZREM K:r2 1 | ZREMRANGEBYRANK K:r2 0 0
    ZREMRANGEBYSCORE K:r2 0 4 | ZREMRANGEBYLEX K:r2 - +
    GEOADD K:g 13 38 a 15 37 b | GEODIST K:g a b | GEOHASH K:g a
    GEOPOS K:g a | GEORADIUS K:g 13 38 1 km | GEORADIUS_RO K:g 13 38 1 km
    GEORADIUSBYMEMBER K:g a 1 km | GEORADIUSBYMEMBER_RO K:g a 1 km
    GEOSEARCH K:g FROMMEMBER a BYRADIUS 1 km
    GEOSEARCHSTORE K:g2 K:g FROMMEMBER a BYRADIUS 1 km
    EVAL return(redis.call('XRANGE',KEYS[1],'-','+')) 1 K:x
    MSETEX 2 K:c 1 K:d 2 EX 100 | DIGEST K:c | DELEX K:c IFNE 2 | INCREX K:d UBOUND 9
    HSETEX K:h EX 900 FIELDS 1 7 7 | HGETEX K:h PERSIST FIELDS 1 7 | HGETDEL K:h FIELDS 1 7
    XGROUP SETID K:x g $ ENTRIESREAD 1 | XREADGROUP GROUP g one CLAIM 0 STREAMS K:x >
    XACKDEL K:x g IDS 1 3-1 | XDELEX K:x IDS 1 3-1
    Q.LIST none | T.LIST none | Q.REMOVE K:q 1
";

/// The requests for JSON documents, jobs and keyed entries.
const MORE_REQUESTS: [&str; 31] = [
    r#"JSON.SET K:j $ '{"a":[1],"s":"x","n":1,"t":true}'"#,
    "JSON.ARRAPPEND K:j .a 1",
    "JSON.ARRINDEX K:j .a 1",
    "JSON.ARRINSERT K:j .a 0 1",
    "JSON.ARRLEN K:j .a",
    "JSON.ARRPOP K:j .a",
    "JSON.ARRTRIM K:j .a 0 0",
    "JSON.CLEAR K:j .a",
    "JSON.DEBUG MEMORY K:j",
    "JSON.GET K:j",
    "JSON.MERGE K:j .n 2",
    "JSON.MGET K:j K:j .s",
    "JSON.MSET K:j .n 2 K:j .n 2",
    "JSON.NUMINCRBY K:j .n 1",
    "JSON.NUMMULTBY K:j .n 2",
    "JSON.NUMPOWBY K:j .n 2",
    "JSON.OBJKEYS K:j",
    "JSON.OBJLEN K:j",
    "JSON.RESP K:j",
    r#"JSON.STRAPPEND K:j .s '"x"'"#,
    "JSON.STRLEN K:j .s",
    "JSON.TOGGLE K:j .t",
    "JSON.TYPE K:j",
    "JSON.DEL K:j $.a",
    "JSON.FORGET K:j",
    "Q.ADD K:q ID a UNIQUE PAYLOAD a",
    "Q.FIND K:q a",
    "Q.CANCEL K:q a",
    "T.MPUBLISH K:x ENTRY key 1 field value",
    "T.FETCH K:x 0",
    "T.DRAIN K:t g one",
];

/// A transaction that produces the most deeply nested replies.
const TRANSACTION: [&str; 8] = [
    "XADD K:y 1-1 f 1",
    "XGROUP CREATE K:y g 0",
    "MULTI",
    "XREADGROUP GROUP g one STREAMS K:y >",
    "XAUTOCLAIM K:y g two 0 0",
    "XINFO GROUPS K:y",
    "HGETALL K:h",
    "EXEC",
];

/// A pipeline of plain commands, a transaction, scripts, queue commands, and a push that serves a
/// blocked client.
const PIPELINE: &str = r#"
    SET K:s 1 => OK
    INCR K:s => :2
    GET K:s => "2"
    SET K:s 1 FROB => -ERR syntax error
    MSET K:a 1 K:b 2 => OK
    MULTI => OK
    INCR K:s => QUEUED
    PING => QUEUED
    MGET K:a K:s => QUEUED
    EXEC => [:3 PONG ["1" "3"]]
    EVAL "return redis.call('INCR', KEYS[1])" 1 K:s => :4
    EVAL "return redis.call('INCR', KEYS[1])" 1 K:s => :5
    DEL K:a K:b => :2
    GET K:s => "5"
    Q.PUSH K:q first => :*
    Q.PUSH K:q second => :*
    Q.TAKE K:q COUNT 1 VISIBLE 600000 => [[:*
    Q.LEN K:q => ["ready" :1 "leased" :1 "delayed" :0 "dead" :0]
    RPUSH K:jobs job => :1
"#;

/// Replaces every number in a reply with 0, because IDs and times differ between runs.
fn form(reply: &str) -> String {
    let mut form = String::new();
    for character in reply.chars() {
        let character = if character.is_ascii_digit() { '0' } else { character };
        if !(character == '0' && form.ends_with('0')) {
            form.push(character);
        }
    }
    form
}

async fn query(wire: &mut Wire, words: &[Bytes]) -> String {
    wire.send(encode(words)).await;
    form(&shown(&wire.reply().await.expect("a reply")))
}

/// Sends every command to every partition through every node, and compares the replies.
/// The commands in `omitted` are not sent.
async fn assert_replies_are_the_same_through_every_node(cluster: &Cluster, omitted: &[&str]) {
    let mut requests: Vec<&str> =
        REQUESTS.split(['|', '\n']).map(str::trim).filter(|request| !request.is_empty()).collect();
    requests.extend(MORE_REQUESTS);

    for command in Command::all().iter().filter(|command| command.scope != Scope::Connection) {
        let is_asked = |request: &&str| {
            request.split(' ').next().is_some_and(|name| name.eq_ignore_ascii_case(command.name))
        };
        // Flushing would ruin the test for the other nodes. A batch is binary, so it is sent
        // separately below. One script represents all scripting commands.
        let is_elsewhere = ["flushall", "flushdb", "t.batch"].contains(&command.name)
            || matches!(command.category, CommandCategory::Scripting | CommandCategory::PubSub);
        let is_tried = is_elsewhere || requests.iter().any(is_asked);
        assert!(is_tried, "{} is not tested", command.name);
    }
    requests.retain(|request| !omitted.iter().any(|name| request.starts_with(name)));

    for partition in 0..PARTITIONS {
        let mut expected: Option<Vec<(String, String)>> = None;
        for node in 0..NODES {
            let replies = replies(cluster, &requests, partition, node).await;
            let Some(expected) = &expected else {
                expected = Some(replies);
                continue;
            };
            for (expected, reply) in expected.iter().zip(&replies) {
                assert_eq!(expected, reply, "partition {partition} through node {node}");
            }
        }
    }
}

/// Returns a hash tag that maps to `partition`, for the keys that are accessed through `node`.
fn hash_tag_for(partition: u16, node: usize) -> String {
    let mut tags = (0..).map(|number| format!("{{{node}{number:03}}}"));
    tags.find(|tag| {
        Partitioner::new(PARTITIONS).partition_of(tag.as_bytes()) == PartitionId(partition)
    })
    .expect("every partition has keys")
}

/// Sends all requests to a partition through a node, and returns each request with its reply.
async fn replies(
    cluster: &Cluster,
    requests: &[&str],
    partition: u16,
    node: usize,
) -> Vec<(String, String)> {
    let tag = hash_tag_for(partition, node);
    let words = |request: &str| -> Vec<Bytes> {
        let request = request.replace("K:", &format!("{tag}:"));
        request.split(' ').map(|word| word.to_owned().into()).collect()
    };

    let address = cluster.resp_address(node).parse().expect("an address");
    let mut wire = Wire::connect(address).await;
    let mut replies = Vec::new();
    for request in requests.iter().chain(&TRANSACTION) {
        let reply = query(&mut wire, &words(request)).await;
        let is_lost = reply.contains("OUTCOME") || reply.contains("malformed");
        assert!(!is_lost, "{request} through node {node}: {reply}");
        // These replies depend on the keys of other nodes and partitions, so they differ.
        if !["DBSIZE", "SCAN", "RANDOMKEY"].iter().any(|name| request.starts_with(name)) {
            replies.push(((*request).to_owned(), reply));
        }
    }

    let field = Field { name: "field".into(), value: "value".into() };
    let entry = Entry { key: Bytes::new(), fields: vec![field] };
    let batch = Batch::pack(vec![entry.clone(), entry]).expect("two entries are a batch");
    let mut request = words("T.BATCH K:z");
    request.push(batch.frame().clone());
    replies.push(("T.BATCH".into(), query(&mut wire, &request).await));
    replies.push(("T.READ".into(), query(&mut wire, &words("T.READ STREAMS K:z 0")).await));
    replies
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn reply_of_every_command_is_the_same_through_every_node() {
    let cluster = Cluster::start(NODES, PARTITIONS, &[]).await;
    cluster.ready().await;
    assert_replies_are_the_same_through_every_node(&cluster, &[]).await;
}

/// Starts a cluster in which node 0 runs the current version and the other nodes run the last
/// release. Each partition has its own Raft group.
async fn cluster_of_two_versions() -> Cluster {
    let released = Version::Released(Release::last());
    let places = (0..NODES).map(|_| Place::default()).collect();
    let mut cluster = Cluster::start_version(released, places, PARTITIONS, &[]).await;
    cluster.regroup(PARTITIONS.into()).await;

    // Upgrade the first node, whose replies the other nodes are expected to match.
    cluster.terminate(0).await;
    cluster.set_version(0, Version::Current);
    cluster.launch(0);
    cluster.ready().await;

    // Wait until both versions lead partitions, so that requests are forwarded in both directions.
    let leads = |member: &Member| member.leaders > 0;
    cluster
        .poll_status(0, |answer| settled(answer, NODES) && answer.members.iter().all(leads))
        .await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn reply_of_every_command_is_the_same_through_nodes_of_two_versions() {
    let cluster = cluster_of_two_versions().await;
    let unknown_to_the_last_release = ["JSON.NUMPOWBY"];
    assert_replies_are_the_same_through_every_node(&cluster, &unknown_to_the_last_release).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn nodes_of_two_versions_run_each_others_pipelines_with_the_same_results() {
    let cluster = cluster_of_two_versions().await;
    for partition in 0..PARTITIONS {
        for node in 0..NODES {
            let tag = hash_tag_for(partition, node);
            let mut blocked = connect(&cluster, (node + 1) % NODES).await;
            assert_eq!(blocked.query(&format!("PING\r\nBLPOP {tag}:jobs 0")).await, "PONG");
            let mut wire = connect(&cluster, node).await;
            wire.check_pipeline(&PIPELINE.replace("K:", &format!("{tag}:"))).await;
            let popped = shown(&blocked.reply().await.expect("a reply"));
            assert_eq!(popped, format!(r#"["{tag}:jobs" "job"]"#));
        }
        wait_until_all_have_applied(&cluster, partition).await;
    }

    for node in 0..NODES {
        let mismatches = cluster.metric(node, "flin_raft_digest_mismatches_total").await;
        assert_eq!(mismatches, 0.0, "node {node}");
    }
}

/// Waits until every replica of `partition` has applied all the writes so far.
async fn wait_until_all_have_applied(cluster: &Cluster, partition: u16) {
    let key = format!("{}:last", hash_tag_for(partition, 0));
    assert_eq!(connect(cluster, 0).await.query(&format!("SET {key} 1")).await, "OK");
    for node in 0..NODES {
        // The cluster port does not forward this read, so the node's own replica answers it.
        let address = cluster.cluster_resp_address(node).parse().expect("an address");
        let mut wire = Wire::connect(address).await;
        assert_eq!(wire.query("CLIENT SETINFO LIB-NAME test").await, "OK");
        assert_eq!(wire.query("READONLY").await, "OK");
        wait_for_reply(&mut wire, &format!("GET {key}"), r#""1""#).await;
    }
}
