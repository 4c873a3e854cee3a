use std::sync::Arc;
use std::sync::atomic::Ordering;

use flin_commands::Mode;
use flin_commands::client_memory::ClientMemory;
use flin_data::operation::{Read, Write};
use flin_data::slot::partition_of_key;
use flin_groups::routing::requests::RequestError;
use flin_node::resp::RespOptions;
use flin_storage::ids::PartitionId;

use super::fake::{Call, PARTITIONS, Store, open, options, proxy};
use super::wire::{Wire, shown};

fn partition(key: &str) -> PartitionId {
    partition_of_key(key.as_bytes(), PARTITIONS)
}

/// Keys of different partitions.
const A: &str = "a";
const B: &str = "b";

#[tokio::test]
async fn replies_keep_the_order_of_requests_when_partitions_do_not() {
    let (store, port) = proxy().await;
    assert_ne!(partition(A), partition(B));
    let gate = store.close_gate(partition(A));
    let mut begun = store.begun.subscribe();
    let mut wire = Wire::connect(port.address).await;
    wire.send("SET a 1\r\nSET b 2\r\nGET b\r\nPING\r\nGET a\r\n").await;
    // The batches of b run to their end while those of a are held back.
    begun.wait_for(|begun| *begun == 3).await.unwrap();
    gate.add_permits(2);
    for expected in ["OK", "OK", "\"2\"", "PONG", "\"1\""] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
}

#[tokio::test]
async fn a_read_sees_the_writes_before_it_and_none_after_it() {
    let (_store, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("SET a 1\r\nGET a\r\nINCR a\r\nMGET a b\r\nDEL a\r\nGET a\r\n").await;
    for expected in ["OK", "\"1\"", ":2", "[\"2\" nil]", ":1", "nil"] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
}

#[tokio::test]
async fn record_at_hand_is_read_at_once_unless_something_of_its_partition_comes_first() {
    let (store, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.ask("SET a 1").await, "OK");
    assert_eq!(wire.ask("SET b 2").await, "OK");
    store.records_are_at_hand.store(true, Ordering::SeqCst);
    store.calls.lock().unwrap().clear();
    wire.send("GET a\r\nINCR a\r\nGET a\r\nGET b\r\nSTRLEN b\r\n").await;
    for expected in ["\"1\"", ":2", "\"2\"", "\"2\"", ":1"] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
    let increment = Write::Increment { key: A.into(), by: 1 };
    assert_eq!(
        *store.calls.lock().unwrap(),
        [
            Call::Writes(partition(A), vec![increment]),
            Call::Reads(partition(A), vec![Read::Get { key: A.into() }]),
        ]
    );
}

#[tokio::test]
async fn what_makes_room_goes_by_itself_where_space_is_short() {
    let (store, port) = proxy().await;
    store.space_is_short.store(true, Ordering::Relaxed);
    store.fail_next(RequestError::NoSpace("full".into()));
    let mut wire = Wire::connect(port.address).await;
    wire.send("SET a 1\r\nINCR a\r\nDEL a\r\nEXPIRE a 1\r\n").await;
    let full = "-OOM command not allowed: full";
    for expected in [full, full, ":0", ":0"] {
        assert_eq!(shown(&wire.reply().await.unwrap()), expected);
    }
    assert_eq!(store.calls.lock().unwrap().len(), 2);
}

#[tokio::test]
async fn writes_of_one_partition_that_follow_each_other_are_one_call() {
    let (store, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("SET a 1\r\nSET b 1\r\nINCR a\r\nGET a\r\nSTRLEN a\r\nINCR a\r\n").await;
    for _ in 0..6 {
        wire.reply().await.unwrap();
    }
    let calls = store.calls.lock().unwrap().clone();
    let of_a: Vec<Call> = calls
        .into_iter()
        .filter(|call| matches!(call, Call::Writes(p, _) | Call::Reads(p, _) if *p == partition(A)))
        .collect();
    let increment = || Write::Increment { key: A.into(), by: 1 };
    assert_eq!(
        of_a,
        [
            Call::Writes(partition(A), vec![Write::set(A, "1"), increment()]),
            Call::Reads(
                partition(A),
                vec![Read::Get { key: A.into() }, Read::Length { key: A.into() }]
            ),
            Call::Writes(partition(A), vec![increment()]),
        ]
    );
}

#[tokio::test]
async fn a_long_pipeline_is_answered_whole() {
    let (_store, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let requests: String = (0..5_000).map(|i| format!("SET k{i} {i}\r\nGET k{i}\r\n")).collect();
    let (reading, mut writing) = wire.stream.into_split();
    let sending = tokio::spawn(async move {
        tokio::io::AsyncWriteExt::write_all(&mut writing, requests.as_bytes()).await.unwrap();
        writing
    });
    let mut reading = Wire::new(reading);
    for i in 0..5_000 {
        assert_eq!(shown(&reading.reply().await.unwrap()), "OK");
        assert_eq!(shown(&reading.reply().await.unwrap()), format!("\"{i}\""));
    }
    let writing = sending.await.unwrap();
    wire = Wire::connect(port.address).await;
    assert_eq!(wire.ask("DBSIZE").await, ":5000");
    drop(writing);
}

/// How many writes each call has, if 60 of 1 KB arrive at once.
async fn writes_per_call(memory: Arc<ClientMemory>) -> Vec<usize> {
    let store = Store::new();
    let options = RespOptions { memory: memory.clone(), ..options(&store, Mode::Proxy) };
    let port = open(store.node(1), options).await;
    let mut wire = Wire::connect(port.address).await;
    wire.ask("PING").await;
    let idle_bytes = memory.reserved_bytes();
    wire.send(format!("SET a {}\r\n", "v".repeat(1_000)).repeat(60)).await;
    for _ in 0..60 {
        assert_eq!(wire.reply().await, Some(flin_resp::Value::OK));
    }
    wire.ask("PING").await;
    assert_eq!(memory.reserved_bytes(), idle_bytes);
    let calls = store.calls.lock().unwrap();
    let count = |call: &Call| if let Call::Writes(_, writes) = call { writes.len() } else { 0 };
    calls.iter().map(count).collect()
}

#[tokio::test]
async fn writes_that_have_arrived_share_one_entry_unless_memory_is_short() {
    let memory = ClientMemory::new(256 << 20);
    assert_eq!(writes_per_call(memory.clone()).await, [60]);
    let others = memory.reservation();
    others.resize(64 << 20);
    let counts = writes_per_call(memory).await;
    assert!(counts.iter().all(|count| *count < 33), "{counts:?}");
}

#[tokio::test]
async fn buffer_of_a_long_pipeline_is_counted_until_its_last_request_is_complete() {
    let store = Store::new();
    let options = options(&store, Mode::Proxy);
    let memory = options.memory.clone();
    let port = open(store.node(1), options).await;
    let mut wire = Wire::connect(port.address).await;
    wire.send(format!("SET a {}\r\n", "v".repeat(1_000)).repeat(60) + "*2\r\n$3\r\nDEL\r\n").await;
    for _ in 0..60 {
        wire.reply().await.unwrap();
    }
    let waiting_bytes = memory.reserved_bytes();
    assert_eq!(wire.ask("$1\r\na").await, ":1");
    assert!(waiting_bytes - memory.reserved_bytes() > 40_000);
}

#[tokio::test]
async fn a_value_of_many_reads_arrives_whole() {
    let (_store, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let value = vec![b'x'; 5 << 20];
    wire.send(format!("*3\r\n$3\r\nSET\r\n$1\r\na\r\n${}\r\n", value.len())).await;
    wire.send(&value).await;
    wire.send("\r\n").await;
    assert_eq!(shown(&wire.reply().await.unwrap()), "OK");
    wire.send("STRLEN a\r\nGET a\r\n".repeat(20)).await;
    for _ in 0..20 {
        assert_eq!(shown(&wire.reply().await.unwrap()), format!(":{}", value.len()));
        let flin_resp::Value::Bulk(bytes) = wire.reply().await.unwrap() else { panic!("no value") };
        assert_eq!(bytes.len(), value.len());
    }
}
