//! Tests the linearizability checker with real anomalies, histories that only look wrong, and
//! comparisons against a brute-force search.

mod agreement;
mod anomalies;
mod brute_force;
mod client_order;
mod reports;
mod simulated;
#[path = "../../../examples/store/mod.rs"]
mod store;
mod ttl;

use flin_check::linear::{
    Action, FailureKind, Key, Limits, Operation, Response, Value, check as check_within,
};

/// Limits with enough steps for every history in these tests that is expected to be decided.
const LIMITS: Limits = Limits { clock_error_us: 0, steps_max: 1_000_000 };

/// Returns a completed operation on object 0.
fn completed(
    client: u32,
    from_us: u64,
    to_us: u64,
    action: Action,
    response: Response,
) -> Operation {
    let to_us = Some(to_us);
    let response = Some(response);
    Operation { client, object: 0, from_us, to_us, action, response }
}

/// Returns a pending operation on object 0.
fn pending(client: u32, from_us: u64, action: Action) -> Operation {
    Operation { client, object: 0, from_us, to_us: None, action, response: None }
}

fn put(key: Key, value: Value) -> Action {
    Action::Put { pairs: vec![(key, value)] }
}

fn put_both(a: Value, b: Value) -> Action {
    Action::Put { pairs: vec![(0, a), (1, b)] }
}

fn add(by: i64) -> Action {
    Action::Add { key: 0, by }
}

fn delete() -> Action {
    Action::Delete { keys: vec![0] }
}

fn compare_and_set(expected: Option<Value>, value: Option<Value>) -> Action {
    Action::CompareAndSet { key: 0, expected, value }
}

/// Builds a read of key 0 that returned `value`.
fn read(client: u32, from_us: u64, to_us: u64, value: impl Into<Option<Value>>) -> Operation {
    completed(client, from_us, to_us, Action::Get(vec![0]), Response::Values(vec![value.into()]))
}

/// Builds a read of keys 0 and 1 that returned `a` and `b`.
fn read_both(client: u32, from_us: u64, to_us: u64, a: Value, b: Value) -> Operation {
    let response = Response::Values(vec![Some(a), Some(b)]);
    completed(client, from_us, to_us, Action::Get(vec![0, 1]), response)
}

/// Returns whether the history has a linearization. Panics if the search runs out of steps.
fn is_linearizable(history: &[Operation], limits: &Limits) -> bool {
    let failures = check_within(history, limits).expect("a valid history");
    let decided = failures.iter().all(|failure| failure.kind == FailureKind::NotLinearizable);
    assert!(decided, "undecided: {history:#?}");
    failures.is_empty()
}

#[track_caller]
fn assert_linearizable<const N: usize>(history: [Operation; N]) {
    assert!(is_linearizable(&history, &LIMITS), "{:#?}", check_within(&history, &LIMITS));
}

#[track_caller]
fn assert_not_linearizable<const N: usize>(history: [Operation; N]) {
    assert!(!is_linearizable(&history, &LIMITS));
}
