//! Lists the tests marked `#[ignore = "long: ..."]`, which only run in the long tier.

/// The parts of the `long-tests` stage, each with the names of its test functions.
pub(super) const PARTS: [(&str, &[&str]); 4] = [
    (
        "power-failures",
        &[
            "power_failure_at_any_point_recovers_to_a_step_boundary_with_all_durable_writes",
            "power_failure_after_any_change_keeps_batches_atomic_and_all_durable_writes",
            "power_failure_after_any_change_loses_no_acknowledged_write",
            "small_database_stays_small_for_a_thousand_runs",
            "small_disk_loses_no_write_and_recovers_after_deletions_with_many_seeds",
        ],
    ),
    (
        "node-faults",
        &[
            "five_processes_keep_their_word_in_a_long_chaos_test",
            "new_node_gets_one_large_group_even_if_its_sender_is_killed_halfway",
            "corruption_of_any_one_file_loses_no_write_in_any_start_order",
            "isolated_node_closes_user_connections",
            "node_that_was_down_catches_up_from_the_log_under_steady_load",
            "node_with_a_bad_block_is_repaired_after_minutes",
        ],
    ),
    (
        "large-inputs",
        &[
            "cluster_client_finds_the_same_as_in_redis_cluster",
            "new_cluster_of_100_nodes_serves_without_elections",
            "new_seeds_are_answered_as_redis_does",
            "trim_beyond_the_limit_of_flin_is_complete",
            "twenty_changes_between_three_and_six_nodes_leave_no_gap_in_the_archive",
            "upgraded_cluster_of_100_nodes_serves_without_elections",
        ],
    ),
    (
        "overload",
        &[
            "heaviest_commands_cause_no_kill_and_no_election_with_512_mib",
            "heaviest_commands_cause_no_kill_and_no_election_with_1_gib",
        ],
    ),
];

/// Returns the function names of all long tests.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    PARTS.into_iter().flat_map(|(_, tests)| tests).copied()
}
