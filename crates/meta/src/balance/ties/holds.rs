//! Tests for how ordered work holds a group.

use super::*;

#[test]
fn bulk_load_postpones_a_scale_up_for_its_own_duration_and_moves_a_partition_at_most_once() {
    let mut cluster = Loaded::held();
    assert!(cluster.summary().contains("CLIENT UNORDERED ON"), "{}", cluster.summary());
    assert_eq!(cluster.simulation.state.workload.tied(), [].into(), "backups record only ties");

    cluster.pipeline(0, 10);
    assert_eq!(cluster.run(3_000, 10), 0);
    cluster.run(1_200, 4);
    assert!(cluster.simulation.held().iter().all(|held| held.abs_diff(32) <= 1));

    // The load returns every day, and moves nothing back.
    let spread = cluster.locations();
    for hour in 0..72 {
        cluster.pipeline(if hour % 24 < 8 { 100 } else { 0 }, 100);
        cluster.run(HOUR_S, 1);
        assert_eq!(cluster.locations(), spread, "hour {hour}");
    }
}

#[test]
fn hold_never_gathers_partitions() {
    let mut cluster = Loaded::new(64, 6, 1);
    cluster.pipeline(1_000, 1_000);
    assert_eq!(cluster.run(72 * HOUR_S, 72), 0);
}

#[test]
fn ordered_work_holds_a_group_only_if_it_is_heavy_and_a_third_of_the_requests() {
    let is_held = |(ordered, operations)| {
        let mut cluster = Loaded::new(64, 3, 1);
        cluster.pipeline(ordered, operations);
        cluster.run(10, 1);
        cluster.simulation.state.workload.hold.is_some()
    };
    assert_eq!(
        [(15, 15), (16, 16), (100, 290), (100, 310)].map(is_held),
        [false, true, true, false]
    );
}

#[test]
fn hold_is_not_recorded_below_feature_level_6() {
    let mut cluster = Loaded::new(64, 3, 1);
    cluster.simulation.state.feature_level = FeatureLevel::FIFTH;
    cluster.pipeline(100, 100);
    cluster.run(10, 1);
    assert_eq!(cluster.simulation.state.workload.hold, None);
}

#[test]
fn hold_outlasts_a_long_load_by_25_hours() {
    let mut cluster = Loaded::held();
    cluster.run(72 * HOUR_S, 72);

    cluster.pipeline(0, 10);
    assert_eq!(cluster.run(24 * HOUR_S, 24), 0);
    assert!(cluster.run(3 * HOUR_S, 3) > 0);
}

#[test]
fn hold_ends_at_70_percent_disk_usage() {
    let mut cluster = Loaded::held();
    cluster.disk_bytes = 64 * GIB;
    cluster.change(0..64, |partition| partition.bytes = GIB * 71 / 100);

    cluster.run(60, 3);
    assert!(cluster.simulation.held().iter().all(|held| held.abs_diff(32) <= 1));
}

#[test]
fn saturated_leader_ends_a_hold_only_after_its_load_has_stopped() {
    let mut cluster = Loaded::held();
    cluster.pipeline(1_500, 1_500);
    assert_eq!(cluster.run(HOUR_S, 10), 0);

    cluster.pipeline(0, 1_500);
    assert!(cluster.run(60, 3) > 0);
}

#[test]
fn held_group_is_repaired_and_survives_a_scale_down() {
    let mut cluster = Loaded::held();
    cluster.simulation.change(Change::SetLost { node: NodeId(1), lost: true }).unwrap();
    cluster.run(60, 3);
    assert!(cluster.locations().iter().all(|nodes| !nodes.contains(&NodeId(1))));
    assert_eq!(cluster.groups_of(0..64), 1);

    cluster.clear_lost_members();
    cluster.scale(3);
    cluster.run(60, 3);
    let serving: BTreeSet<_> = cluster.simulation.state.serving().collect();
    assert!(cluster.locations().iter().all(|nodes| *nodes == serving));
}
