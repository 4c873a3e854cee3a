//! Compares the search with a brute-force definition of linearizability, on small histories.

use flin_check::linear::{Action, Limits, Operation, Response, Value};
use proptest::prelude::*;

use super::brute_force::has_linearization;
use super::store::{Prng, Workload, corrupt, record};
use super::{LIMITS, is_linearizable};

/// Records a history and applies `corrupted` random changes to it. Many of the resulting histories
/// are linearizable, and the rest are nearly so.
fn slightly_corrupted(workload: &Workload, seed: u64, corrupted: u8) -> Vec<Operation> {
    let mut prng = Prng::new(seed);
    let mut history = record(workload, &mut prng);
    for _ in 0..corrupted {
        if !history.is_empty() {
            corrupt(&mut history, &mut prng);
        }
    }
    history
}

fn small(ttl_percent: u64) -> impl Strategy<Value = Workload> {
    let clocks = (0_u64..3, 1_u64..25);
    let sizes = (1_usize..8, 1_u32..5, 1_u8..3, 1_u64..12, 1_u64..8);
    (sizes, clocks, 0_u64..60, 0_u64..60).prop_map(
        move |((operations, clients, keys_max, latency_us, pause_us), clocks, unknown, ahead)| {
            Workload {
                operations: operations.max(clients as usize),
                clients,
                objects: 1,
                keys_max,
                unknown_percent: unknown,
                ttl_percent,
                ttl_us: clocks.1,
                clock_error_us: clocks.0,
                pipelined_percent: ahead,
                unique_values: false,
                latency_us,
                pause_us,
            }
        },
    )
}

/// Generates up to five operations, each with an arbitrary response of the right type for its
/// action.
fn arbitrary() -> impl Strategy<Value = Vec<Operation>> {
    let operation = (0_u32..3, 0_u64..14, 0_u64..10, any::<bool>(), action(), response());
    proptest::collection::vec(operation, 1..6).prop_map(|parts| {
        let operation = |(client, from_us, length, known, action, response): Parts| {
            let to_us = known.then_some(from_us + length);
            let response = known.then(|| response_for(&action, response));
            Operation { client, object: 0, from_us, to_us, action, response }
        };
        parts.into_iter().map(operation).collect()
    })
}

/// The raw parts of an operation: the client, the invocation time, the latency, whether there is a
/// response, the action, and the values for the response.
type Parts = (u32, u64, u64, bool, Action, (Option<Value>, Option<Value>, bool));

fn value() -> impl Strategy<Value = Option<Value>> {
    proptest::option::weighted(0.6, 1_i64..3)
}

fn action() -> impl Strategy<Value = Action> {
    let key = || 0_u8..2;
    let keys = || prop_oneof![Just(vec![0]), Just(vec![1]), Just(vec![0, 1])];
    let pairs = (keys(), 1_i64..3, 1_i64..3)
        .prop_map(|(keys, a, b)| Action::Put { pairs: keys.into_iter().zip([a, b]).collect() });
    prop_oneof![
        3 => keys().prop_map(Action::Get),
        3 => pairs,
        2 => (key(), 1_i64..3, 1_u64..12)
            .prop_map(|(key, value, ttl_us)| Action::PutWithTtl { key, value, ttl_us }),
        2 => (key(), -1_i64..3).prop_map(|(key, by)| Action::Add { key, by }),
        2 => (key(), value(), value())
            .prop_map(|(key, expected, value)| Action::CompareAndSet { key, expected, value }),
        1 => keys().prop_map(|keys| Action::Delete { keys }),
        1 => (key(), value()).prop_map(|(key, value)| Action::Swap { key, value }),
    ]
}

/// Generates values from which a response of any kind can be built.
fn response() -> impl Strategy<Value = (Option<Value>, Option<Value>, bool)> {
    (value(), value(), any::<bool>())
}

fn response_for(action: &Action, (a, b, done): (Option<Value>, Option<Value>, bool)) -> Response {
    match action {
        Action::Get(keys) => Response::Values([a, b][..keys.len()].to_vec()),
        Action::Swap { .. } => Response::Values(vec![a]),
        Action::Put { .. } | Action::PutWithTtl { .. } => Response::Done,
        Action::Add { by, .. } => Response::Sum(a.unwrap_or(0) + by),
        Action::CompareAndSet { .. } if done => Response::Done,
        Action::CompareAndSet { .. } => Response::Found(a),
        Action::Delete { keys } => {
            let present = [a, b].iter().take(keys.len()).flatten().count();
            Response::Count(present as u64)
        }
    }
}

fn compare(history: &[Operation], clock_error_us: u64) -> Result<(), TestCaseError> {
    let limits = Limits { clock_error_us, ..LIMITS };
    let found = is_linearizable(history, &limits);
    prop_assert_eq!(found, has_linearization(history, clock_error_us), "{:#?}", history);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20_000))]

    #[test]
    fn search_agrees_with_brute_force_on_recorded_histories(
        workload in small(0),
        seed in any::<u64>(),
        corrupted in 0_u8..3,
    ) {
        compare(&slightly_corrupted(&workload, seed, corrupted), 0)?;
    }

    #[test]
    fn search_agrees_with_brute_force_on_values_with_ttl(
        workload in small(35),
        seed in any::<u64>(),
        corrupted in 0_u8..3,
    ) {
        compare(&slightly_corrupted(&workload, seed, corrupted), workload.clock_error_us)?;
    }

    #[test]
    fn search_agrees_with_brute_force_on_arbitrary_histories(
        history in arbitrary(),
        clock_error_us in 0_u64..3,
    ) {
        compare(&history, clock_error_us)?;
    }
}
