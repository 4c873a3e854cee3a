//! Tests a cluster with an eviction limit from the point of view of clients that use it as a cache.

use std::time::{Duration, Instant};

use redis::AsyncCommands;
use redis::aio::MultiplexedConnection;

use super::cluster::{Cluster, TIMEOUT};

const LIMIT_BYTES: u64 = 4 << 20;
const OOM: &str = "command not allowed when used memory > 'maxmemory'.";

async fn cache(nodes: usize, policy: &'static str) -> (Cluster, MultiplexedConnection) {
    let settings = [("evict-above-bytes", "4MiB"), ("eviction-policy", policy)];
    let cluster = Cluster::start(nodes, 8, &settings).await;
    let redis = cluster.redis(0).await;
    (cluster, redis)
}

/// Sets 100 keys of 10 kB each, with a TTL of five minutes.
async fn set_pages(redis: &mut MultiplexedConnection, round: usize) {
    let mut pages = redis::pipe();
    for number in 0..100 {
        pages.set_ex(format!("page:{round}:{number}"), [b'x'; 10_000].as_slice(), 300);
    }
    pages.exec_async(redis).await.unwrap();
}

async fn await_used(redis: &mut MultiplexedConnection, is_right: impl Fn(u64) -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let info: redis::InfoDict = redis::cmd("INFO").query_async(redis).await.unwrap();
        let used = info.get("used_memory").unwrap();
        assert_eq!(info.get("maxmemory"), Some(LIMIT_BYTES));
        if is_right(used) {
            return;
        }
        assert!(Instant::now() < deadline, "{used} bytes are used");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn is_at_limit(used: u64) -> bool {
    (LIMIT_BYTES * 9 / 10..=LIMIT_BYTES).contains(&used)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn eviction_spares_one_partition_while_keys_in_other_partitions_expire_sooner() {
    let (_cluster, mut redis) = cache(1, "volatile-ttl").await;
    await_used(&mut redis, |used| used < 10_000).await;
    let sessions: Vec<_> = (0..100).map(|number| format!("{{session}}:{number}")).collect();
    for session in &sessions {
        let () = redis.set_ex(session, [b's'; 10_000].as_slice(), 86_400).await.unwrap();
    }

    for round in 0..12 {
        set_pages(&mut redis, round).await;
    }
    await_used(&mut redis, is_at_limit).await;
    assert_eq!(redis.exists(sessions).await, Ok(100));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn other_groups_evict_for_a_non_evictable_list_until_the_cache_is_full() {
    let (_cluster, mut redis) = cache(5, "volatile-lru").await;
    let job = [b'j'; 100_000].as_slice();
    for _ in 0..30 {
        let () = redis.rpush("jobs", job).await.unwrap();
    }
    for round in 0..8 {
        set_pages(&mut redis, round).await;
    }
    await_used(&mut redis, is_at_limit).await;
    assert_eq!(redis.llen("jobs").await, Ok(30));

    let mut length = 30;
    let rejection = loop {
        match redis.rpush("jobs", job).await {
            Ok(longer) => length = longer,
            Err(error) => break error,
        }
        assert!(length < 1_000, "the list grows beyond the limit");
    };
    assert_eq!((rejection.code(), rejection.detail()), (Some("OOM"), Some(OOM)));
    assert!(length > 40, "only {length} jobs fit, which is below the limit");
    let () = redis.ltrim("jobs", 0, 9).await.unwrap();
    assert_eq!(redis.rpush("jobs", job).await, Ok(11));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn full_store_runs_scripts_that_remove_data_first_or_allow_oom() {
    const RESERVE: &str = "return redis.call('ZADD', KEYS[2], 1, redis.call('LPOP', KEYS[1]))";
    const ADD: &str = "redis.call('RPUSH', KEYS[1], string.rep('j', 100000)) \
                       return redis.call('SADD', KEYS[2], 'member')";

    // On five nodes, most of these scripts span Raft groups.
    for nodes in [1, 5] {
        let (_cluster, mut redis) = cache(nodes, "noeviction").await;
        let job = [b'j'; 100_000].as_slice();
        let deadline = Instant::now() + TIMEOUT;
        while redis.rpush::<_, _, ()>("jobs", job).await.is_ok() {
            assert!(Instant::now() < deadline, "the list grows beyond the limit");
        }

        for number in 0..8 {
            let mut run = async |script: &str, prefix: &str| {
                let keys = ["jobs".to_owned(), format!("{prefix}:{number}")];
                let mut eval = redis::cmd("EVAL");
                let reply = eval.arg(script).arg(2).arg(&keys).query_async(&mut redis).await;
                reply.map_err(|error: redis::RedisError| error.code().map(str::to_owned))
            };

            assert_eq!(run(&format!("#!lua flags=allow-oom\n{ADD}"), "allowed").await, Ok(1));
            assert_eq!(run(RESERVE, "reserved").await, Ok(1));
            assert_eq!(run(ADD, "added").await, Err(Some("OOM".to_owned())));
        }
    }
}
