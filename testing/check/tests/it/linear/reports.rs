//! Tests the report for a history that is not linearizable.

use flin_check::linear::Response::{Count, Done, Sum};
use flin_check::linear::{Failure, FailureKind, InvalidOperation, Limits, Operation};

use super::{LIMITS, add, check_within, completed, pending, put, read};

fn only_failure(history: &[Operation], limits: &Limits) -> Failure {
    let mut failures = check_within(history, limits).expect("a valid history");
    assert_eq!(failures.len(), 1);
    failures.remove(0)
}

#[test]
fn failure_shows_the_linearizable_prefix_and_the_candidates() {
    let first = completed(1, 1, 2, put(0, 7), Done);
    let lost = pending(2, 3, add(1));
    let seen = read(1, 5, 6, 8);
    let back = read(1, 7, 8, 7);
    let failure = only_failure(&[first.clone(), lost.clone(), seen.clone(), back.clone()], &LIMITS);

    assert_eq!(failure.kind, FailureKind::NotLinearizable);
    assert_eq!(failure.prefix, [first, lost, seen]);
    assert_eq!(failure.state, [(0, Some(8))]);
    assert_eq!(failure.candidates, [back]);
    let text = "object 0 is not linearizable; the longest linearizable prefix has 3 operations, \
                the last of them\n  1..2 client 1: put k0=7 -> done\n  3..? client 2: add 1 to k0 \
                -> unknown\n  5..6 client 1: get k0 -> 8\nstate after them: k0=8\nnext has to come \
                one of\n  7..8 client 1: get k0 -> 7";
    assert_eq!(failure.to_string(), text);
}

#[test]
fn objects_are_checked_independently() {
    let mut history = Vec::new();
    for object in 0..4 {
        let write = completed(1, 1, 2, put(0, 7), Done);
        let seen = read(2, 3, 4, if object % 2 == 0 { 7 } else { 8 });
        history.extend([Operation { object, ..write }, Operation { object, ..seen }]);
    }
    let failures = check_within(&history, &LIMITS).expect("a valid history");
    let objects: Vec<u32> = failures.iter().map(|failure| failure.object).collect();
    assert_eq!(objects, [1, 3]);
}

/// Returns a history with thirty distinct pending additions and a sum that no subset of them
/// explains.
fn undecidable() -> Vec<Operation> {
    let additions = (0..30).map(|i| pending(i, 1, add(1_000_000 + (1 << i))));
    additions.chain([completed(99, 5, 6, add(1), Sum(15_000_000))]).collect()
}

#[test]
fn search_that_runs_out_of_steps_is_undecided() {
    let failure = only_failure(&undecidable(), &Limits { steps_max: 10_000, ..LIMITS });
    assert_eq!(failure.kind, FailureKind::Undecided);
    assert!(failure.to_string().starts_with("object 0 is undecided"));
}

#[test]
fn undecided_object_does_not_hide_a_failed_one() {
    let mut history = undecidable();
    let wrong = [completed(1, 1, 2, put(0, 7), Done), read(2, 3, 4, 8)];
    history.extend(wrong.map(|operation| Operation { object: 1, ..operation }));
    let failures = check_within(&history, &Limits { steps_max: 10_000, ..LIMITS });
    let kinds: Vec<_> =
        failures.expect("a valid history").iter().map(|failure| failure.kind).collect();
    assert_eq!(kinds, [FailureKind::Undecided, FailureKind::NotLinearizable]);
}

#[test]
fn empty_history_is_linearizable() {
    assert_eq!(check_within(&[], &LIMITS), Ok(Vec::new()));
    assert_eq!(check_within(&[pending(1, 1, put(0, 7))], &LIMITS), Ok(Vec::new()));
}

#[test]
fn invalid_histories_are_rejected() {
    let valid = completed(1, 1, 2, put(0, 7), Done);
    let backwards = Operation { from_us: 3, ..valid.clone() };
    let expected = InvalidOperation::Backwards { at: 1, from_us: 3, to_us: 2 };
    assert_eq!(check_within(&[valid.clone(), backwards], &LIMITS), Err(expected));
    let incomplete = Operation { response: None, ..valid.clone() };
    assert_eq!(check_within(&[incomplete], &LIMITS), Err(InvalidOperation::Incomplete { at: 0 }));
    let mismatched = Operation { response: Some(Count(1)), ..valid };
    let expected = InvalidOperation::Mismatched { at: 0, response: Count(1) };
    assert_eq!(check_within(&[mismatched], &LIMITS), Err(expected));
}
