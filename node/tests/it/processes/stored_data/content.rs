//! Writes the content of the stored data, which is one key of every kind, and reads back everything
//! that a client can see of those keys.

use std::collections::BTreeMap;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, FromRedisValue, Value, cmd};
use sha2::{Digest as _, Sha256};

use super::notation::{bytes, items, list, pairs, text, value};

/// The first millisecond of the year 2100.
pub const YEAR_2100_MS: u64 = 4_102_444_800_000;
/// The length limit for a key's content. Content of this length or more is represented by its hash.
const TEXT_BYTES_MAX: usize = 2_000;

/// Sends a request that must succeed.
pub async fn query<T: FromRedisValue>(redis: &mut MultiplexedConnection, request: &Cmd) -> T {
    let reply = request.query_async(redis).await;
    reply.unwrap_or_else(|error| panic!("{:?}: {error}", request.args_iter().next()))
}

/// Sends a request that is given as space-separated words.
pub async fn send(redis: &mut MultiplexedConnection, request: &str) -> Value {
    let mut words = request.split(' ');
    let mut command = cmd(words.next().unwrap_or_default());
    query(redis, command.arg(words.collect::<Vec<_>>())).await
}

/// Writes all the content of format 1 to a new cluster.
pub async fn write(redis: &mut MultiplexedConnection) {
    write_strings(redis).await;
    write_collections(redis).await;
    write_queues(redis).await;
    send(redis, "T.CREATE topic 4").await;
    send(redis, "T.CREATE compact 2 COMPACT 1").await;
    for i in 0..100 {
        let customer = i % 10;
        let once = i + 1;
        send(redis, &format!("T.PUBLISH topic key{customer} ONCE producer {once} n {i}")).await;
        send(redis, &format!("T.PUBLISH compact key{} n {i}", i % 5)).await;
    }
}

async fn write_strings(redis: &mut MultiplexedConnection) {
    for i in 0..1_000 {
        let text = format!("value {i} {}", "x".repeat(i % 200));
        query::<()>(redis, cmd("SET").arg(format!("str:{i}")).arg(text)).await;
    }
    let binary: Vec<u8> = (0..=255).collect();
    query::<()>(redis, cmd("SET").arg("str:binary").arg(binary)).await;
    query::<()>(redis, cmd("SET").arg("str:large").arg("L".repeat(300_000))).await;
    query::<()>(redis, cmd("SET").arg("str:empty").arg("")).await;
    send(redis, &format!("SET ttl:far later PXAT {YEAR_2100_MS}")).await;
    send(redis, "INCRBY counter 42").await;
    send(redis, "DECRBY counter 2").await;
}

async fn write_collections(redis: &mut MultiplexedConnection) {
    for i in 0..300 {
        send(redis, &format!("HSET hash f{i} v{i}")).await;
        send(redis, &format!("SADD set m{i}")).await;
        send(redis, &format!("RPUSH list e{i}")).await;
    }
    for request in ["HSET hash f0 changed", "HDEL hash f1", "SREM set m7"] {
        send(redis, request).await;
    }
    for request in ["LPOP list", "LINSERT list BEFORE e9 between", "LSET list -1 last"] {
        send(redis, request).await;
    }

    for i in 0..200 {
        let mut add = cmd("XADD");
        add.arg("stream").arg(format!("{}-0", i + 1)).arg("n").arg(i);
        query::<Value>(redis, add.arg("text").arg("s".repeat(i % 50))).await;
    }
    for request in [
        "XGROUP CREATE stream group 0",
        "XREADGROUP GROUP group alice COUNT 20 STREAMS stream >",
        "XACK stream group 1-0 2-0",
        "XDEL stream 5-0",
        "XTRIM stream MAXLEN 190",
    ] {
        send(redis, request).await;
    }
}

async fn write_queues(redis: &mut MultiplexedConnection) {
    send(redis, "Q.CONFIG queue max-deliveries 2 visibility-ms 1000 retry-delay-ms 0").await;
    for i in 0..50 {
        let mut push = cmd("Q.PUSH");
        push.arg("queue").arg("PRIORITY").arg(i % 10).arg("ID").arg(format!("id{i}"));
        push.arg("HEADER").arg("h").arg(i).arg("VALUES").arg(format!("message {i}"));
        query::<Value>(redis, &push).await;
    }

    for _ in 0..2 {
        let taken = send(redis, "Q.TAKE queue COUNT 1").await;
        let receipt = text(&items(&items(&taken)[0])[1]).to_owned();
        let mut fail = cmd("Q.NACK");
        fail.arg(&["queue", "DELAY", "0", "REASON", "broken", "RECEIPTS"]).arg(receipt);
        query::<Value>(redis, &fail).await;
    }

    let delay_ms = 100_000_000_000_u64;
    let mut push = cmd("Q.PUSH");
    push.arg("queue").arg("DELAY").arg(delay_ms).arg("VALUES").arg(DELAYED);
    query::<Value>(redis, &push).await;

    send(redis, "Q.CONFIG spread shards 4").await;
    for i in 0..40 {
        let mut push = cmd("Q.PUSH");
        push.arg("spread").arg("ID").arg(format!("s{i}"));
        query::<Value>(redis, push.arg("VALUES").arg(format!("spread {i}"))).await;
    }
}

/// Sets `late:N` to `vN` for each number.
pub async fn write_late(redis: &mut MultiplexedConnection, numbers: impl Iterator<Item = u32>) {
    for i in numbers {
        send(redis, &format!("SET late:{i} v{i}")).await;
    }
}

/// Returns one line for each key in the selected database, sorted by key.
pub async fn read(redis: &mut MultiplexedConnection) -> Vec<String> {
    let mut keys = Vec::<Vec<u8>>::new();
    let mut cursor = 0_u64;
    loop {
        let page: (u64, Vec<Vec<u8>>) =
            query(redis, cmd("SCAN").arg(cursor).arg("COUNT").arg(500)).await;
        keys.extend(page.1);
        cursor = page.0;
        if cursor == 0 {
            break;
        }
    }
    keys.sort();

    let mut lines = Vec::new();
    for key in keys {
        let kind: String = query(redis, cmd("TYPE").arg(&key)).await;
        let expires_ms: i64 = query(redis, cmd("PEXPIRETIME").arg(&key)).await;
        let content = match kind.as_str() {
            "string" => value(&query(redis, cmd("GET").arg(&key)).await),
            "hash" => pairs(&query(redis, cmd("HGETALL").arg(&key)).await),
            "set" => {
                let mut members: Vec<Vec<u8>> = query(redis, cmd("SMEMBERS").arg(&key)).await;
                members.sort();
                list(members.iter().map(|member| bytes(member)))
            }
            "list" => value(&query(redis, cmd("LRANGE").arg(&key).arg(0).arg(-1)).await),
            "zset" => {
                value(&query(redis, cmd("ZRANGE").arg(&key).arg(&["0", "-1", "WITHSCORES"])).await)
            }
            "stream" => read_stream(redis, &key).await,
            "queue" => read_queue(redis, &key).await,
            "topic" => value(&query(redis, cmd("T.SHARDS").arg(&key)).await),
            other => panic!("unexpected key type {other}"),
        };
        lines.push(line(&key, kind.as_bytes(), expires_ms, &content));
    }
    lines
}

/// Formats the line that describes a key.
pub fn line(key: &[u8], kind: &[u8], expires_ms: i64, content: &str) -> String {
    let length = content.len();
    let content = if length < TEXT_BYTES_MAX {
        content.to_owned()
    } else {
        Sha256::digest(content).iter().map(|byte| format!("{byte:02x}")).collect()
    };
    format!("{} {} {expires_ms} {length} {content}", bytes(key), bytes(kind))
}

/// Describes a stream: its entries, its consumer groups with their pending counts and last
/// delivered IDs, and each group's pending entries.
async fn read_stream(redis: &mut MultiplexedConnection, key: &[u8]) -> String {
    let entries: Value = query(redis, cmd("XRANGE").arg(key).arg("-").arg("+")).await;
    let entries = list(items(&entries).iter().map(|entry| {
        let [id, fields] = items(entry) else { panic!("{entry:?} is not an entry") };
        let mut fields: Vec<_> = items(fields).chunks(2).collect();
        fields.sort_by(|left, right| text(&left[0]).cmp(text(&right[0])));
        let fields =
            fields.iter().map(|pair| format!("({}, {})", value(&pair[0]), value(&pair[1])));
        list([value(id), list(fields)])
    }));

    let groups: Value = query(redis, cmd("XINFO").arg("GROUPS").arg(key)).await;
    let mut about = Vec::new();
    let mut pending = Vec::new();
    for group in items(&groups) {
        let field = |name: &str| {
            let mut fields = items(group).chunks(2);
            fields.find(|field| text(&field[0]) == name.as_bytes()).expect("a field")[1].clone()
        };
        let name = field("name");
        about.push(list(["name", "pending", "last-delivered-id"].map(|name| value(&field(name)))));
        let mut request = cmd("XPENDING");
        request.arg(key).arg(text(&name)).arg(&["-", "+", "1000"]);
        let reply: Value = query(redis, &request).await;
        let entries = items(&reply).iter().map(|entry| list(items(entry)[..2].iter().map(value)));
        pending.push(list(entries));
    }
    list([entries, list(about)].into_iter().chain(pending))
}

/// The payload of a message that is delayed until 2030.
const DELAYED: &str = "delayed for years";

/// Describes a queue: its message counts by state, its payloads, its dead letters and its settings.
async fn read_queue(redis: &mut MultiplexedConnection, key: &[u8]) -> String {
    let mut lengths: BTreeMap<String, i64> = query(redis, cmd("Q.LEN").arg(key)).await;
    let messages: Value = query(redis, cmd("Q.PEEK").arg(key).arg("COUNT").arg(1_000)).await;
    let mut payloads: Vec<&[u8]> =
        items(&messages).iter().map(|message| text(&items(message)[2])).collect();
    // From 2030 onward the delayed message is ready, but it is still counted as delayed here so
    // that the samples stay valid.
    if let Some(due) = payloads.iter().position(|payload| *payload == DELAYED.as_bytes()) {
        payloads.remove(due);
        *lengths.entry("ready".to_owned()).or_default() -= 1;
        *lengths.entry("delayed".to_owned()).or_default() += 1;
    }

    let lengths =
        lengths.iter().map(|(state, count)| list([bytes(state.as_bytes()), count.to_string()]));
    let dead: Value = query(redis, cmd("Q.DEAD").arg(key).arg("COUNT").arg(1_000)).await;
    let dead = items(&dead).iter().map(|message| list(items(message)[1..].iter().map(value)));
    let settings: Value = query(redis, cmd("Q.CONFIG").arg(key)).await;
    // Use only the first seven settings, which the samples of all formats have.
    let settings = Value::Array(items(&settings)[..14].to_vec());
    list([list(lengths), list(payloads.into_iter().map(bytes)), list(dead), pairs(&settings)])
}
