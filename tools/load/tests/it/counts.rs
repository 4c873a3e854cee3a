//! Tests that the measurements match the requests that the server received.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flin_load::{End, KeyDistribution, Plan, ceiling};
use flin_resp::Value;

use super::server::{Behavior, Server};
use super::{plan, run_plan};

#[test]
fn every_request_is_counted_once() {
    let server = Server::well_behaved();
    let outcome = run_plan(&plan(&server.address, 10_001));
    let reads = &outcome.measurements.reads;
    let writes = &outcome.measurements.writes;
    assert_eq!(reads.answered + writes.answered, 10_001);
    assert_eq!(reads.latency_ns.len() + writes.latency_ns.len(), 10_001);
    assert!(outcome.measurements.errors.is_empty() && outcome.seconds > 0.0);
    // The fill wrote every key, so no read missed.
    assert_eq!((outcome.answered_before, outcome.measurements.misses), (100, 0));
    let store = server.store.lock().unwrap();
    assert_eq!((store.gets, store.sets), (reads.answered, writes.answered + 100));
    assert_eq!(store.values.len(), 100);
    assert!(store.values.values().flatten().all(|value| value.len() == 50));
}

#[test]
fn every_thread_sends_its_requests_with_fewer_keys_than_threads() {
    let server = Server::well_behaved();
    let distribution = KeyDistribution::Sequential;
    let plan = Plan { keys: 1, threads: 2, distribution, ..plan(&server.address, 100) };
    assert_eq!(run_plan(&plan).measurements.all().answered, 100);
}

#[test]
fn every_request_of_a_fixed_rate_is_sent() {
    let server = Server::well_behaved();
    let plan = Plan { rate: Some(20_000), fill: false, ..plan(&server.address, 1_000) };
    let outcome = run_plan(&plan);
    assert_eq!(outcome.measurements.all().answered, 1_000);
}

#[test]
fn requests_that_were_due_but_never_sent_are_in_the_latencies() {
    // The server responds only to the probe, so each connection sends one pipeline and the
    // remaining requests are never sent.
    let server = Server::with(|_, request| match &request[0][..] {
        b"PING" => Behavior::Normal,
        _ => Behavior::Disconnect,
    });
    let plan = Plan {
        rate: Some(1_000),
        fill: false,
        threads: 1,
        end: End::After(Duration::from_millis(200)),
        ..plan(&server.address, 0)
    };

    let measurements = run_plan(&plan).measurements;
    let failed = measurements.errors.values().map(|failed| failed.count).sum::<u64>();
    assert!(measurements.late > 0 && measurements.late + failed >= 200, "{measurements:?}");
    assert_eq!(measurements.all().latency_ns.len(), measurements.late);
}

#[test]
fn requests_go_to_the_leaders_of_their_keys() {
    let slots = Arc::new(OnceLock::new());
    let servers = [0, 1].map(|half| {
        let slots = slots.clone();
        Server::with(move |_, request| match &request[0][..] {
            b"CLUSTER" => Behavior::Reply(Value::clone(slots.get().unwrap())),
            b"PING" => Behavior::Normal,
            _ if slot_half(&request[1]) == half => Behavior::Normal,
            _ => Behavior::Reply(Value::error("MOVED 1 127.0.0.1:1")),
        })
    });

    let range = |half: i64| {
        let port = servers[half as usize].address.rsplit_once(':').unwrap().1.parse().unwrap();
        let leader = Value::Array(vec![Value::text("127.0.0.1"), Value::Integer(port)]);
        let ends = [half * 8_192, half * 8_192 + 8_191].map(Value::Integer);
        Value::Array(ends.into_iter().chain([leader]).collect())
    };
    slots.set(Value::Array(vec![range(0), range(1)])).unwrap();

    let plan = Plan {
        cluster: true,
        distribution: KeyDistribution::Sequential,
        ..plan(&servers[1].address, 5_000)
    };
    let outcome = run_plan(&plan);

    assert!(outcome.measurements.errors.is_empty(), "{:?}", outcome.measurements.errors);
    assert_eq!((outcome.measurements.all().answered, outcome.measurements.misses), (5_000, 0));
    let keys = servers.map(|server| server.store.lock().unwrap().values.len());
    assert_eq!(keys[0] + keys[1], 100);
    assert!(keys[0] > 0 && keys[1] > 0);
}

fn slot_half(key: &[u8]) -> u16 {
    crc16::State::<crc16::XMODEM>::calculate(key) % 16_384 / 8_192
}

#[test]
fn generator_measures_itself() {
    let outcome = ceiling(&plan("nobody:1", 1)).unwrap();
    assert!(outcome.per_second() > 0.0 && outcome.cpu_seconds > 0.0);
    assert!(outcome.measurements.errors.is_empty() && outcome.measurements.misses == 0);
}
