//! Tests that incorrect reads are detected and that correct reads are not reported.

use flin_load::{Outcome, Plan};
use flin_resp::Value;

use super::server::{Behavior, Server, Store};
use super::{plan, run_plan};

fn run_verified(server: Server) -> Outcome {
    let plan = Plan { verify: true, ..plan(&server.address, 5_000) };
    let outcome = run_plan(&plan);
    assert_eq!(outcome.measurements.all().answered, 5_000);
    outcome
}

/// Starts a server that sometimes replies to a read with `fault` applied to the key's value
/// history, if the key was written more than once.
fn faulty_server(fault: fn(&[bytes::Bytes]) -> Value) -> Server {
    Server::with(move |store: &Store, request| match &request[0][..] {
        b"GET" if store.sets % 50 == 7 => match store.values.get(&request[1]) {
            Some(values) if values.len() > 1 => Behavior::Reply(fault(values)),
            _ => Behavior::Normal,
        },
        _ => Behavior::Normal,
    })
}

#[test]
fn correct_server_has_no_anomalies() {
    let outcome = run_verified(Server::well_behaved());
    assert!(outcome.measurements.wrong.is_empty(), "{:?}", outcome.measurements.wrong);
}

#[test]
fn stale_read_is_detected() {
    let outcome = run_verified(faulty_server(|values| Value::Bulk(values[0].clone())));
    let wrong = &outcome.measurements.wrong["older"];
    assert!(wrong.first.starts_with("k:0000000000"), "{}", wrong.first);
    assert!(wrong.first.contains("version 1, after version "), "{}", wrong.first);
    assert_eq!(outcome.measurements.wrong.len(), 1);
}

#[test]
fn corrupted_value_is_detected() {
    let outcome = run_verified(faulty_server(|values| {
        let mut value = values.last().unwrap().to_vec();
        value[40] ^= 1;
        Value::bulk(value)
    }));
    assert!(outcome.measurements.wrong.keys().eq(["damaged"]), "{:?}", outcome.measurements.wrong);
}

#[test]
fn lost_key_is_detected() {
    let outcome = run_verified(faulty_server(|_| Value::Null));
    assert!(outcome.measurements.wrong.keys().eq(["lost"]), "{:?}", outcome.measurements.wrong);
}
