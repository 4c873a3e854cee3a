//! Compares floats, bitmaps, HyperLogLogs, operations on multiple sets, and the last IDs of
//! streams, using random requests built from templates.

use bytes::Bytes;
use flin_resp::{Protocol, Value};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::connection::Connection;
use super::server::RedisServer;
use super::streams::is_producer_field;
use super::{Request, format_request, seed};
use crate::resp::ports::proxy;

/// The placeholders that templates can use, each with the words that it can expand to.
const WORDS: &[(&str, &str)] = &[
    ("%key", "a|b|c|d|a|b|c|d|list"),
    ("%member", "1|2|3|4|x|y|"),
    (
        "%float",
        "0.1|0.2|-0.3|10.50|5e3|-.5|3.|+1|1e-17|-1e-19|1e25|-1e25|123456.789|0|-0|1e|x|| \
         1|nan|1e9999|1e-9999",
    ),
    ("%text", "ohmytext|mynewtext|abcabcab|bacbacca||a"),
    ("%index", "0|1|2|7|9|30|-1|-2|-9|-100|100"),
    ("%type", "u1|i1|u4|i5|u8|i8|i32|u63|i64|u64|i0|x"),
    ("%offset", "0|3|8|13|#0|#1|#2|-1|#x"),
    ("%number", "0|1|-1|7|127|128|-129|300|4611686018427387904|x"),
    ("%id", "0|1|2-1|3|4-4|5|7|9|x"),
];

struct Servers {
    redis: Connection,
    flin: Connection,
    rng: StdRng,
}

impl Servers {
    /// Sends the same request to both servers and compares the replies. A word such as `a|b`
    /// expands to one of its alternatives.
    async fn compare(&mut self, template: &str) {
        let word = |word: &str| {
            let choices =
                WORDS.iter().find(|(name, _)| *name == word).map_or(word, |entry| entry.1);
            let choices: Vec<_> = choices.split('|').collect();
            Bytes::copy_from_slice(choices.choose(&mut self.rng).unwrap().as_bytes())
        };
        let request: Request = template.split_whitespace().map(word).collect();
        let (expected, reply) = tokio::join!(self.redis.query(&request), self.flin.query(&request));
        assert_eq!(comparable(reply), comparable(expected), "{}", format_request(&request));
    }
}

/// Returns a reply with its sets sorted, and without the fields that depend on how Redis stores
/// streams.
fn comparable(value: Value) -> Value {
    match value {
        Value::Set(mut members) => {
            members.sort_by_key(|member| format!("{member:?}"));
            Value::Set(members)
        }
        Value::Map(mut fields) => {
            let ignored = ["radix-tree-keys", "radix-tree-nodes"].map(Value::text);
            fields.retain(|(name, _)| !ignored.contains(name) && !is_producer_field(name));
            Value::Map(fields)
        }
        other => other,
    }
}

async fn with_servers(test: impl AsyncFnOnce(&mut Servers)) {
    let (redis, (_cluster, port)) = tokio::join!(RedisServer::start(), proxy());
    let flin = Connection::tcp(&port.address.to_string()).await;
    let mut servers =
        Servers { redis: redis.connect().await, flin, rng: StdRng::seed_from_u64(seed()) };
    servers.redis.set_protocol(Protocol::Resp3).await;
    servers.flin.set_protocol(Protocol::Resp3).await;
    test(&mut servers).await;
}

/// Compares the replies to requests picked at random from `templates`, which are separated by
/// semicolons.
async fn compare(templates: &str) {
    let templates: Vec<_> = templates.split(';').collect();
    with_servers(async |servers| {
        servers.compare("RPUSH list 1").await;
        for _ in 0..1_000 {
            let template = templates.choose(&mut servers.rng).unwrap();
            servers.compare(template).await;
        }
    })
    .await;
}

// On other CPU architectures, Redis's `long double` has a different precision.
#[cfg(target_arch = "x86_64")]
#[tokio::test]
#[ignore = "needs a Redis server"]
async fn floats_are_added_as_in_redis() {
    compare(
        "INCRBYFLOAT %key %float; INCRBYFLOAT a 0.1|0.2|inf;
         SET a|b %float; GET %key; DEL a|b|c|d|h;
         INCRBYFLOAT huge 1e4932|-1e4932|1e300;
         HINCRBYFLOAT h|list f|g %float; HSET h f %float; HGET h f|g",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn strings_are_compared_and_set_together_as_in_redis() {
    compare(
        "MSETNX %key %text %key %text; MSETNX a 1 b; SET a|b %text;
         DEL a|b c|d; MGET a b c d; SUBSTR %key %index %index;
         LCS %key %key; LCS a b LEN|IDX|x LEN|IDX; LCS a b IDX MINMATCHLEN -1|0|2|x WITHMATCHLEN",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn conditional_string_writes_work_as_in_redis() {
    compare(
        "SET %key hello|x IFEQ|IFNE hello|x;
         SET %key hello|x IFEQ|ifne hello|x GET|KEEPTTL; DIGEST %key; DELEX a|b;
         SET %key hello|x IFDEQ|IFDNE 9555e8555c62dcfd|9555E8555C62DCFD|12 EXAT 1|4102444800;
         DELEX a IFEQ;
         DELEX %key IFEQ|IFNE|IFDEQ|IFDNE hello|9555e8555c62dcfd; MGET a b c d; EXPIRETIME %key;
         MSETEX 2|2|2|0|1|3|x a|b hello c|d x NX|XX|KEEPTTL;
         MSETEX 2 a|b x b|c hello EXAT 0|1|4102444801 NX|XX",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn counters_keep_their_bounds_as_in_redis() {
    compare(
        "INCREX %key; INCREX %key BYINT %number LBOUND|UBOUND %number;
         INCREX %key BYINT %number SATURATE|PERSIST|ENX;
         INCREX %key BYINT %number LBOUND %index UBOUND %index SATURATE;
         DEL a|b|c|d|f; MGET a b c d f; EXPIRETIME %key;
         INCREX %key UBOUND %index EXAT 0|1|4102444800|4102444801 ENX|SATURATE;
         INCREX f BYFLOAT 0.25|-1.5|3|inf|x LBOUND -2.5|-inf UBOUND 1.75|inf|-3 SATURATE|PERSIST",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn sorted_sets_are_counted_as_in_redis() {
    compare(
        "ZADD a|b %index %member; SADD c %member; DEL a|b|c; ZRANGE d 0 -1 WITHSCORES;
         ZUNION|ZINTER 2 %key %key AGGREGATE COUNT WITHSCORES;
         ZUNIONSTORE|ZINTERSTORE d 2 a %key WEIGHTS 2 %index AGGREGATE COUNT",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn entry_removal_respects_consumer_groups_as_in_redis() {
    const TEMPLATES: [&str; 7] = [
        "XREADGROUP GROUP g|h c COUNT 2|5 STREAMS s >",
        "XACK s g|h 1|2|3 4|5|6",
        "XDELEX s|s|none KEEPREF|DELREF|ACKED|x IDS 2|2|2|0|3 1|2|3|20 2|4|5",
        "XACKDEL s g|h|none KEEPREF|DELREF|ACKED IDS 2 1|2|3|20 2|4|5",
        "XACKDEL s g|h IDS 1 1|2|3",
        "XTRIM s MAXLEN|MINID 2|4|6 KEEPREF|DELREF|ACKED|ACKED",
        "XADD s KEEPREF|DELREF|ACKED MAXLEN 4|6 9-* f v",
    ];
    with_servers(async |servers| {
        for _ in 0..40 {
            servers.compare("DEL s").await;
            for id in 1..8 {
                servers.compare(&format!("XADD s {id} f v")).await;
            }
            for group in ["g", "h"] {
                servers.compare(&format!("XGROUP CREATE s {group} 0|1")).await;
                servers.compare(&format!("XREADGROUP GROUP {group} c COUNT 2|5 STREAMS s >")).await;
            }
            for _ in 0..8 {
                let template = TEMPLATES.choose(&mut servers.rng).unwrap();
                for request in [template, "XRANGE s - +", "XPENDING s g", "XPENDING s h"] {
                    servers.compare(request).await;
                }
            }
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn bitmaps_work_as_in_redis() {
    compare(
        "SETBIT %key %index 0|1|1|2; GETBIT %key %offset; GET %key;
         SET a|b %text; DEL a|b|c|d; SETBIT a 4294967296 1;
         BITCOUNT %key; BITCOUNT %key %index %index BIT|byte;
         BITPOS %key 0|1|2; BITPOS %key 0|1 %index;
         BITPOS %key 0|1 %index %index bit|BYTE;
         BITOP AND|or|XOR|NOT|x a|b %key %key; BITOP NOT c %key;
         BITOP DIFF|diff1|ANDOR|ONE a|b %key %key %key; BITOP DIFF|ONE c %key;
         BITFIELD %key OVERFLOW WRAP|sat|FAIL SET|INCRBY %type %offset %number GET i8|u63 0|300;
         BITFIELD c INCRBY %type 0 %number OVERFLOW SAT|FAIL|x INCRBY i8|u8 0 %number;
         BITFIELD d SET i8 0 -1;
         BITFIELD_RO %key GET %type %offset; BITFIELD_RO a SET u8 0 1; BITFIELD %key",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn sets_are_combined_as_in_redis() {
    compare(
        "SADD %key %member %member %member;
         SADD d 1 2 e f g h i j k l m n o p q r s t u v; SMEMBERS %key; EXISTS %key;
         SMOVE %key %key %member; SINTER|SUNION|SDIFF %key %key; SINTER|SUNION|SDIFF %key %key %key;
         SINTERSTORE|SUNIONSTORE|SDIFFSTORE a|b|c %key %key;
         SINTERCARD 0|1|2|2|9 %key %key LIMIT 0|1|2|-1",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn last_ids_of_streams_are_set_as_in_redis() {
    compare(
        "XADD s %id f v; XADD s %id f v; XSETID s|list %id;
         XSETID s %id ENTRIESADDED 0|1|9|-1; DEL s|t|u;
         XSETID s %id MAXDELETEDID|x 0|10|x; XTRIM s MAXLEN 0|1;
         XRANGE s - +; XINFO STREAM s; XINFO STREAM s FULL COUNT 0|1|-1",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn small_hyperloglogs_work_as_in_redis() {
    compare(
        "PFADD %key %member %text; PFADD %key; PFCOUNT %key;
         PFCOUNT %key %key; PFMERGE %key %key %key; PFMERGE %key;
         DEL a|b|c|d; SET d %text; GETRANGE %key 16 -1",
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn growing_hyperloglogs_have_the_bytes_and_estimates_of_redis() {
    with_servers(async |servers| {
        for round in 0..40 {
            let elements: Vec<_> =
                (0..500).map(|number| format!("visitor-{round}-{number}")).collect();
            servers.compare(&format!("PFADD a {}", elements.join(" "))).await;
            for request in ["GETRANGE a 0 7", "GETRANGE a 16 -1", "PFCOUNT a"] {
                servers.compare(request).await;
            }
        }
        for request in ["PFADD b x", "PFMERGE c a b", "GETRANGE c 16 -1", "APPEND b x", "PFCOUNT b"]
        {
            servers.compare(request).await;
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn members_and_fields_may_be_longer_than_keys() {
    let requests = "HSET h @a 1; HGET h @b; HGET h @; HINCRBY h @a 2;
        HINCRBYFLOAT h @a 0.5; HSETNX h @a x; HGETALL h; HSTRLEN h @a;
        HSCAN h 0 MATCH *a; HRANDFIELD h -2 WITHVALUES; HDEL h @a;
        EXISTS h; SADD s @ @a @bb; SMEMBERS s; SMOVE s t @bb; SPOP t";
    with_servers(async |servers| {
        let head = "x".repeat(64 << 10);
        for request in requests.split(';').chain(["SADD t @a @b"]) {
            servers.compare(&request.replace('@', &head)).await;
        }
        let Value::Bulk(popped) = servers.flin.query(&["SPOP".into(), "t".into()]).await else {
            panic!("no member")
        };
        assert_eq!(
            servers.redis.query(&["SREM".into(), "t".into(), popped]).await,
            Value::Integer(1)
        );
        servers.compare("SMEMBERS t").await;
    })
    .await;
}
