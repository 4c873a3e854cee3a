//! Tests how a port limits the memory of clients that are slow or send too much at a time.

use std::time::{Duration, Instant};

use flin_dispatch::client_memory::ClientMemory;
use flin_resp::Value;

use super::ports::{proxy_with, proxy_with_stall_timeout};
use super::wire::{Wire, shown};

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

#[tokio::test]
async fn request_fails_with_try_later_when_memory_is_exhausted() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (_cluster, port) = proxy_with(|options| options.memory = memory.clone()).await;
    let others = memory.reservation();
    others.try_resize(MEMORY_BYTES).expect("no other client holds any memory");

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
    wire.send(request).await;
    assert_eq!(shown(&wire.reply().await.unwrap()), "OK");
    assert_eq!(wire.query("STRLEN a").await, ":1048576");
    wait_for_reserved(&memory, 0).await;
}

#[tokio::test]
async fn request_aborts_its_transaction_when_memory_is_exhausted() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (_cluster, port) = proxy_with(|options| options.memory = memory.clone()).await;
    let others = memory.reservation();
    others.try_resize(MEMORY_BYTES).expect("no other client holds any memory");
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
async fn pipeline_of_writes_stops_when_their_replies_have_taken_all_memory() {
    let memory = ClientMemory::new(MEMORY_BYTES);
    let (_cluster, port) = proxy_with(|options| options.memory = memory.clone()).await;
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("{LARGE_SET_PREFIX}{}\r\n", "x".repeat(1 << 20))).await;
    assert_eq!(shown(&wire.reply().await.unwrap()), "OK");

    wire.send("GETEX a PERSIST\r\n".repeat(20) + "SET b 1\r\n").await;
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
async fn client_that_does_not_finish_its_request_is_disconnected() {
    let (port, memory) = proxy_with_stall_timeout().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("{LARGE_SET_PREFIX}{}", "x".repeat(1 << 10))).await;
    assert_eq!(wire.reply().await, None);
    assert_eq!(memory.slow_clients(), 1);
    wait_for_reserved(&memory, 0).await;
}
