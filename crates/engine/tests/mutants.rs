//! Mutation tests for a bug in the row cache that the simulation's collections are too small to
//! reach. `cargo xtask sim --mutants` builds and runs them.

#[path = "it/row_cache.rs"]
mod row_cache;

use std::panic::catch_unwind;

use flin_storage::mutant::{Bug, activate};

#[test]
fn element_that_outlives_its_range_deletion_is_detected() {
    let bug = Bug::CacheDeletedElements;
    let words = "a deleted element was read";

    activate(Some(bug));
    let result = catch_unwind(row_cache::cached_element_does_not_outlive_the_deletion_of_its_range);
    activate(None);

    let message = result.expect_err("the bug was not detected").downcast::<String>().unwrap();
    assert!(message.contains(words), "the scenario failed for another reason: {message}");
    println!("MUTANT {bug:?}: caught by a checker in a scenario: {words}");
}
