//! Mutation tests: the simulation must detect each deliberate bug within the seeds that a normal
//! test runs.
//!
//! `cargo xtask sim --mutants` builds and runs these tests.

use flin_sim::fault::{Fault, Role};
use flin_sim::panics::Panic;
use flin_sim::plan::{Plan, PlanSize};
use flin_sim::run::run;
use flin_sim::upgrade::LAST_RELEASE;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::mutant::{Bug, activate};

/// The number of seeds that a normal test runs.
const SEEDS: u64 = 150;
/// The words with which the checker of the pipelines reports a wrong history.
const NOT_ONE_SERVER: &str = "do not fit one Redis server";

/// Returns a seed's plan, adjusted to the workload that `bug` needs.
fn plan(bug: Bug, seed: u64) -> Plan {
    // Most bugs need no optional workloads, upgrades, large clock jumps or disasters, which would
    // only slow down the search.
    let mut plan = Plan {
        workers: 0,
        flushes: false,
        renames: false,
        documents: false,
        disaster: None,
        ..Plan::from_seed(seed, PlanSize::default()).without_upgrade()
    };
    plan.faults.retain(|planned| !planned.fault.is_far_jump());

    match bug {
        Bug::TrustSnapshots => {
            plan.faults[0].fault = Fault::SnapshotFaults(u16::MAX);
            plan
        }
        Bug::ReadExpiredFields | Bug::ActivateOutOfOrder => Plan { workers: 3, ..plan },
        Bug::IgnoreTokens | Bug::ExceedLeaseLimit | Bug::RepeatTick => {
            Plan { workers: 1, jobs: true, ..plan }
        }
        Bug::FlushWithoutFence => Plan { flushes: true, ..plan },
        Bug::ConfuseHandovers
        | Bug::TakeOverUnconfirmed
        | Bug::ConfirmBeforeSync
        | Bug::ThawOnDeadline
        | Bug::AdoptIndexOfTarget
        | Bug::DeleteAwaitedPartitions => Plan { regroups: true, partitions: 4, ..plan },
        // Three nodes keep all partitions in one Raft group, unless they regroup.
        Bug::SplitPartsByPartition => {
            let faults = [Fault::SlowRequests(10_000); 2];
            Plan { regroups: false, ..pipeline_plan(seed, 3, &faults, 5_000_000) }
        }
        // Requests must arrive late or lose their replies, and leaders must die between entries.
        Bug::SettleStoresNothing | Bug::LoseReceipts | Bug::OmitEarlierReads => {
            let faults = [Fault::BreakConnections(8_000), Fault::Kill].repeat(3);
            pipeline_plan(seed, 3, &faults, 4_000_000)
        }
        // A request fails only after 5 or 10 seconds, and the requests behind it must then succeed.
        Bug::ContinueBehindFailure => {
            pipeline_plan(seed, 5, &[Fault::Isolate(8_000), Fault::Isolate(12_000)], 13_000_000)
        }
        // Several commits must fit between the requests of one pipeline to different groups.
        Bug::IgnoreRemovalStamps | Bug::SkipReadValidation | Bug::RunGroupsConcurrently => {
            let faults = [Fault::SlowRequests(8_000); 6];
            Plan { regroups: false, ..pipeline_plan(seed, 6, &faults, 3_000_000) }
        }
        Bug::CoordinateWithoutFamilies => {
            Plan { partitions: 4, initial_members: 4, machines: 6, ..plan }
        }
        Bug::IgnoreFeatureLevel => plan.with_upgrade(FeatureLevel::FOURTH),
        Bug::StoreFieldEarly => plan.with_upgrade(LAST_RELEASE),
        Bug::ServeExpiredLease => Plan { lease_reads: true, hides_pauses: false, ..plan },
        // A leader must serve reads while its Raft thread has not learned that it is deposed.
        Bug::ConfirmInAnyTerm => {
            let stalls = [Fault::SlowDisk(4_000), Fault::Suspend(3_000)];
            for (planned, stall) in plan.faults.iter_mut().zip(stalls.into_iter().cycle()) {
                planned.fault = stall;
                planned.role = Role::Leader;
            }
            Plan { lease_reads: false, ..plan }
        }
        // Most reads use a read index only with leases, or below feature level 6.
        Bug::ReadWithoutQuorum => Plan { lease_reads: true, hides_pauses: false, ..plan },
        Bug::KeepOldTransfers => Plan { snapshot_step_us: 2_000_000, ..plan },
        // A follower must fall behind, and then restart while its snapshot is in transit.
        Bug::ForgetDiscard => {
            for (pair, at_us) in plan.faults.chunks_exact_mut(2).zip((1..).map(|n| n * 9_000_000)) {
                pair[0].fault = Fault::Isolate(5_000);
                pair[0].role = Role::Follower;
                pair[1].fault = Fault::ClusterPowerLoss;
                pair[0].at_us = at_us - 8_000_000;
                pair[1].at_us = at_us - pair[1].choice % 2_500_000;
            }
            plan.faults.sort_by_key(|planned| planned.at_us);
            Plan { snapshot_step_us: 2_000_000, no_space_percent: 100, ..plan }
        }
        _ => plan,
    }
}

/// Returns a plan in which pipelines run on `members` nodes, and only `faults` are injected.
fn pipeline_plan(seed: u64, members: u8, faults: &[Fault], interval_us: u64) -> Plan {
    let size = PlanSize { members: Some(members), ..PlanSize::default() };
    Plan::from_seed(seed, size).focused_on_pipelines(faults, interval_us)
}

/// Runs seeds with `bug` until one fails.
fn assert_detected(bug: Bug) {
    assert_detected_as(bug, "");
}

/// Runs seeds with `bug` until an assertion in the product fails, or a checker reports a violation
/// that contains `words`. Prints which of them caught the bug first.
fn assert_detected_as(bug: Bug, words: &str) {
    for seed in 1..=SEEDS {
        activate(Some(bug));
        let outcome = run(&plan(bug, seed), false);
        activate(None);

        let assertion = outcome.panic.filter(Panic::is_in_product);
        let reported = outcome.violations.iter().find(|violation| violation.contains(words));
        let (catcher, violation) = match (assertion, reported) {
            (Some(assertion), _) => ("an assertion", assertion.to_string()),
            (None, Some(violation)) => ("a checker", violation.clone()),
            (None, None) => continue,
        };

        let without = run(&plan(bug, seed), false).violations;
        assert!(without.is_empty(), "seed {seed} also fails without {bug:?}: {without:?}");
        let first_line = violation.lines().next().unwrap_or_default();
        println!("MUTANT {bug:?}: caught by {catcher} in seed {seed} of {SEEDS}: {first_line}");
        return;
    }
    panic!("{bug:?} was not detected in {SEEDS} seeds");
}

#[test]
fn follower_that_computes_another_result_is_detected() {
    assert_detected_as(Bug::LogUndoneWrites, "another digest");
}

#[test]
fn pipeline_ordered_only_within_a_partition_is_detected() {
    assert_detected_as(Bug::SplitPartsByPartition, NOT_ONE_SERVER);
}

#[test]
fn pipeline_that_runs_its_groups_concurrently_is_detected() {
    assert_detected_as(Bug::RunGroupsConcurrently, NOT_ONE_SERVER);
}

#[test]
fn pipeline_that_continues_behind_a_failure_is_detected() {
    assert_detected_as(Bug::ContinueBehindFailure, NOT_ONE_SERVER);
}

#[test]
fn settlement_that_admits_a_late_request_is_detected() {
    assert_detected_as(Bug::SettleStoresNothing, NOT_ONE_SERVER);
}

#[test]
fn write_without_its_receipt_is_detected() {
    assert_detected_as(Bug::LoseReceipts, NOT_ONE_SERVER);
}

#[test]
fn receipt_without_the_earlier_reads_is_detected() {
    assert_detected_as(Bug::OmitEarlierReads, NOT_ONE_SERVER);
}

#[test]
fn read_across_groups_without_validation_is_detected() {
    assert_detected_as(Bug::SkipReadValidation, NOT_ONE_SERVER);
}

#[test]
fn absent_key_validated_without_its_removal_stamp_is_detected() {
    assert_detected_as(Bug::IgnoreRemovalStamps, NOT_ONE_SERVER);
}

#[test]
fn coordinator_that_ignores_key_families_is_detected() {
    assert_detected(Bug::CoordinateWithoutFamilies);
}

#[test]
fn fifo_group_delivered_out_of_order_is_detected() {
    assert_detected_as(Bug::ActivateOutOfOrder, "group out of order");
}

#[test]
fn retried_add_that_takes_effect_twice_is_detected() {
    assert_detected_as(Bug::IgnoreTokens, "added twice");
}

#[test]
fn lease_beyond_the_limit_is_detected() {
    assert_detected_as(Bug::ExceedLeaseLimit, "lease limit exceeded");
}

#[test]
fn tick_that_is_pushed_twice_is_detected() {
    assert_detected_as(Bug::RepeatTick, "repeated tick");
}

#[test]
fn repair_after_a_transient_error_is_detected() {
    assert_detected_as(Bug::TakeErrorsForCorruption, "gave up intact data");
}

#[test]
fn repair_without_a_fresh_proof_is_detected() {
    assert_detected_as(Bug::RepairOnOldReports, "no majority without it");
}

#[test]
fn copy_that_replaces_its_original_is_detected() {
    assert_detected_as(Bug::AdmitCopies, "copy");
}

#[test]
fn pause_that_stops_all_clocks_breaks_leases_but_not_the_default_reads() {
    for seed in 1..=SEEDS {
        let mut plan = plan(Bug::ConfirmInAnyTerm, seed);
        if !plan.hides_pauses {
            continue;
        }
        for planned in &mut plan.faults {
            planned.fault = Fault::Suspend(3_000);
            planned.role = Role::Leader;
        }

        let violations = run(&Plan { lease_reads: true, ..plan.clone() }, false).violations;
        if let Some(violation) = violations.first() {
            let without = run(&plan, false).violations;
            assert!(without.is_empty(), "seed {seed} also fails without leases: {without:?}");
            println!(
                "leases fail in seed {seed}: {}",
                violation.lines().next().unwrap_or_default()
            );
            return;
        }
    }
    panic!("no lease was broken in {SEEDS} seeds");
}

macro_rules! detected {
    ($($name:ident: $bug:ident,)*) => {
        $(#[test]
        fn $name() {
            assert_detected(Bug::$bug);
        })*
    };
}

detected! {
    log_that_does_not_sync: SkipSync,
    failed_sync_reported_as_success: IgnoreSyncError,
    acknowledgement_before_the_sync: SendBeforeSync,
    term_and_vote_that_are_not_written: ForgetHardState,
    vote_lost_by_a_restart: ForgetVote,
    damaged_log_truncated_like_a_torn_write: TruncateCorruption,
    records_without_checksum_verification: TrustRecords,
    log_truncated_before_the_engine_is_flushed: TruncateUnflushed,
    effects_written_without_their_index: SplitApplyBatch,
    applied_index_that_is_lost: LoseAppliedIndex,
    reply_before_the_row_cache_has_the_whole_batch: PublishPartOfBatch,
    row_cache_flushed_without_its_applied_index: FlushWithoutAppliedIndex,
    old_value_visible_after_a_flush: FlushOldValue,
    installed_key_that_reads_as_absent: FilterOmitsInstalledKeys,
    read_without_a_quorum: ReadWithoutQuorum,
    read_under_an_expired_lease: ServeExpiredLease,
    read_confirmed_by_a_replica_in_a_later_term: ConfirmInAnyTerm,
    proposal_completed_by_an_entry_of_another_term: IgnoreTermOfProposals,
    unknown_outcome_reported_as_failure: ReportUnknownAsFailed,
    write_sent_twice: RetryWrites,
    replica_id_used_twice: ReuseReplicaIds,
    node_id_used_twice: ReuseNodeIds,
    removed_replica_without_a_tombstone: LeaveNoTombstone,
    damaged_snapshot_installed: TrustSnapshots,
    transfer_that_outlasts_its_term: KeepOldTransfers,
    replica_that_forgets_it_has_discarded_its_data: ForgetDiscard,
    batch_that_loses_a_key: SplitBatches,
    compare_and_set_that_always_succeeds: IgnoreExpected,
    entry_that_older_nodes_cannot_read: IgnoreFeatureLevel,
    field_that_older_nodes_drop: StoreFieldEarly,
    transaction_that_is_not_validated: SkipValidation,
    read_keys_without_locks: LockOnlyChangedKeys,
    read_that_ignores_locks: ReadThroughLocks,
    write_that_ignores_locks: WriteThroughLocks,
    prepare_after_an_inquiry: InquireWithoutFence,
    transaction_on_both_sides_of_a_flush: FlushWithoutFence,
    outcome_forgotten_too_early: ForgetOutcomeEarly,
    read_of_an_expired_field: ReadExpiredFields,
    reply_that_has_seen_uncommitted_writes: ReplyBeforeCommit,
    uncommitted_rows_that_survive_their_term: KeepUncommittedRows,
    uncommitted_rows_in_the_engine: PublishBeforeCommit,
    transaction_in_the_executor_that_ignores_locks: ExecuteThroughLocks,
    notification_sent_before_the_commit: NotifyBeforeCommit,
    confirmation_of_an_earlier_handover: ConfuseHandovers,
    takeover_without_all_confirmations: TakeOverUnconfirmed,
    confirmation_that_a_restart_forgets: ConfirmBeforeSync,
    handover_that_is_both_taken_and_called_off: ThawOnDeadline,
    partitions_deleted_before_their_takeover: DeleteAwaitedPartitions,
    index_of_a_partition_that_runs_backwards: AdoptIndexOfTarget,
    read_from_a_lagging_follower: ReadAtAnyPosition,
    follower_read_that_reuses_an_earlier_position_query: ShareEarlierQuestion,
}
