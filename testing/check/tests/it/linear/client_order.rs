//! Tests the ordering guarantees for a single connection that pipelines its requests.

use flin_check::linear::Response::{Done, Sum};

use super::{add, assert_linearizable, assert_not_linearizable, completed, pending, put, read};

#[test]
fn client_reads_its_own_writes() {
    let write = completed(1, 1, 9, put(0, 7), Done);
    assert_linearizable([write.clone(), read(1, 2, 8, 7)]);
    assert_not_linearizable([write.clone(), read(1, 2, 8, None)]);
    // Another client's read may come first.
    assert_linearizable([write, read(2, 2, 8, None)]);
}

#[test]
fn client_does_not_read_its_later_writes() {
    let read = read(1, 1, 9, 7);
    assert_not_linearizable([read.clone(), completed(1, 2, 8, put(0, 7), Done)]);
    assert_not_linearizable([read.clone(), pending(1, 2, put(0, 7))]);
    assert_linearizable([read, completed(2, 2, 8, put(0, 7), Done)]);
}

#[test]
fn reads_of_one_client_are_monotonic() {
    let first = completed(1, 1, 2, put(0, 7), Done);
    let second = completed(1, 3, 20, put(0, 8), Done);
    let new = read(2, 5, 15, 8);
    let old = read(2, 6, 14, 7);
    assert_not_linearizable([first.clone(), second.clone(), new.clone(), old.clone()]);
    assert_linearizable([first, second, new, read(3, 6, 14, 7)]);
}

#[test]
fn operations_invoked_at_the_same_time_keep_the_order_of_the_history() {
    let first = completed(1, 1, 9, add(1), Sum(1));
    let second = completed(1, 1, 9, add(1), Sum(2));
    assert_linearizable([first.clone(), second.clone()]);
    assert_not_linearizable([second, first]);
}

#[test]
fn pending_write_does_not_constrain_later_operations_of_its_client() {
    let write = pending(1, 1, put(0, 7));
    for seen in [None, Some(7)] {
        assert_linearizable([write.clone(), read(1, 2, 8, seen)]);
    }
    assert_linearizable([write, read(1, 2, 8, None), read(1, 10, 11, 7)]);
}
