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

use flin_storage::mutant::{Bug, activate};

#[test]
#[should_panic(expected = "was read")]
fn read_of_a_frozen_partition_is_detected() {
    activate(Some(Bug::ReadFrozenPartitions));
    rare_faults::handover_without_one_node_is_called_off_and_the_source_serves_again();
}

#[test]
#[should_panic(expected = "never done")]
fn lost_step_that_is_not_retried_is_detected() {
    activate(Some(Bug::ForgetLostSteps));
    rare_faults::groups_repeat_the_steps_that_a_recovery_has_taken_back();
}

#[test]
#[should_panic(expected = "LostPartition")]
fn removal_of_a_replica_before_the_flush_is_detected() {
    activate(Some(Bug::RemoveBeforeFlush));
    rare_faults::node_whose_engine_has_not_flushed_the_freeze_keeps_the_log_of_the_source();
}

#[test]
#[should_panic(expected = "must not replace a partition that another replica owns")]
fn snapshot_over_the_partition_of_another_group_is_detected() {
    activate(Some(Bug::InstallOverOtherGroup));
    rare_faults::snapshot_waits_until_a_replica_that_has_missed_the_handover_is_removed();
}

#[test]
#[should_panic(expected = "must not freeze its partitions again")]
fn late_freeze_that_takes_effect_is_detected() {
    activate(Some(Bug::FreezeAgain));
    rare_faults::steps_that_come_late_or_twice_change_nothing();
}
