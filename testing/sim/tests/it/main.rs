//! Tests of the simulation itself.

use std::iter::once;

use flin_check::linear::Operation;
use flin_sim::fault::{Disaster, Fault, Role};
use flin_sim::invariants::Counts;
use flin_sim::plan::{Plan, PlanSize, PlannedFault};
use flin_sim::run::run;
use flin_sim::upgrade::LAST_RELEASE;
use flin_sim::workload::commit_faults::{CommitCoverage, CommitFault};
use flin_sim::workload::keys::FIRST_REPLICA_READER;
use flin_storage::feature_level::FeatureLevel;

const SMALL: PlanSize = PlanSize { operations: 300, faults: 6, members: None };
/// A fault that has no effect. It only makes a run last 20 seconds.
const AFTER_20_SECONDS: PlannedFault =
    PlannedFault { at_us: 20_000_000, fault: Fault::ClockDrift(0), role: Role::Leader, choice: 0 };

/// Runs plans that must pass, and returns their total counts.
fn run_all(plans: impl Iterator<Item = Plan>) -> Counts {
    let mut counts = Counts::default();
    for plan in plans {
        let outcome = run(&plan, false);
        assert_eq!(outcome.violations, [""; 0], "seed {}", plan.seed);
        counts.add(&outcome.counts);
    }
    counts
}

#[test]
fn two_runs_of_a_seed_have_the_same_trace() {
    for seed in [1, 2, 3] {
        let plan = Plan::from_seed(seed, SMALL);
        let first = run(&plan, true);
        let second = run(&plan, true);
        assert_eq!(first.trace.lines(), second.trace.lines(), "seed {seed}");
        assert_eq!(first.trace.fingerprint(), second.trace.fingerprint(), "seed {seed}");
        assert_eq!(first.counts, second.counts, "seed {seed}");
    }
}

#[test]
fn different_seeds_have_different_traces() {
    let prints = [4, 5].map(|seed| run(&Plan::from_seed(seed, SMALL), false).trace.fingerprint());
    assert_ne!(prints[0], prints[1]);
}

#[test]
fn loaded_cluster_without_faults_holds_no_election_and_completes_every_operation() {
    let mut plan = Plan::from_seed(6, SMALL).without_upgrade();
    plan.faults.clear();
    plan.disaster = None;
    let outcome = run(&plan, true);
    assert_eq!(outcome.violations, [""; 0], "{:#?}", outcome.trace.lines());
    assert_eq!(outcome.unknown(), 0);
    assert!(outcome.initial_elections >= 2, "the meta group and a data group have leaders");
    assert_eq!(outcome.counts.elections, outcome.initial_elections);
    assert!(outcome.history.len() >= 250, "{}", outcome.history.len());
}

#[test]
fn splits_merges_and_moves_pause_no_request_for_50_ms() {
    for (seed, initial_members) in [(2, 3), (4, 3), (10, 4), (14, 5)] {
        let plan = Plan {
            initial_members,
            machines: initial_members,
            partitions: 8,
            sync_us: 500,
            log_segment_bytes: 1 << 20,
            handover_fault_percent: 0,
            flushes: false,
            renames: false,
            workers: 0,
            disaster: None,
            faults: vec![AFTER_20_SECONDS],
            ..Plan::from_seed(seed, PlanSize::default()).without_upgrade()
        };
        let outcome = run(&plan, false);
        assert_eq!(outcome.violations, [""; 0], "seed {seed}");
        assert!(outcome.counts.handovers >= 5, "seed {seed}: {:?}", outcome.counts);
        let is_slow = |operation: &&Operation| {
            operation.to_us.is_none_or(|to_us| to_us - operation.from_us >= 50_000)
        };
        let slow: Vec<_> = outcome.history.iter().filter(is_slow).collect();
        assert!(slow.is_empty(), "seed {seed}: {slow:?}");
    }
}

#[test]
fn follower_reads_stay_within_their_staleness_under_faults() {
    let mut reads = 0;
    for seed in 1..=5 {
        let plan = Plan { replica_readers: 2, hides_pauses: false, ..Plan::from_seed(seed, SMALL) };
        let outcome = run(&plan, false);
        assert_eq!(outcome.violations, [""; 0], "seed {seed}");
        let operations = outcome.history.iter();
        reads += operations.filter(|read| read.client >= FIRST_REPLICA_READER).count();
    }
    assert!(reads > 20, "{reads}");
}

#[test]
fn transactions_stay_serializable_with_every_fault_at_every_step() {
    const STEPS: usize = 6;
    let mut coverage = CommitCoverage::new();
    let is_covered = (1..=500).any(|seed| {
        let plan = Plan::from_seed(seed, SMALL);
        let outcome = run(&Plan { renames: false, workers: 0, ..plan }, false);
        assert_eq!(outcome.violations, [""; 0], "seed {seed}");
        coverage.extend(outcome.commit_coverage);
        coverage.len() == STEPS * CommitFault::KINDS
    });
    assert!(is_covered, "{:?}", coverage.keys());
}

#[test]
fn scripts_stay_serializable_under_faults_on_whichever_node_they_arrive() {
    let mut counts = Counts::default();
    let is_covered = (1..=50).any(|seed| {
        let outcome = run(&Plan::from_seed(seed, SMALL), false);
        assert_eq!(outcome.violations, [""; 0], "seed {seed}");
        counts.add(&outcome.counts);
        counts.scripts > 100 && counts.forwarded > 20
    });
    assert!(is_covered, "{counts:?}");
}

#[test]
fn pipelines_fit_one_server_on_three_five_and_six_nodes_under_faults() {
    for members in [3, 5, 6] {
        let size = PlanSize { members: Some(members), ..SMALL };
        let plans = (1..=4).map(|seed| Plan::from_seed(seed, size));
        let counts =
            run_all(plans.map(|plan| Plan { workers: 0, round_pause_us: 1_000_000, ..plan }));

        assert!(counts.ordered_pipelines > 100 && counts.late_requests > 0, "{counts:?}");
        assert!(counts.undecided_rounds * 5 < counts.pipeline_rounds, "{counts:?}");
    }
}

/// Runs plans with only `faults` on three and on six nodes, until `is_covered` accepts the counts.
fn run_pipelines_until(faults: &[Fault], interval_us: u64, is_covered: impl Fn(&Counts) -> bool) {
    for members in [3, 6] {
        let size = PlanSize { members: Some(members), ..SMALL };
        let mut counts = Counts::default();
        let is_done = (1..=20).any(|seed| {
            let plan = Plan::from_seed(seed, size).focused_on_pipelines(faults, interval_us);
            counts.add(&run_all(once(plan)));
            is_covered(&counts)
        });
        assert!(is_done, "{members} members, {faults:?}: {counts:?}");
    }
}

#[test]
fn pipelines_get_no_error_when_a_leader_is_killed_paused_or_isolated() {
    for fault in [Fault::Kill, Fault::Pause(3_000), Fault::Isolate(3_000)] {
        run_pipelines_until(&[fault; 2], 6_000_000, |counts| counts.failover_pipelines >= 3);
    }
}

#[test]
fn pipelines_know_their_outcomes_when_connections_break_and_leaderships_move() {
    let faults = [Fault::BreakConnections(4_000), Fault::LeaderTransfers(2_000)];
    run_pipelines_until(&faults, 3_000_000, |counts| {
        counts.promised_pipelines > 200 && counts.late_requests > 20
    });
}

#[test]
fn pipelines_stop_behind_a_failure_on_an_isolated_node() {
    let faults = [Fault::Isolate(12_000)];
    run_pipelines_until(&faults, 13_000_000, |counts| counts.stopped_pipelines >= 3);
}

#[test]
fn some_plans_have_five_or_six_members() {
    let plans: Vec<_> = (0..1_000).map(|seed| Plan::from_seed(seed, SMALL)).collect();
    for members in [5, 6] {
        let count = plans.iter().filter(|plan| plan.initial_members == members).count();
        assert!((20..80).contains(&count), "{count} plans have {members} members");
    }
}

#[test]
fn flushes_keep_transactions_atomic_under_faults() {
    let flushes = |seed| {
        let plan = Plan::from_seed(seed, SMALL);
        let outcome = run(&plan, false);
        assert_eq!(outcome.violations, [""; 0], "seed {seed}");
        outcome.counts.flushes
    };
    let acknowledged: u64 = (1..=30).map(flushes).sum();
    assert!(acknowledged > 30, "{acknowledged}");
}

#[test]
fn paged_renames_lose_and_leak_nothing_under_every_page_fault() {
    let mut acknowledged = 0;
    let mut coverage = CommitCoverage::new();
    let is_covered = (1..=100).any(|seed| {
        let plan = Plan::from_seed(seed, SMALL);
        let outcome = run(&plan, false);
        assert_eq!(outcome.violations, [""; 0], "seed {seed}");
        acknowledged += outcome.counts.renames;
        coverage
            .extend(outcome.commit_coverage.into_iter().filter(|((step, _), _)| *step == "stage"));
        acknowledged > 50 && coverage.len() == CommitFault::KINDS
    });
    assert!(is_covered, "{acknowledged} renames, {:?}", coverage.keys());
}

/// Returns small plans with workers on all data types. These need a bounded clock error.
fn plans_with_workers() -> impl Iterator<Item = Plan> {
    let plans = (1..).map(|seed| Plan::from_seed(seed, SMALL));
    plans.filter(|plan| plan.workers > 0)
}

#[test]
fn collections_have_no_anomalies_under_faults() {
    const SEEDS: usize = 20;
    let plans = (1..).map(|seed| Plan { workers: 3, ..Plan::from_seed(seed, SMALL) });
    let counts = run_all(plans.filter(|plan| plan.clock_error_ms > 0).take(SEEDS));
    let checked = [
        counts.queue_messages,
        counts.stream_entries,
        counts.topic_entries,
        counts.sorted_set_members,
        counts.ended_fields,
    ];
    assert!(checked.iter().all(|count| *count > 20 * SEEDS as u64), "{counts:?}");
}

#[test]
fn json_documents_have_no_anomalies_under_faults() {
    const SEEDS: u64 = 12;
    let mut appends = 0;
    for seed in 1..=SEEDS {
        let plan = Plan::from_seed(seed, SMALL);
        let outcome = run(&plan, false);
        assert_eq!(outcome.violations, [""; 0], "seed {seed}");
        appends += outcome.counts.document_appends;
    }
    assert!(appends > 20 * SEEDS, "{appends} appends");
}

#[test]
fn jobs_and_schedules_have_no_anomalies_under_faults() {
    let counts = run_all(plans_with_workers().take(4).map(|plan| Plan { jobs: true, ..plan }));
    assert!(counts.jobs > 60 && counts.ticks > 30, "{counts:?}");
}

#[test]
fn one_plan_in_five_is_an_upgrade() {
    let plans: Vec<_> = (0..1_000).map(|seed| Plan::from_seed(seed, SMALL)).collect();
    let count_at = |level| plans.iter().filter(|plan| plan.initial_level.0 == level).count();
    assert!((750..850).contains(&count_at(FeatureLevel::NEWEST.0)));
    assert!(count_at(LAST_RELEASE.0) > 100 && [1, 3, 4].iter().all(|level| count_at(*level) > 10));
}

#[test]
fn upgrade_is_rolled_back_and_finalized_under_faults_with_every_workload() {
    let counts = run_all(plans_with_workers().take(6).map(|plan| plan.with_upgrade(LAST_RELEASE)));
    assert!(counts.downgrades > 0 && counts.finalizations > 0, "{counts:?}");
    let checked = [counts.flushes, counts.renames, counts.document_appends, counts.blocking_pops];
    assert!(checked.iter().all(|count| *count > 0), "{counts:?}");
}

#[test]
fn old_cluster_is_raised_under_faults() {
    for level in [FeatureLevel::FIRST, FeatureLevel::THIRD, FeatureLevel::FOURTH] {
        // In some runs, the faults delay the raise until they have ended.
        let plans = (1..=30).map(|seed| Plan::from_seed(seed, SMALL).with_upgrade(level));
        let raised = plans.filter(|plan| run_all(once(plan.clone())).automatic_raises > 0);
        assert_eq!(raised.take(2).count(), 2, "level {level}");
    }
}

#[test]
fn blocking_pops_deliver_each_value_once_under_faults() {
    let counts = run_all(plans_with_workers().take(10));
    assert!(counts.blocking_pops > 100 && counts.woken_pops > 20, "{counts:?}");
}

#[test]
fn two_runs_with_workers_and_far_jumps_have_the_same_trace() {
    for plan in plans_with_workers().filter(Plan::has_far_jumps).take(2) {
        let prints = [(); 2].map(|()| run(&plan, false).trace.fingerprint());
        assert_eq!(prints[0], prints[1], "seed {}", plan.seed);
    }
}

#[test]
fn nothing_expires_early_when_the_clock_of_a_leader_jumps_far_ahead() {
    let mut hits = 0;
    for plan in plans_with_workers().filter(Plan::has_far_jumps).take(6) {
        let outcome = run(&plan, false);
        assert_eq!(outcome.violations, [""; 0], "seed {}", plan.seed);
        hits += outcome.coverage.get(&("far clock jump", Role::Leader)).copied().unwrap_or(0);
    }
    assert!(hits >= 5, "{hits}");
}

#[test]
fn cluster_loses_nothing_in_a_rollback_of_one_disk_or_a_forced_recovery() {
    let plans = (1..).map(|seed| Plan::from_seed(seed, SMALL));
    let counts = run_all(plans.filter(|plan| plan.disaster.is_some()).take(16));
    assert!(counts.rollbacks >= 4 && counts.recoveries >= 4 && counts.repairs > 0, "{counts:?}");
}

#[test]
fn node_whose_disk_is_rolled_back_across_a_handover_repairs_itself() {
    // The node must receive the takeover as an entry, so the log has to outlast the run.
    let plans = (1..2_000).map(|seed| Plan {
        partitions: 4,
        log_segment_bytes: 1 << 20,
        workers: 0,
        flushes: false,
        renames: false,
        documents: false,
        ..Plan::from_seed(seed, SMALL).without_upgrade()
    });
    let is_suitable = |plan: &Plan| plan.regroups && plan.disaster == Some(Disaster::Rollback);
    let is_covered = plans.filter(is_suitable).any(|plan| {
        let outcome = run(&plan, true);
        assert_eq!(outcome.violations, [""; 0], "seed {}", plan.seed);
        outcome.trace.lines().iter().any(|line| line.contains("which this disk has lost"))
    });
    assert!(is_covered);
}

#[test]
fn every_kind_of_fault_is_planned_for_every_role() {
    let faults = (0..200).flat_map(|seed| Plan::from_seed(seed, PlanSize::default()).faults);
    let mut kinds = std::collections::BTreeSet::new();
    for planned in faults.filter(|planned| !planned.fault.is_far_jump()) {
        kinds.insert((planned.fault.kind(), planned.role));
    }

    // Read errors, clones and the two faults of forwarded requests are added to the random faults.
    assert_eq!(kinds.len(), (Fault::KINDS + 4) * Role::ALL.len());
}

/// Runs 100 nodes with 1,024 partitions and checks that no election takes place. Returns the number
/// of Raft messages per node per second.
fn run_largest_cluster(seed: u64, initial_level: FeatureLevel, faults: Vec<PlannedFault>) -> u64 {
    let plan = Plan {
        initial_members: 100,
        machines: 100,
        partitions: 1_024,
        initial_level,
        upgrade: Vec::new(),
        flushes: false,
        renames: false,
        workers: 0,
        disaster: None,
        faults,
        ..Plan::from_seed(seed, PlanSize::default())
    };
    let outcome = run(&plan, false);
    let per_second = outcome.counts.messages * 1_000_000 / outcome.duration_us / 100;
    println!("each node sent {per_second} raft messages a second; {:?}", outcome.counts);
    assert_eq!(outcome.violations, [""; 0]);
    assert_eq!((outcome.unknown(), outcome.counts.elections), (0, outcome.initial_elections));
    per_second
}

#[test]
#[ignore = "long: the largest cluster that the operator allows"]
fn new_cluster_of_100_nodes_serves_without_elections() {
    // Heartbeats and their responses amount to 5/s * 2 * 2 followers * 101 groups / 100 nodes.
    // Client traffic and startup add to that.
    assert!(run_largest_cluster(3, FeatureLevel::NEWEST, vec![AFTER_20_SECONDS]) < 3 * 20);
}

#[test]
#[ignore = "long: the largest cluster that the operator allows"]
fn upgraded_cluster_of_100_nodes_serves_without_elections() {
    // The cluster starts with 1,025 Raft groups.
    assert!(run_largest_cluster(6, FeatureLevel::FIRST, Vec::new()) < 2 * 205);
}
