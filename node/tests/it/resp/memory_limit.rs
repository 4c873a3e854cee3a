//! Tests how a port limits the memory of clients that are slow or send too much at a time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use flin_commands::Mode;
use flin_dispatch::client_memory::{ClientMemory, Line, MemoryReservation};
use flin_node::api::resp::RespOptions;
use flin_resp::Value;
use futures::FutureExt as _;

use super::ports::{Port, follower, open, open_with, proxy_with, proxy_with_stall_timeout};
use super::wire::{Wire, encode, shown};
use crate::test_cluster::{Layout, TestCluster};

const MEMORY_BYTES: u64 = 4 << 20;

/// The start of a request that sets `a` to a 1 MiB value. The caller must append the value.
const LARGE_SET_PREFIX: &str = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1048576\r\n";

async fn wait_for_reserved(memory: &ClientMemory, bytes: u64) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while memory.reserved_bytes() != bytes {
        assert!(Instant::now() < deadline, "{} bytes are reserved", memory.reserved_bytes());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Takes all of `memory` and the turns of both lines, as clients that have stalled would.
async fn exhaust(cluster: &TestCluster, memory: &Arc<ClientMemory>) -> [MemoryReservation; 3] {
    let [all, request, reply] = [(); 3].map(|()| memory.reservation());
    all.resize(memory.bytes_max());
    for (reservation, line) in [(&request, Line::Requests), (&reply, Line::Replies)] {
        reservation.grow_in_turn(line, 1, &*cluster.clock, Duration::from_secs(60)).await.unwrap();
    }
    [all, request, reply]
}

/// Opens a port whose requests wait only briefly for memory.
async fn impatient_port(memory: &Arc<ClientMemory>) -> (Arc<TestCluster>, Port) {
    proxy_with(|options| {
        options.memory = memory.clone();
        options.stall = Duration::from_millis(100);
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_and_replies_wait_until_memory_is_free() {
    let (cluster, follower) = follower(Layout::ONE_GROUP).await;
    let leader = open(&cluster, 1, Mode::Proxy).await;
    let value = "x".repeat(1 << 20);
    let bulk = format!("\"{value}\"");
    let name = "n".repeat(30_000);
    let script = r#"EVAL "redis.call('INCR', 'n') return redis.call('GET', 'a')" 2 a n"#;
    let cases = [
        (encode(&["SET", "b", &value]), "OK".to_owned(), 0),
        (b"GET a\r\n".into(), bulk.clone(), 0),
        (b"GETDEL a\r\n".into(), bulk.clone(), 0),
        (format!("{script}\r\n").into(), bulk, 1),
        (b"KEYS nn*\r\n".into(), format!("[\"{name}\"]"), 0),
    ];

    // The memory runs out on the leader, which serves its own clients or a follower's.
    let memory = &cluster.node(1).memory;
    let mut bystander = Wire::connect(leader.address).await;
    for (port, cases) in [(&leader, &cases[..]), (&follower, &cases[2..4])] {
        for (request, expected, increments) in cases {
            bystander.send(encode(&["MSET", "a", &value, "n", "0", &name, "1"])).await;
            assert_eq!(bystander.reply().await, Some(Value::OK));
            let others = exhaust(&cluster, memory).await;

            let mut wire = Wire::connect(port.address).await;
            let request = [request, &b"INCR n\r\n"[..]].concat();
            let mut replies = tokio::spawn(async move {
                wire.send(request).await;
                [wire.reply().await, wire.reply().await].map(|reply| shown(&reply.unwrap()))
            });
            for _ in 0..20 {
                bystander.check_pipeline("SET small 1 => OK\nGET n => \"0\"").await;
            }
            assert!((&mut replies).now_or_never().is_none());

            drop(others);
            let [reply, counter] = replies.await.unwrap();
            assert!(reply == *expected, "{reply:.100}");
            assert_eq!(counter, format!(":{}", increments + 1));
        }
    }
    assert_eq!(memory.refusals(), 0);
    wait_for_reserved(memory, 0).await;
}

#[tokio::test]
async fn request_fails_with_try_later_when_it_has_waited_too_long() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (cluster, port) = impatient_port(&memory).await;
    let others = exhaust(&cluster, &memory).await;

    let request = format!("{LARGE_SET_PREFIX}{}\r\n", "x".repeat(1 << 20));
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("SET b 1\r\n{request}GET b\r\n")).await;
    assert_eq!(shown(&wire.reply().await.unwrap()), "OK");
    let rejection = shown(&wire.reply().await.unwrap());
    assert!(rejection.starts_with("-TRYAGAIN ") && rejection.ends_with("try later"), "{rejection}");
    assert_eq!(wire.reply().await, None, "nothing may run behind the rejected request");

    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("EXISTS a").await, ":0");

    drop(others);
    wait_for_reserved(&memory, 0).await;
}

#[tokio::test]
async fn request_aborts_its_transaction_when_memory_is_exhausted() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (cluster, port) = impatient_port(&memory).await;
    let others = exhaust(&cluster, &memory).await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("MULTI").await, "OK");
    assert_eq!(wire.query("SET b 1").await, "QUEUED");
    wire.send(format!("{LARGE_SET_PREFIX}{}\r\n", "x".repeat(1 << 20))).await;
    let rejection = shown(&wire.reply().await.unwrap());
    assert!(rejection.starts_with("-TRYAGAIN "), "{rejection}");

    drop(others);
    wire.send("EXEC\r\n").await;
    assert_eq!(wire.reply().await, None);

    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("EXISTS b").await, ":0");
}

#[tokio::test]
async fn transaction_of_small_requests_is_aborted_when_memory_is_exhausted() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (cluster, port) = impatient_port(&memory).await;
    let _others = exhaust(&cluster, &memory).await;

    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("MULTI").await, "OK");
    for _ in 0..100 {
        assert_eq!(wire.query(&format!("SET b {}", "x".repeat(500))).await, "QUEUED");
    }
    assert!(wire.query("EXEC").await.starts_with("-TRYAGAIN "));
    assert_eq!(Wire::connect(port.address).await.query("EXISTS b").await, ":0");
}

#[tokio::test]
async fn replies_of_a_pipeline_may_add_up_to_more_than_the_memory() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (cluster, _follower) = follower(Layout::ONE_GROUP).await;
    let value = "x".repeat(1 << 20);

    for node in [1, 2] {
        let configure = |options: &mut RespOptions| options.memory = memory.clone();
        let port = open_with(&cluster, node, Mode::Proxy, configure).await;
        let mut wire = Wire::connect(port.address).await;
        wire.send(encode(&["MSET", "a", &value, "n", "0"])).await;
        assert_eq!(wire.reply().await, Some(Value::OK));

        let round = "GETEX a PERSIST\r\nPING\r\nGET a\r\nCLIENT REPLY SKIP\r\nINCR n\r\nINCR n\r\n";
        wire.send(round.repeat(10) + "DBSIZE\r\n").await;
        for number in 1..=10 {
            let mut next = async || wire.reply().await.unwrap();
            assert!(next().await == Value::bulk(value.clone()));
            assert_eq!(shown(&next().await), "PONG");
            assert!(next().await == Value::bulk(value.clone()));
            assert_eq!(next().await, Value::Integer(2 * number));
        }
        assert_eq!(wire.reply().await, Some(Value::Integer(2)));
    }
    assert_eq!(memory.refusals(), 0);
}

/// A pipeline with a `WATCH` cannot send any reply before it has run to its end.
#[tokio::test]
async fn pipeline_that_keeps_its_replies_stops_when_they_have_taken_all_memory() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (_cluster, port) = proxy_with(|options| options.memory = memory.clone()).await;
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("{LARGE_SET_PREFIX}{}\r\n", "x".repeat(1 << 20))).await;
    assert_eq!(shown(&wire.reply().await.unwrap()), "OK");

    wire.send("GETEX a PERSIST\r\n".repeat(20) + "SET b 1\r\nWATCH b\r\n").await;
    let mut replies = Vec::new();
    while let Some(reply) = wire.reply().await {
        replies.push(reply);
    }
    let values = replies.iter().take_while(|reply| matches!(reply, Value::Bulk(_))).count();
    assert!((3..=5).contains(&values), "{values}");
    assert!(replies[values..].iter().all(|reply| shown(reply).starts_with("-TRYAGAIN ")));
    assert!(replies.len() > values);

    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("EXISTS b").await, ":0");
}

#[tokio::test]
async fn idle_transaction_that_has_the_turn_is_disconnected() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (_cluster, port) = impatient_port(&memory).await;
    let others = memory.reservation();
    others.resize(memory.bytes_max());

    let mut wire = Wire::connect(port.address).await;
    let set = format!("SET b {}\r\n", "x".repeat(500));
    wire.send(format!("MULTI\r\n{}", set.repeat(100))).await;
    while let Some(reply) = wire.reply().await {
        assert!(!reply.is_error(), "{reply:?}");
    }
    assert_eq!(memory.slow_clients(), 1);
    wait_for_reserved(&memory, memory.bytes_max()).await;
}

#[tokio::test]
async fn idle_client_that_has_had_the_turn_stays_connected() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (_cluster, port) = impatient_port(&memory).await;
    let others = memory.reservation();
    others.resize(memory.bytes_max());

    let mut wire = Wire::connect(port.address).await;
    wire.send(encode(&["SET", "a", &"x".repeat(50_000)])).await;
    assert_eq!(wire.reply().await, Some(Value::OK));
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(wire.query("PING").await, "PONG");
}

#[tokio::test]
async fn client_that_does_not_finish_its_request_is_disconnected() {
    let (port, memory) = proxy_with_stall_timeout().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("{LARGE_SET_PREFIX}{}", "x".repeat(1 << 10))).await;
    assert_eq!(wire.reply().await, None);
    assert_eq!(memory.slow_clients(), 1);
    wait_for_reserved(&memory, 0).await;
}
