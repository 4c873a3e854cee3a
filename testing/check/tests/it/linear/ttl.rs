//! Tests values with a TTL, using clocks that are off by up to 10 us.

use flin_check::linear::Response::{Count, Done, Sum};
use flin_check::linear::{Action, Limits, Operation};

use super::{LIMITS, add, compare_and_set, completed, is_linearizable, pending, put, read};

const TTL_US: u64 = 1_000;

/// Returns a put that takes effect between 100 and 200. Depending on the clock, its deadline is
/// between 1090 and 1210, and the clock that is compared with the deadline may be off by
/// another 10.
fn put_7() -> Operation {
    completed(1, 100, 200, with_ttl(7), Done)
}

fn with_ttl(value: i64) -> Action {
    Action::PutWithTtl { key: 0, value, ttl_us: TTL_US }
}

fn is_allowed<const N: usize>(history: [Operation; N]) -> bool {
    is_linearizable(&history, &Limits { clock_error_us: 10, ..LIMITS })
}

#[test]
fn value_is_present_until_its_deadline() {
    assert!(is_allowed([put_7(), read(2, 1_000, 1_070, 7)]));
    assert!(!is_allowed([put_7(), read(2, 1_000, 1_070, None)]));
}

#[test]
fn expiry_before_the_deadline_is_an_anomaly() {
    assert!(!is_allowed([put_7(), read(2, 300, 1_079, None)]));
    assert!(is_allowed([put_7(), read(2, 300, 1_080, None)]));
}

#[test]
fn read_after_the_deadline_is_an_anomaly() {
    assert!(is_allowed([put_7(), read(2, 1_220, 5_000, 7)]));
    assert!(!is_allowed([put_7(), read(2, 1_221, 5_000, 7)]));
}

#[test]
fn value_near_its_deadline_may_be_present_or_expired() {
    for seen in [Some(7), None] {
        assert!(is_allowed([put_7(), read(2, 1_150, 1_160, seen)]));
    }
}

#[test]
fn expired_value_does_not_come_back() {
    let gone = read(2, 1_150, 1_160, None);
    let present = read(2, 1_170, 1_180, 7);
    assert!(!is_allowed([put_7(), gone.clone(), present]));
    assert!(is_allowed([put_7(), read(2, 1_100, 1_110, 7), gone]));
}

#[test]
fn read_during_the_put_bounds_the_deadline() {
    // The value was read by 120, so it was written by 120 and must have expired by 1140.
    let early = read(2, 110, 120, 7);
    assert!(is_allowed([put_7(), early.clone(), read(2, 1_140, 5_000, 7)]));
    assert!(!is_allowed([put_7(), early, read(2, 1_141, 5_000, 7)]));
}

#[test]
fn read_of_an_expired_value_is_not_ordered_before_the_expiry() {
    // The swap cannot find the value expired before 1080, and the delete completes by 1070.
    let removal = completed(3, 300, 1_070, Action::Delete { keys: vec![1] }, Count(0));
    let swap = Action::Swap { key: 0, value: Some(8) };
    let response = flin_check::linear::Response::Values(vec![None]);
    let swapped = completed(2, 300, 2_000, swap, response);
    let seen = read(3, 1_000, 1_070, 8);
    assert!(is_allowed([put_7(), swapped.clone(), removal.clone()]));
    assert!(!is_allowed([put_7(), swapped, removal, seen]));
}

#[test]
fn pending_put_expires_after_it_took_effect() {
    let late = pending(1, 100, with_ttl(7));
    // The put may take effect at any time.
    assert!(is_allowed([late.clone(), read(2, 5_000, 5_010, 7)]));

    // From then on, the value is present for at most its TTL.
    let seen = read(2, 5_000, 5_010, 7);
    assert!(is_allowed([late.clone(), seen.clone(), read(2, 6_030, 6_040, 7)]));
    assert!(!is_allowed([late.clone(), seen.clone(), read(2, 6_031, 6_040, 7)]));

    // A leader may have stamped the put when it was invoked, in which case the value can expire
    // soon after it is read.
    assert!(is_allowed([late, seen, read(2, 5_011, 5_020, None)]));
}

#[test]
fn pending_put_that_expired_unread_explains_an_absent_key() {
    let first = completed(1, 1, 2, put(0, 6), Done);
    let gone = read(2, 5_000, 5_010, None);
    assert!(!is_allowed([first.clone(), gone.clone()]));
    assert!(is_allowed([first, pending(1, 100, with_ttl(7)), gone]));
}

#[test]
fn increment_keeps_the_ttl() {
    let sum = completed(2, 300, 400, add(1), Sum(8));
    assert!(is_allowed([put_7(), sum.clone(), read(2, 1_300, 1_400, None)]));
    assert!(!is_allowed([put_7(), sum, read(2, 1_300, 1_400, 8)]));
}

#[test]
fn increment_after_the_deadline_starts_from_zero_without_ttl() {
    let sum = completed(2, 1_300, 1_400, add(1), Sum(1));
    assert!(is_allowed([put_7(), sum, read(2, 9_000, 9_100, 1)]));
}

#[test]
fn increment_near_the_deadline_leaves_two_states() {
    let zero = completed(1, 100, 200, with_ttl(0), Done);
    let sum = completed(2, 1_150, 1_160, add(1), Sum(1));
    for seen in [Some(1), None] {
        assert!(is_allowed([zero.clone(), sum.clone(), read(2, 5_000, 5_100, seen)]));
    }
}

#[test]
fn pending_increment_near_the_deadline_leaves_three_states() {
    let lost = pending(2, 1_150, add(1));
    for seen in [Some(1), None] {
        assert!(is_allowed([put_7(), lost.clone(), read(2, 5_000, 5_100, seen)]));
    }
    assert!(is_allowed([put_7(), lost.clone(), read(2, 1_160, 1_170, 8)]));
    assert!(!is_allowed([put_7(), lost, read(2, 5_000, 5_100, 8)]));
}

#[test]
fn pending_put_of_the_same_value_may_remove_the_ttl() {
    let again = pending(2, 210, put(0, 7));
    let sum = completed(3, 300, 310, add(1), Sum(8));
    let late = read(3, 5_000, 5_010, 8);
    assert!(is_allowed([put_7(), again, sum.clone(), late.clone()]));
    assert!(!is_allowed([put_7(), sum, late]));
}

#[test]
fn equal_pending_puts_may_take_effect_in_either_order() {
    let early = pending(1, 100, with_ttl(7));
    let later = pending(2, 5_000, with_ttl(7));
    let seen = read(3, 5_050, 5_060, 7);
    let other = completed(3, 5_100, 5_110, put(0, 8), Done);
    // Only the put that was invoked early can expire right after being read, so it must have taken
    // effect second.
    let again = read(3, 5_200, 5_210, 7);
    let gone = read(3, 5_300, 5_310, None);
    assert!(is_allowed([early, later, seen, other, again, gone]));
}

#[test]
fn put_without_ttl_removes_the_ttl() {
    let overwritten = completed(2, 300, 400, put(0, 8), Done);
    assert!(is_allowed([put_7(), overwritten.clone(), read(2, 9_000, 9_100, 8)]));
    assert!(!is_allowed([put_7(), overwritten, read(2, 9_000, 9_100, None)]));
}

#[test]
fn compare_and_set_removes_the_ttl() {
    let set = completed(2, 300, 400, compare_and_set(Some(7), Some(7)), Done);
    assert!(is_allowed([put_7(), set.clone(), read(2, 9_000, 9_100, 7)]));
    assert!(!is_allowed([put_7(), set, read(2, 9_000, 9_100, None)]));
}

#[test]
fn delete_near_two_deadlines_may_count_zero_one_or_two_keys() {
    let other = Action::PutWithTtl { key: 1, value: 8, ttl_us: TTL_US };
    let other = completed(1, 300, 400, other, Done);
    let both =
        |from, to, count| completed(2, from, to, Action::Delete { keys: vec![0, 1] }, Count(count));
    let counts = |from, to| {
        let possible = |count: &u64| is_allowed([put_7(), other.clone(), both(from, to, *count)]);
        (0..4).filter(possible).collect::<Vec<u64>>()
    };

    assert_eq!(counts(500, 600), [2]);
    assert_eq!(counts(1_150, 1_160), [1, 2]);
    assert_eq!(counts(1_150, 1_350), [0, 1, 2]);
    assert_eq!(counts(1_250, 1_260), [1]);
    assert_eq!(counts(1_350, 1_360), [0, 1]);
    assert_eq!(counts(2_000, 2_010), [0]);
}
