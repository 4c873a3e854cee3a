//! Each of these tests checks that the checker detects one anomaly, and that it accepts a similar
//! history that is linearizable.

use flin_check::linear::Action;
use flin_check::linear::Response::{Count, Done, Found, Sum, Values};

use super::{
    add, assert_linearizable, assert_not_linearizable, compare_and_set, completed, delete, pending,
    put, put_both, read, read_both,
};

#[test]
fn read_of_the_last_write_is_linearizable() {
    assert_linearizable([completed(1, 1, 2, put(0, 7), Done), read(2, 3, 4, 7)]);
}

#[test]
fn stale_read_is_detected() {
    let writes = [completed(1, 1, 2, put(0, 7), Done), completed(1, 3, 4, put(0, 8), Done)];
    let [first, second] = writes;
    assert_not_linearizable([first, second, read(2, 5, 6, 7)]);
}

#[test]
fn read_that_overlaps_a_write_may_return_either_value() {
    for seen in [7, 8] {
        let first = completed(1, 1, 2, put(0, 7), Done);
        let second = completed(1, 3, 9, put(0, 8), Done);
        assert_linearizable([first, second, read(2, 5, 6, seen)]);
    }
}

#[test]
fn reads_that_disagree_about_overlapping_writes_are_detected() {
    let first = completed(1, 1, 9, put(0, 7), Done);
    let second = completed(2, 1, 9, put(0, 8), Done);
    let third = read(3, 2, 3, 7);
    let fourth = read(3, 4, 5, 8);
    assert_linearizable([first.clone(), second.clone(), third.clone(), fourth.clone()]);
    assert_not_linearizable([first, second, third, fourth, read(3, 6, 7, 7)]);
}

#[test]
fn lost_update_is_detected() {
    let first = completed(1, 1, 9, add(1), Sum(1));
    assert_not_linearizable([first.clone(), completed(2, 1, 9, add(1), Sum(1))]);
    assert_linearizable([first, completed(2, 1, 9, add(1), Sum(2))]);
}

#[test]
fn increment_applied_twice_is_detected() {
    let first = completed(1, 1, 2, add(1), Sum(1));
    assert_not_linearizable([first.clone(), read(2, 3, 4, 2)]);
    // The read is valid if another client sent an addition in the meantime and never got a
    // response.
    assert_linearizable([first, pending(3, 1, add(1)), read(2, 3, 4, 2)]);
}

#[test]
fn pending_increment_is_applied_at_most_once() {
    let history = [pending(1, 1, add(1)), read(2, 3, 4, 1), completed(2, 5, 6, add(5), Sum(7))];
    assert_not_linearizable(history);
}

#[test]
fn torn_batch_is_detected() {
    let first = completed(1, 1, 2, put_both(1, 1), Done);
    let second = completed(1, 3, 9, put_both(2, 2), Done);
    assert_linearizable([first.clone(), second.clone(), read_both(2, 4, 5, 2, 2)]);
    assert_not_linearizable([first.clone(), second, read_both(2, 4, 5, 2, 1)]);
    assert_not_linearizable([first, pending(1, 3, put_both(2, 2)), read_both(2, 4, 5, 1, 2)]);
}

#[test]
fn pending_batch_may_be_partly_overwritten() {
    let batch = pending(1, 1, put_both(1, 2));
    let single = completed(2, 3, 4, put(0, 9), Done);
    assert_linearizable([batch.clone(), single.clone(), read_both(2, 5, 6, 9, 2)]);
    assert_linearizable([batch.clone(), single.clone(), read_both(2, 5, 6, 1, 2)]);
    assert_not_linearizable([batch, single, read_both(2, 5, 6, 9, 3)]);
}

#[test]
fn deleted_value_that_is_read_again_is_detected() {
    let first = completed(1, 1, 2, put(0, 7), Done);
    let second = completed(1, 3, 4, delete(), Count(1));
    assert_linearizable([first.clone(), second.clone(), read(2, 5, 6, None)]);
    assert_not_linearizable([first, second, read(2, 5, 6, 7)]);
}

#[test]
fn delete_with_a_wrong_count_is_detected() {
    let both = Action::Delete { keys: vec![0, 1] };
    let write = completed(1, 1, 2, put(0, 7), Done);
    assert_linearizable([write.clone(), completed(1, 3, 4, both.clone(), Count(1))]);
    assert_not_linearizable([write.clone(), completed(1, 3, 4, both.clone(), Count(2))]);
    assert_not_linearizable([write, completed(1, 3, 4, both, Count(0))]);
}

#[test]
fn key_that_is_named_twice_is_deleted_once() {
    let twice = Action::Delete { keys: vec![0, 0] };
    let write = completed(1, 1, 2, put(0, 7), Done);
    assert_linearizable([write.clone(), completed(1, 3, 4, twice.clone(), Count(1))]);
    assert_not_linearizable([write, completed(1, 3, 4, twice, Count(2))]);
}

#[test]
fn two_conflicting_compare_and_sets_that_succeed_are_detected() {
    let first = completed(1, 1, 9, compare_and_set(None, Some(7)), Done);
    let second = compare_and_set(None, Some(8));
    assert_not_linearizable([first.clone(), completed(2, 1, 9, second.clone(), Done)]);
    assert_linearizable([first, completed(2, 1, 9, second, Found(Some(7)))]);
}

#[test]
fn compare_and_set_that_fails_on_the_expected_value_is_detected() {
    assert_not_linearizable([completed(1, 1, 2, compare_and_set(None, Some(7)), Found(None))]);
}

#[test]
fn compare_and_set_that_finds_an_unwritten_value_is_detected() {
    let write = completed(1, 1, 2, put(0, 7), Done);
    assert_not_linearizable([
        write.clone(),
        completed(1, 3, 4, compare_and_set(None, Some(8)), Found(Some(6))),
    ]);
    assert_linearizable([
        write,
        completed(1, 3, 4, compare_and_set(Some(7), None), Done),
        read(1, 5, 6, None),
    ]);
}

#[test]
fn swap_that_returns_a_wrong_old_value_is_detected() {
    let swap = |value| Action::Swap { key: 0, value };
    let first = completed(1, 1, 2, swap(Some(7)), Values(vec![None]));
    assert_linearizable([
        first.clone(),
        completed(1, 3, 4, swap(None), Values(vec![Some(7)])),
        read(1, 5, 6, None),
    ]);
    assert_not_linearizable([first, completed(1, 3, 4, swap(None), Values(vec![Some(8)]))]);
}

#[test]
fn read_before_the_write_was_invoked_is_detected() {
    assert_not_linearizable([read(1, 1, 2, 7), completed(2, 3, 4, put(0, 7), Done)]);
    assert_not_linearizable([read(1, 1, 2, 7), pending(2, 3, put(0, 7))]);
}

#[test]
fn completion_at_the_time_of_an_invocation_counts_as_overlap() {
    assert_linearizable([read(1, 1, 3, 7), completed(2, 3, 4, put(0, 7), Done)]);
}

#[test]
fn pending_write_may_take_effect_much_later() {
    let late = pending(1, 1, put(0, 7));
    let second = completed(2, 100, 110, put(0, 8), Done);
    let third = read(2, 200, 210, 8);
    assert_linearizable([late, second, third, read(2, 300, 310, 7)]);
}

#[test]
fn pending_write_may_never_take_effect() {
    assert_linearizable([
        pending(1, 1, put(0, 7)),
        read(2, 100, 110, None),
        pending(1, 120, delete()),
    ]);
}

#[test]
fn pending_write_takes_effect_at_most_once() {
    let late = pending(1, 1, put(0, 7));
    let second = completed(2, 30, 40, put(0, 8), Done);
    let first = read(2, 10, 20, 7);
    let third = read(2, 50, 60, 7);
    assert_not_linearizable([late, first, second, third]);
}

#[test]
fn pending_operations_may_depend_on_each_other() {
    let swap = pending(3, 3, compare_and_set(Some(9), Some(20)));
    assert_linearizable([
        pending(1, 1, put(0, 7)),
        pending(2, 2, add(2)),
        swap.clone(),
        read(4, 8, 9, 20),
    ]);
    assert_not_linearizable([
        pending(1, 1, put(0, 7)),
        pending(2, 2, add(3)),
        swap,
        read(4, 8, 9, 20),
    ]);
}

#[test]
fn pending_delete_explains_an_absent_key() {
    let first = completed(1, 1, 2, put(0, 7), Done);
    let absent = read(2, 5, 6, None);
    assert_not_linearizable([first.clone(), absent.clone()]);
    assert_linearizable([first, pending(1, 3, delete()), absent]);
}

#[test]
fn equal_keys_of_two_objects_are_independent() {
    let mut other = read(2, 3, 4, None);
    other.object = 1;
    assert_linearizable([completed(1, 1, 2, put(0, 7), Done), other]);
}

#[test]
fn increment_that_overflows_cannot_succeed() {
    let write = completed(1, 1, 2, put(0, i64::MAX), Done);
    assert_not_linearizable([write.clone(), completed(1, 3, 4, add(1), Sum(i64::MIN))]);
    assert_linearizable([write, pending(1, 3, add(1)), read(1, 5, 6, i64::MAX)]);
}
