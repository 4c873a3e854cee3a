//! Handover scenarios with fault sequences that the simulation's seeds rarely produce.
//!
//! Each scenario is a test in the `it` target. The `mutants` target calls it as a function instead,
//! with a deliberate bug enabled.

use std::collections::{BTreeMap, BTreeSet};

use flin_data::handover::{HandoverStep, Outcome, Ownership};
use flin_data::operation::Read;
use flin_meta::Change;
use flin_proto::peer::FreezeConfirmation;
use flin_storage::ids::{HandoverId, NodeId, ReplicaId};
use flin_storage::membership::Configuration;

use crate::test_cluster::GROUP;
use crate::test_cluster::regrouping::{HandoverTest, OTHER, OTHER_GROUP, RETIRED_TICKS};

#[cfg_attr(not(feature = "mutants"), test)]
pub fn handover_without_one_node_is_called_off_and_the_source_serves_again() {
    let mut test = HandoverTest::start();
    let (id, _) = test.freeze_without_a_follower();
    let groups = test.cluster.nodes[test.leader(OTHER_GROUP).expect("a leader")].groups.clone();
    // Read twice, because the first read may give the group a lease.
    for _ in 0..2 {
        let read = test.cluster.wait(groups.read(OTHER, vec![Read::Get { key: "n".into() }]));
        assert!(read.is_err(), "a frozen partition was read");
    }

    assert!(!test.finish(id));
    assert_eq!(test.increment(OTHER), 2);
}

#[cfg_attr(not(feature = "mutants"), test)]
pub fn groups_repeat_the_steps_that_a_recovery_has_taken_back() {
    let mut test = HandoverTest::start();
    let (id, _) = test.freeze_without_a_follower();
    // Only the meta state has retained the outcome.
    test.change(Change::FinishHandover { id, taken: true });
    let leader = test.leader(GROUP).expect("a leader");
    test.run_until(|test| {
        test.cluster.nodes[leader].ownership(GROUP).expect("a replica").lists(OTHER)
    });
    assert_eq!(test.increment(OTHER), 2);
}

#[cfg_attr(not(feature = "mutants"), test)]
pub fn node_whose_engine_has_not_flushed_the_freeze_keeps_the_log_of_the_source() {
    let mut test = HandoverTest::start();
    let node = test.merge_ahead_of_a_follower();
    (0..RETIRED_TICKS).for_each(|_| test.cluster.run_tick());
    test.crash(node);
    test.catch_up(node);
}

#[cfg_attr(not(feature = "mutants"), test)]
pub fn snapshot_waits_until_a_replica_that_has_missed_the_handover_is_removed() {
    let mut test = HandoverTest::start();
    let (id, node) = test.freeze_without_a_follower();

    // The other nodes continue without this node, as they would once its replica of the source has
    // been moved away.
    let replicas: BTreeMap<_, _> = test.cluster.nodes[node].replicas().into_iter().collect();
    let source_replica = replicas[&OTHER_GROUP].0;
    let target_replica = replicas[&GROUP].0;
    let mut report = test.cluster.nodes[node].report();
    report.confirmations =
        vec![FreezeConfirmation { handover: id.0, source_replica, target_replica }];
    test.cluster.nodes[test.leader(GROUP).expect("a leader")].apply_report(&report);
    assert!(test.finish(id));
    assert_eq!(test.increment(OTHER), 2);

    test.cluster.isolated = None;
    test.send_snapshot(node);
    let serves = |group| {
        test.cluster.nodes[node].ownership(group).expect("a replica").partitions.contains(&OTHER)
    };
    assert_eq!([OTHER_GROUP, GROUP].map(serves), [true, false], "the partition has two owners");

    test.cluster.nodes[node].set_cluster(&test.state);
    test.cluster.nodes[node].flush_if_needed();
    test.run_until(|test| test.cluster.nodes[node].ownership(OTHER_GROUP).is_none());
    test.send_snapshot(node);
    test.catch_up(node);
}

#[cfg_attr(not(feature = "mutants"), test)]
pub fn steps_that_come_late_or_twice_change_nothing() {
    let members =
        Configuration::from_voters([(ReplicaId(1), NodeId(1)), (ReplicaId(2), NodeId(2))]);
    let id = HandoverId(5);
    let partitions = BTreeSet::from([OTHER]);
    let freeze = HandoverStep::Freeze { id, target: GROUP, partitions: partitions.clone() };
    let resolve = |is_taken| HandoverStep::Resolve(Outcome { id, is_taken });
    let take = |confirmed: &[u64]| HandoverStep::TakeOver {
        id,
        partitions: partitions.clone(),
        confirmed: confirmed.iter().copied().map(ReplicaId).collect(),
    };
    let call_off = HandoverStep::CallOff { id };

    for (is_owner, steps, serves) in [
        (true, vec![freeze.clone()], false),
        (true, vec![freeze.clone(), resolve(false), freeze.clone()], true),
        (true, vec![resolve(false), freeze.clone()], true),
        (true, vec![freeze, resolve(true), resolve(false)], false),
        (false, vec![take(&[1, 2]), call_off.clone()], true),
        (false, vec![call_off, take(&[1, 2])], false),
        (false, vec![take(&[1]), take(&[1, 2])], false),
    ] {
        let first = Ownership {
            partitions: partitions.iter().copied().filter(|_| is_owner).collect(),
            ..Ownership::default()
        };
        let last = steps.iter().fold(first, |current, step| current.after(step, &members));
        assert_eq!(last.partitions.contains(&OTHER), serves, "{steps:?}");
    }
}
