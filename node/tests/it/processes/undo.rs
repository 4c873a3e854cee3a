//! Tests `flin backup history`, and restoring some keys into a cluster that is in use.

use std::time::{Duration, SystemTime};

use flin_backup::{Archiver, DirectoryStore, Repository};
use redis::Value;
use redis::aio::MultiplexedConnection;
use tempfile::TempDir;
use tokio::task::block_in_place;

use super::backup::{Remote, send, send_all, start};
use super::cli::{answer, failure, run};
use super::cluster::Cluster;

const WRITES: [&str; 19] = [
    "SET cart:text hello PXAT 4102444800000",
    "HSET cart:hash a 1 b 2",
    "HPEXPIREAT cart:hash 4102444800001 FIELDS 1 a",
    "SADD cart:set a b c",
    "RPUSH cart:list a b c",
    "ZADD cart:ranks 2.5 b 1 a",
    "JSON.SET cart:json $ {\"a\":[1,2.5,null]}",
    "XADD cart:stream 1-1 n 1",
    "XGROUP CREATE cart:stream readers 0",
    "XREADGROUP GROUP readers ada STREAMS cart:stream >",
    // This list is too large for one request.
    "EVAL for~n=1,6000~do~redis.call('RPUSH',KEYS[1],n..string.rep('x',1000))~end 1 cart:large",
    "PEXPIREAT cart:large 4102444800002",
    "SET cart:kept old",
    "SET cart:brief 1 PX 2000",
    "HSET cart:fading a 1",
    "HPEXPIRE cart:fading 2000 FIELDS 1 a",
    "Q.PUSH cart:queue VALUES a",
    "T.CREATE cart:topic 2",
    "SET other old",
];
const READS: [&str; 14] = [
    "GET cart:text",
    "PEXPIRETIME cart:text",
    "HGETALL cart:hash",
    "HPEXPIRETIME cart:hash FIELDS 2 a b",
    "SORT cart:set ALPHA",
    "LRANGE cart:list 0 -1",
    "ZRANGE cart:ranks 0 -1 WITHSCORES",
    "JSON.GET cart:json",
    "XRANGE cart:stream - +",
    "XPENDING cart:stream readers",
    "LLEN cart:large",
    "LINDEX cart:large 5999",
    "PEXPIRETIME cart:large",
    "PEXPIRETIME cart:list",
];

/// A cluster with a backup, whose log is archived on request.
struct Archived {
    cluster: Cluster,
    source: Remote,
    redis: MultiplexedConnection,
    store: TempDir,
}

impl Archived {
    async fn start(nodes: usize) -> Self {
        let (cluster, source, redis) = start(nodes, 8).await;
        let store = tempfile::tempdir().expect("a temporary directory");
        Archived { cluster, source, redis, store }
    }

    /// Takes a backup the first time, and archives the log after that.
    fn archive(&self) {
        let repository = Repository::new(DirectoryStore::new(self.store.path()));
        let mut archiver = Archiver::new(&repository, &self.source);
        block_in_place(|| archiver.round(|_| {})).expect("archived");
    }

    fn line(&self, arguments: &str) -> String {
        format!("backup --store {} {arguments}", self.store.path().display())
    }

    async fn answer(&self, arguments: &str) -> String {
        answer(&self.cluster, &self.line(arguments)).await
    }

    /// Returns the last time at which `key` existed before its last deletion.
    async fn last_existed(&self, key: &str) -> String {
        let history = self.answer(&format!("history {key}")).await;
        history.split_once("add --time ").expect(&history).1.trim().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn flushed_keys_come_back_exactly_and_no_other_key_changes() {
    let archived = Archived::start(3).await;
    let redis = &archived.redis;
    send_all(redis, &["SELECT 3"]).await;
    send_all(redis, &WRITES[..5]).await;
    archived.archive();
    send_all(redis, &WRITES[5..]).await;
    let brief_ends = SystemTime::now() + Duration::from_secs(2);
    let expected = send_all(redis, &READS).await;

    send_all(redis, &["DEL cart:text", "FLUSHDB", "SET cart:kept new", "SET other new"]).await;
    archived.archive();
    let time = archived.last_existed("cart:text --db 3").await;
    let value = archived.answer(&format!("history cart:hash --db 3 --time {time}")).await;
    assert!(value.contains("a\t1\texpires 2100-01-01T00:00:00.001Z\n"), "{value}");
    tokio::time::sleep(brief_ends.duration_since(SystemTime::now()).unwrap_or_default()).await;

    let restore = format!("restore --time {time} --db 3 --match cart:*");
    let planned = archived.answer(&format!("{restore} --dry-run")).await;
    assert_eq!(planned.matches("would add: cart:").count(), 8, "{planned}");
    assert_eq!(send::<u64>(redis, "DBSIZE").await, 2);

    // The second run finds nothing to do.
    for added in [8, 0] {
        let report = archived.answer(&format!("{restore} -o json")).await;
        assert!(report.contains(&format!(r#""added":{added},"replaced":0"#)), "{report}");
        assert!(report.contains(r#"queue or topic","database":3,"key":"cart:queue""#), "{report}");
        assert_eq!(send_all(redis, &READS).await, expected);
        assert_eq!(send::<[String; 2]>(redis, "MGET cart:kept other").await, ["new", "new"]);
        assert_eq!(send::<u64>(redis, "DBSIZE").await, 10);
    }

    let leftover = "flin-restoring:0123456789abcdef:{cart:large}";
    send_all(redis, &[&format!("RPUSH {leftover} a"), "HSET cart:fading new 1"]).await;
    send_all(redis, &["RPUSH cart:large extra", "SADD cart:set extra"]).await;
    archived.answer(&format!("{restore} --replace")).await;
    assert_eq!(send_all(redis, &READS).await, expected);
    assert_eq!(send::<[String; 2]>(redis, "MGET cart:kept other").await, ["old", "new"]);
    assert_eq!(send::<Vec<String>>(redis, "HKEYS cart:fading").await, ["new"]);
    assert_eq!(send::<u64>(redis, &format!("EXISTS {leftover}")).await, 0);

    archived.answer(&format!("restore --time {time} --db 3:5 --match other")).await;
    send_all(redis, &["SELECT 5"]).await;
    assert_eq!(send::<Vec<String>>(redis, "KEYS *").await, ["other"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn time_before_a_transaction_has_all_keys_that_it_deleted() {
    let archived = Archived::start(3).await;
    let redis = &archived.redis;
    let names = "k1 k2 k3 k4 k5 k6 k7 k8";
    send_all(redis, &["MSET k1 v k2 v k3 v k4 v k5 v k6 v k7 v k8 v"]).await;
    archived.archive();

    let script = "EVAL for~n=1,8~do~redis.call('DEL','k'..n)~end 0";
    for deletion in [script, &format!("DEL {names}"), "FLUSHDB"] {
        send_all(redis, &[deletion]).await;
        archived.archive();
        let time = archived.last_existed("k1").await;
        archived.answer(&format!("restore --time {time} --match k*")).await;
        assert_eq!(send::<u64>(redis, &format!("EXISTS {names}")).await, 8, "{deletion}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn history_since_a_time_begins_with_the_state_at_that_time() {
    let archived = Archived::start(1).await;
    let redis = &archived.redis;
    send_all(redis, &["SET early 1"]).await;
    archived.archive();
    send_all(redis, &["SET late 1", "DEL early", "SET marker 1"]).await;
    archived.archive();
    send_all(redis, &["DEL marker"]).await;
    archived.archive();
    let since = archived.last_existed("marker").await;

    let history = archived.answer(&format!("history late --since {since}")).await;
    assert!(history.starts_with(&format!("{since}  exists\n")), "{history}");
    let error =
        failure(&archived.cluster, &archived.line(&format!("history early --since {since}"))).await;
    assert!(error.contains("has no key early"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn large_key_never_appears_with_elements_missing() {
    let archived = Archived::start(1).await;
    let redis = &archived.redis;
    send_all(redis, &[WRITES[10]]).await;
    archived.archive();

    // Two restores run concurrently, while a client keeps deleting their partial copies.
    let line = archived.line("restore --db 0:1");
    let restores =
        async { tokio::join!(run(&archived.cluster, &line), run(&archived.cluster, &line)) };
    send_all(redis, &["SELECT 1"]).await;
    let delete = "EVAL for~_,key~in~ipairs(redis.call('KEYS','flin-*'))~do~\
        if~redis.call('LLEN',key)<3000~then~redis.call('DEL',key)~end~end 0";
    let interfere = async {
        loop {
            send::<()>(redis, delete).await;
        }
    };
    let outputs =
        tokio::select! { outputs = restores => outputs, () = interfere => unreachable!() };

    let has_succeeded = outputs.0.status.success() || outputs.1.status.success();
    let expected = if has_succeeded { 6_000 } else { 0 };
    assert_eq!(send::<u64>(redis, "LLEN cart:large").await, expected, "{outputs:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn history_tells_changes_deletions_and_expiry_apart() {
    let archived = Archived::start(1).await;
    let redis = &archived.redis;
    send_all(redis, &["SET k 1"]).await;
    archived.archive();

    send_all(redis, &["INCR k", "GET k", "SET unrelated 1", "DEL k", "HSET k a 1"]).await;
    send_all(redis, &["PEXPIRE k 20"]).await;
    while send::<Value>(redis, "HGET k a").await != Value::Nil {}
    send_all(redis, &["SET unrelated 2"]).await;
    archived.archive();

    let history = archived.answer("history k -o json").await;
    let lines = history.lines().map(|line| line.parse::<serde_json::Value>().expect(line));
    let changes: Vec<_> =
        lines.filter_map(|line| Some(line["change"].as_str()?.to_owned())).collect();
    assert_eq!(changes, ["exists", "changed", "deleted", "created", "changed", "expired"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn bad_selection_or_time_is_rejected_before_anything_is_written() {
    let archived = Archived::start(1).await;
    send_all(&archived.redis, &["SET a 1"]).await;
    archived.archive();
    send_all(&archived.redis, &["DEL a"]).await;

    for (arguments, words) in [
        ("restore --match a --match b*", "b*"),
        ("restore --db 1", "check --db"),
        ("restore --db 16", "15"),
        ("restore --db 0:1 --db 1", "database 1"),
        ("restore --db 0 --time 2001-01-01T00:00:00Z", "flin backup list"),
        ("restore --db 0 --time 2100-01-01T00:00:00Z", "flin backup list"),
        ("restore --replace", "--match"),
        ("restore --dry-run", "--match"),
        ("history b", "no key b"),
        ("history a --db 16", "15"),
    ] {
        let message = failure(&archived.cluster, &archived.line(arguments)).await;
        assert!(message.contains(words), "{arguments}: {message}");
    }
    assert_eq!(send::<u64>(&archived.redis, "DBSIZE").await, 0);
}
