//! Mutation tests for deliberate bugs that the simulation's seeds do not reach. Each bug must make
//! its scenario fail with a specific message.
//!
//! `cargo xtask sim --mutants` builds and runs these tests. They are a separate target so that
//! cargo can build them without the other tests in the workspace.

#[path = "it/rare_faults.rs"]
mod rare_faults;
// The module is public, like a library, because these tests use only part of it. It is private in
// the `it` target, so the compiler still reports code that no test uses.
#[doc(hidden)]
#[path = "it/test_cluster/mod.rs"]
pub mod test_cluster;

use std::panic::catch_unwind;

use flin_storage::mutant::{Bug, activate};

/// The source of the message that a scenario fails with: the product, or the scenario itself.
const ASSERTION: &str = "an assertion";
const CHECKER: &str = "a checker";

/// Checks that `bug` makes `scenario` fail with a message that contains `words`, and prints that
/// `catcher` has caught the bug.
fn assert_detected(bug: Bug, scenario: fn(), catcher: &str, words: &str) {
    activate(Some(bug));
    let payload = catch_unwind(scenario).expect_err("the bug was not detected");
    activate(None);

    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or_default();
    assert!(message.contains(words), "the scenario failed for another reason: {message}");
    println!("MUTANT {bug:?}: caught by {catcher} in a scenario: {words}");
}

#[test]
fn read_of_a_frozen_partition_is_detected() {
    let scenario = rare_faults::handover_without_one_node_is_called_off_and_the_source_serves_again;
    assert_detected(Bug::ReadFrozenPartitions, scenario, CHECKER, "was read");
}

#[test]
fn lost_step_that_is_not_retried_is_detected() {
    let scenario = rare_faults::groups_repeat_the_steps_that_a_recovery_has_taken_back;
    assert_detected(Bug::ForgetLostSteps, scenario, CHECKER, "never done");
}

#[test]
fn removal_of_a_replica_before_the_flush_is_detected() {
    let scenario =
        rare_faults::node_whose_engine_has_not_flushed_the_freeze_keeps_the_log_of_the_source;
    assert_detected(Bug::RemoveBeforeFlush, scenario, CHECKER, "LostPartition");
}

#[test]
fn snapshot_over_the_partition_of_another_group_is_detected() {
    let scenario =
        rare_faults::snapshot_waits_until_a_replica_that_has_missed_the_handover_is_removed;
    let words = "must not replace a partition that another replica owns";
    assert_detected(Bug::InstallOverOtherGroup, scenario, ASSERTION, words);
}

#[test]
fn late_freeze_that_takes_effect_is_detected() {
    let scenario = rare_faults::steps_that_come_late_or_twice_change_nothing;
    assert_detected(Bug::FreezeAgain, scenario, ASSERTION, "must not freeze its partitions again");
}
