//! Tests that concurrent commands on large keys take turns instead of exhausting a node's memory.

use std::net::SocketAddr;

use flin_resp::Value;
use futures::future::join_all;

use super::overload::{Bystander, assert_peak, retry_request, start};
use crate::resp::wire::{Wire, encode};

const MEMORY: &str = "512MiB";
const MEMORY_MIB: f64 = 512.0;

/// Sends concurrent requests from this many `clients`, and returns the replies.
async fn from_clients(
    address: SocketAddr,
    clients: usize,
    request: impl Fn(usize) -> String,
) -> Vec<String> {
    let request = &request;
    let send = |client| async move {
        let mut wire = Wire::connect(address).await;
        wire.query(&request(client)).await
    };
    join_all((0..clients).map(send)).await
}

/// Adds `count` elements of `bytes` each to `key`, in descending order.
pub(super) async fn fill(wire: &mut Wire, command: &str, key: &str, count: usize, bytes: usize) {
    let numbers: Vec<_> = (0..count).rev().collect();
    for numbers in numbers.chunks((4 << 20) / (bytes + 32)) {
        let mut words = vec![command.to_owned(), key.to_owned()];
        words.extend(numbers.iter().map(|number| format!("{number:0bytes$}")));
        retry_request(wire, &encode(&words)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn concurrent_scripts_that_each_hold_100_mb_all_finish() {
    const HOLD: &str = "local t = {} for i = 1, 100 do t[i] = string.rep('x', 1e6 + i) end";

    let (cluster, address) = start(1, MEMORY).await;
    let bystander = Bystander::start(address).await;

    // The time limit counts elapsed time, so other work on the host can use it up.
    let request = |_| format!("EVAL \"{HOLD} return #t\" 0");
    let mut unfinished = 12;
    for _ in 0..3 {
        let mut replies = from_clients(address, unfinished, request).await;
        replies.retain(|reply| reply != ":100");
        for reply in &replies {
            assert!(reply.starts_with("-ERR Script exceeded the time limit"), "{reply}");
        }
        unfinished = replies.len();
    }

    assert_eq!(unfinished, 0);
    bystander.check(address).await;
    assert_peak(&cluster, 1, MEMORY_MIB).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn concurrent_stores_from_one_source_all_finish() {
    let (cluster, address) = start(1, MEMORY).await;
    let mut wire = Wire::connect(address).await;
    fill(&mut wire, "SADD", "source", 30_000, 1_000).await;

    let replies = from_clients(address, 8, |client| format!("SUNIONSTORE {client} source")).await;
    assert_eq!(replies, [":30000"; 8]);

    let replies = from_clients(address, 8, |client| format!("COPY source {client} REPLACE")).await;
    assert_eq!(replies, [":1"; 8]);
    assert_peak(&cluster, 1, MEMORY_MIB).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn inputs_may_be_larger_than_a_reply() {
    let (cluster, address) = start(1, MEMORY).await;
    let mut wire = Wire::connect(address).await;
    fill(&mut wire, "RPUSH", "list", 7_000, 10_000).await;
    fill(&mut wire, "SADD", "set", 7_000, 10_000).await;

    let second = format!("[\"{:010000}\"]", 1);
    let replies = from_clients(address, 16, |_| "SORT list ALPHA LIMIT 1 1".into()).await;
    assert!(replies.iter().all(|reply| *reply == second));

    assert!(wire.query("SORT list BY nosort DESC LIMIT 1 1").await == second);
    assert_eq!(wire.query("SINTERCARD 2 set set").await, ":7000");
    assert_eq!(wire.query("SDIFF set set").await, "[]");
    assert_eq!(wire.query("ZINTERCARD 2 set set LIMIT 1").await, ":1");
    assert_eq!(wire.query("SUNIONSTORE copy set").await, ":7000");
    assert!(wire.query("SUNION set").await.starts_with("-ERR reply exceeds"));
    assert_peak(&cluster, 1, MEMORY_MIB).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn pipeline_of_scripts_with_large_replies_stays_within_the_memory() {
    let (cluster, address) = start(1, MEMORY).await;
    let mut wire = Wire::connect(address).await;
    retry_request(&mut wire, &encode(&["SET", "page", &"x".repeat(3 << 20)])).await;

    wire.send("EVAL \"return redis.call('GET', KEYS[1])\" 1 page\r\n".repeat(250)).await;
    for _ in 0..250 {
        assert!(matches!(wire.reply().await, Some(Value::Bulk(page)) if page.len() == 3 << 20));
    }
    assert_peak(&cluster, 1, MEMORY_MIB).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn concurrent_listings_of_all_keys_stay_within_the_memory() {
    let (cluster, address) = start(1, MEMORY).await;
    let mut wire = Wire::connect(address).await;
    for batch in 0..10 {
        let pairs = (0..1_000).flat_map(|number| [format!("{batch}:{number:03000}"), "1".into()]);
        let words: Vec<String> = ["MSET".into()].into_iter().chain(pairs).collect();
        retry_request(&mut wire, &encode(&words)).await;
    }

    let list = |_| async move {
        let mut wire = Wire::connect(address).await;
        wire.send("KEYS *\r\n").await;
        assert!(matches!(wire.reply().await, Some(Value::Array(keys)) if keys.len() == 10_000));
    };
    join_all((0..24).map(list)).await;
    assert_peak(&cluster, 1, MEMORY_MIB).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn concurrent_replies_with_a_million_tiny_elements_stay_within_the_memory() {
    let (cluster, address) = start(1, MEMORY).await;
    let mut wire = Wire::connect(address).await;
    fill(&mut wire, "RPUSH", "list", 1_000_000, 1).await;

    let list = |_| async move {
        let wire = Wire::connect(address).await;
        let reply = wire.send_and_read_to_end(b"LRANGE list 0 -1\r\nQUIT\r\n").await;
        assert!(reply.starts_with(b"*1000000\r\n") && reply.ends_with(b"\r\n0\r\n+OK\r\n"));
    };
    join_all((0..24).map(list)).await;
    assert_peak(&cluster, 1, MEMORY_MIB).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn paused_pipeline_does_not_continue_after_its_user_has_lost_a_right() {
    let (_cluster, address) = start(1, MEMORY).await;
    let [mut admin, mut app] = [Wire::connect(address).await, Wire::connect(address).await];
    retry_request(&mut admin, &encode(&["SET", "page", &"x".repeat(3 << 20)])).await;
    assert_eq!(admin.query("ACL SETUSER app on >a-long-password ~* +@all").await, "OK");
    assert_eq!(app.query("AUTH app a-long-password").await, "OK");

    // The replies exceed the socket's buffers, so the pipeline waits for its client.
    app.send("GETEX page PERSIST\r\n".repeat(40) + "SET late 1\r\n").await;
    assert!(matches!(app.reply().await, Some(Value::Bulk(_))));
    assert_eq!(admin.query("ACL SETUSER app -set").await, "OK");

    let mut pages = 1;
    while let Ok(reply) = app.try_reply().await {
        assert!(matches!(reply, Value::Bulk(_)), "the pipeline has continued");
        pages += 1;
    }
    assert!(pages < 40);
    assert_eq!(admin.query("EXISTS late").await, ":0");
}
