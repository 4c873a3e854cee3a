//! Tests the strict serializability checker with injected anomalies, serial histories and a
//! brute-force search.

use flin_check::Outcome::{self, Acknowledged, Failed, Unknown};
use flin_check::list_append::Dependency::{ReadWrite, RealTime, WriteRead, WriteWrite};
use flin_check::list_append::Operation::{self, Append, Read};
use flin_check::list_append::{AnomalyKind, Transaction, check};
use proptest::collection::vec;
use proptest::prelude::*;

const X: u32 = 0;
const Y: u32 = 1;

type Lists = [Vec<u64>; 2];

fn ok(operations: &[Operation]) -> Transaction {
    with_outcome(Acknowledged, operations)
}

fn with_outcome(outcome: Outcome, operations: &[Operation]) -> Transaction {
    Transaction { from_us: 0, to_us: 10, outcome, operations: operations.to_vec() }
}

fn later(operations: &[Operation]) -> Transaction {
    Transaction { from_us: 20, to_us: 30, ..ok(operations) }
}

#[track_caller]
fn assert_finds(kind: AnomalyKind, history: &[Transaction]) {
    assert_eq!(check(history).map_err(|anomaly| anomaly.kind), Err(kind));
}

#[test]
fn reads_of_versions_that_never_committed_are_rejected() {
    let read = |values: &[u64]| ok(&[Read(X, values.to_vec())]);
    let one = ok(&[Append(X, 1)]);
    let two = ok(&[Append(X, 2)]);
    let both = ok(&[Append(X, 1), Append(X, 2)]);
    assert_finds(AnomalyKind::GarbageRead, &[read(&[1])]);
    assert_finds(AnomalyKind::AbortedRead, &[with_outcome(Failed, &[Append(X, 1)]), read(&[1])]);
    assert_finds(AnomalyKind::IntermediateRead, &[both.clone(), read(&[1]), read(&[1, 2])]);
    assert_finds(AnomalyKind::IntermediateRead, &[both, read(&[2, 1])]);
    assert_finds(AnomalyKind::DuplicatedAppend, &[one.clone(), read(&[1, 1])]);
    assert_finds(AnomalyKind::IncompatibleOrder, &[one, two, read(&[1]), read(&[2])]);
}

#[test]
fn value_that_is_appended_twice_cannot_be_checked() {
    assert_finds(AnomalyKind::ValueNotUnique, &[ok(&[Append(X, 1), Append(X, 1)])]);
}

#[test]
fn transaction_must_see_exactly_its_earlier_appends() {
    assert_finds(AnomalyKind::InternalInconsistency, &[ok(&[Append(X, 1), Read(X, vec![])])]);
    assert_finds(AnomalyKind::InternalInconsistency, &[ok(&[Read(X, vec![1]), Append(X, 1)])]);
}

#[test]
fn lost_append_is_rejected() {
    assert_finds(AnomalyKind::LostAppend, &[ok(&[Append(X, 1)]), later(&[Read(X, vec![])])]);
}

#[test]
fn half_a_transaction_is_rejected_even_if_its_outcome_is_unknown() {
    for outcome in [Acknowledged, Unknown] {
        let writer = with_outcome(outcome, &[Append(X, 1), Append(Y, 1)]);
        assert_finds(
            AnomalyKind::FracturedRead,
            &[writer, ok(&[Read(X, vec![1]), Read(Y, vec![])])],
        );
    }
}

#[test]
fn write_cycle_is_rejected() {
    let write = |value| ok(&[Append(X, value), Append(Y, value)]);
    let history = [write(1), write(2), ok(&[Read(X, vec![1, 2]), Read(Y, vec![2, 1])])];
    assert_finds(AnomalyKind::Cycle(vec![WriteWrite, WriteWrite]), &history);
}

#[test]
fn circular_information_flow_is_rejected() {
    let history = [ok(&[Append(X, 1), Read(Y, vec![1])]), ok(&[Append(Y, 1), Read(X, vec![1])])];
    assert_finds(AnomalyKind::Cycle(vec![WriteRead, WriteRead]), &history);
}

#[test]
fn write_skew_is_rejected() {
    let history = [ok(&[Read(X, vec![]), Append(Y, 1)]), ok(&[Read(Y, vec![]), Append(X, 1)])];
    assert_finds(AnomalyKind::Cycle(vec![ReadWrite, ReadWrite]), &history);
}

#[test]
fn stale_read_is_rejected() {
    let history = [ok(&[Append(X, 1)]), later(&[Read(X, vec![])]), later(&[Read(X, vec![1])])];
    assert_finds(AnomalyKind::Cycle(vec![RealTime, ReadWrite]), &history);
}

/// Executes `operations` on `lists` and returns them with their read results filled in.
fn execute(lists: &mut Lists, operations: &[Operation]) -> Vec<Operation> {
    let mut operations = operations.to_vec();
    for operation in &mut operations {
        match operation {
            Append(key, value) => lists[*key as usize].push(*value),
            Read(key, values) => values.clone_from(&lists[*key as usize]),
        }
    }
    operations
}

/// Generates shuffled histories in which each transaction reads from a snapshot that is missing up
/// to `lag_max` of the preceding transactions.
fn histories(length: usize, lag_max: usize) -> impl Strategy<Value = Vec<Transaction>> {
    let transaction = (vec((X..=Y, any::<bool>()), 1..4), 0..8_u8, 0..=lag_max, 0..3_u64, 0..3_u64);
    let histories = vec(transaction, 1..length).prop_map(|planned| {
        let mut history = Vec::new();
        let mut snapshots = vec![Lists::default()];
        for (position, (steps, fate, lag, before_us, after_us)) in planned.into_iter().enumerate() {
            let at_us = 3 + position as u64;
            let operation =
                |((key, reads), value)| if reads { Read(key, vec![]) } else { Append(key, value) };
            let operations: Vec<_> = steps.into_iter().zip(4 * at_us..).map(operation).collect();
            let operations =
                execute(&mut snapshots[position.saturating_sub(lag)].clone(), &operations);

            let (outcome, commits) = match fate {
                0 => (Failed, false),
                1 | 2 => (Unknown, fate == 2),
                _ => (Acknowledged, true),
            };
            snapshots.push(snapshots[position].clone());
            if commits {
                execute(&mut snapshots[position + 1], &operations);
            }

            history.push(Transaction {
                from_us: at_us - before_us,
                to_us: at_us + after_us,
                outcome,
                operations,
            });
        }
        history
    });
    histories.prop_shuffle()
}

fn has_serial_order(lists: &Lists, left: &[Transaction]) -> bool {
    let acknowledged = left.iter().filter(|transaction| transaction.outcome == Acknowledged);
    let Some(end_us) = acknowledged.map(|transaction| transaction.to_us).min() else { return true };
    (0..left.len()).any(|position| {
        let mut lists = lists.clone();
        let mut left = left.to_vec();
        let Transaction { from_us, outcome, operations, .. } = left.remove(position);
        let fits = execute(&mut lists, &operations) == operations || outcome == Unknown;
        fits && outcome != Failed && from_us <= end_us && has_serial_order(&lists, &left)
    })
}

proptest! {
    #[test]
    fn serial_histories_are_accepted(history in histories(60, 0)) {
        prop_assert_eq!(check(&history), Ok(()));
    }

    #[test]
    fn checker_agrees_with_a_search_of_all_orders(history in histories(8, 2)) {
        prop_assert_eq!(check(&history).is_ok(), has_serial_order(&Lists::default(), &history));
    }
}
