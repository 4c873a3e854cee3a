//! Tests commands that create or use a value spanning many pages, both through a follower and
//! through its leader.

use redis::aio::MultiplexedConnection;
use redis::{FromRedisValue, ToRedisArgs};

use super::cluster::Cluster;

async fn query<T: FromRedisValue>(
    redis: &mut MultiplexedConnection,
    words: &str,
    last: impl ToRedisArgs,
) -> T {
    let mut command = redis::Cmd::new();
    command.arg(words.split(' ').collect::<Vec<_>>()).arg(last);
    command.query_async(redis).await.unwrap_or_else(|error| panic!("{words}: {error}"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn any_setbit_result_can_be_combined_appended_to_dumped_and_restored() {
    let cluster = Cluster::start(3, 8, &[]).await;
    for (node, bytes) in [(0, 25_000_000_u64), (1, (512 << 20) - 1)] {
        let redis = &mut cluster.redis(node).await;
        let last_bit = 8 * bytes - 1;
        let () = query(redis, "DEL a b", "restored").await;
        for (key, bit) in [("a", 7), ("a", last_bit), ("b", 40_000), ("b", last_bit)] {
            let () = query(redis, &format!("SETBIT {key} {bit}"), 1).await;
        }

        assert_eq!(query::<u64>(redis, "BITOP XOR a a", "b").await, bytes);
        assert_eq!(query::<u64>(redis, "APPEND a", "\x01").await, bytes + 1);
        let payload: Vec<u8> = query(redis, "DUMP", "a").await;
        let () = query(redis, "RESTORE restored 0", payload).await;
        assert_eq!(query::<u64>(redis, "STRLEN", "restored").await, bytes + 1);
        assert_eq!(query::<u64>(redis, "BITCOUNT", "restored").await, 3);
        assert_eq!(query::<u64>(redis, "BITPOS restored 1", 1).await, 40_000);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn payload_longer_than_any_other_argument_is_restored() {
    let cluster = Cluster::start(1, 8, &[]).await;
    let redis = &mut cluster.redis(0).await;
    let bytes = 40_000_000_u64;
    let () = query(redis, &format!("SETBIT zeros {}", 8 * bytes - 1), 0).await;
    assert_eq!(query::<u64>(redis, "BITOP NOT ones", "zeros").await, bytes);

    let payload: Vec<u8> = query(redis, "DUMP", "ones").await;
    assert!(payload.len() as u64 > bytes);
    let () = query(redis, "RESTORE restored 0", payload).await;
    assert_eq!(query::<u64>(redis, "BITCOUNT", "restored").await, 8 * bytes);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn large_result_appears_atomically_even_within_a_transaction() {
    const MEMBERS: u64 = 20_000;
    let cluster = Cluster::start(3, 8, &[]).await;
    let mut redis = [cluster.redis(0).await, cluster.redis(1).await];
    let [redis, watcher] = &mut redis;
    let () = query(redis, "SADD source", (0..MEMBERS).collect::<Vec<_>>()).await;
    let () = query(redis, "SADD set", "old").await;

    let mut store = redis::pipe();
    store.atomic().cmd("SUNIONSTORE").arg(["set", "source"].as_slice());
    store.cmd("ZUNIONSTORE").arg(("sorted", 1, "source"));
    store.cmd("SORT").arg(("source", "STORE", "list")).del("source");
    let mut sizes = redis::pipe();
    sizes.atomic().scard("set").zcard("sorted").llen("list").exists("source");
    let watch = async {
        let mut seen = [1, 0, 0, 1];
        while seen == [1, 0, 0, 1] {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            seen = sizes.query_async::<[u64; 4]>(watcher).await.unwrap();
        }
        seen
    };
    let stored = async { store.query_async::<[u64; 4]>(redis).await.unwrap() };

    assert_eq!(
        tokio::join!(stored, watch),
        ([MEMBERS, MEMBERS, MEMBERS, 1], [MEMBERS, MEMBERS, MEMBERS, 0])
    );
    assert_eq!(query::<u64>(watcher, "SINTERCARD 1", "set").await, MEMBERS);
    assert_eq!(query::<u64>(watcher, "LINDEX list", -1).await, MEMBERS - 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn popping_entire_large_collections_loses_nothing_with_a_concurrent_writer() {
    const ELEMENTS: u64 = 20_000;
    let cluster = Cluster::start(3, 8, &[]).await;
    let kinds = [("RPUSH", "LPOP", 1), ("SADD", "SPOP", 1), ("ZADD", "ZPOPMIN", 2)];
    for (node, (add, pop, words)) in (0..3).flat_map(|node| kinds.map(|kind| (node, kind))) {
        let redis = &mut cluster.redis(node).await;
        let writer = &mut cluster.redis(0).await;
        let add = format!("{add} key");
        let pop = format!("{pop} key");
        let elements = (0..ELEMENTS).flat_map(|number| vec![number; words]);
        let () = query(redis, &add, elements.into_iter().collect::<Vec<_>>()).await;

        let write = async {
            for number in ELEMENTS..ELEMENTS + 50 {
                let () = query(writer, &add, vec![number; words]).await;
            }
        };
        let ((), mut popped) = tokio::join!(write, query::<Vec<u64>>(redis, &pop, 1_000_000));
        popped.extend(query::<Vec<u64>>(redis, &pop, 1_000_000).await);
        popped.sort_unstable();
        let expected = (0..ELEMENTS + 50).flat_map(|number| vec![number; words]);
        assert!(popped.into_iter().eq(expected), "{pop} on node {node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn string_that_bitfield_has_made_too_long_is_not_combined() {
    let cluster = Cluster::start(1, 8, &[]).await;
    let redis = &mut cluster.redis(0).await;
    let () = query(redis, "BITFIELD long SET u8 4294967295", 0).await;
    let error = redis::cmd("BITOP").arg(("OR", "result", "long")).exec_async(redis).await;
    assert!(error.unwrap_err().to_string().contains("string exceeds maximum allowed size"));
    assert_eq!(query::<u64>(redis, "EXISTS", "result").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn long_string_on_disk_keeps_its_value_while_its_expiry_is_read_and_changed() {
    let cluster = Cluster::start(3, 8, &[]).await;
    let redis = &mut cluster.redis(0).await;

    // These values are large enough to be flushed, after which only the index is read.
    let value: Vec<u8> = (0..6_000_000_u32).map(|position| (position % 251) as u8).collect();
    for key in ["a", "b", "c", "d"] {
        let () = query(redis, &format!("SETEX {key} 1000"), &value).await;
    }

    for (key, extend) in [("a", "EXPIRE a"), ("b", "GETEX b EX")] {
        let mut seconds = 1_000;
        for _ in 0..3 {
            assert!((seconds - 900..=seconds).contains(&query::<u64>(redis, "TTL", key).await));
            assert_eq!(query::<usize>(redis, "STRLEN", key).await, value.len());
            assert_eq!(query::<String>(redis, "TYPE", key).await, "string");
            assert_eq!(query::<u64>(redis, "EXISTS", key).await, 1);

            seconds += 1_000;
            let () = query(redis, extend, seconds).await;
            assert!(query::<Vec<u8>>(redis, "GET", key).await == value);
        }

        let () = query(redis, &format!("EXPIRE {key}"), 0).await;
        assert_eq!(query::<u64>(redis, "EXISTS", key).await, 0);
    }
}
