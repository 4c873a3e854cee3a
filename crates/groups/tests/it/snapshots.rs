//! Tests of how snapshot transfers start, end and are reported. The tests act as the network.

use std::time::Duration;

use flin_data::operation::{Expiry, Reply, Write};
use flin_groups::Input;
use flin_groups::routing::requests::RequestError;
use flin_proto::peer::{LeaderReport, TransferReport};
use flin_storage::ids::GroupId;
use tokio::sync::oneshot;

use crate::catch_up::{assert_catches_up, cluster_with_lag};
use crate::test_cluster::node::LOG_BUDGET_BYTES;
use crate::test_cluster::transfers::{await_transfer, deliver, report, stage};
use crate::test_cluster::{GROUP, PARTITION, TestCluster};

fn run_seconds(cluster: &mut TestCluster, seconds: u64) {
    (0..10 * seconds).for_each(|_| cluster.run_tick());
}

/// Returns what `leader` reports to its peers about the transfers of [`GROUP`].
fn reports(cluster: &TestCluster, leader: usize) -> Vec<TransferReport> {
    let led = cluster.nodes[leader].report().groups.into_iter();
    led.filter(|led| led.group == u32::from(GROUP.0)).flat_map(|led| led.transfers).collect()
}

#[test]
fn transfer_stops_with_its_term_and_its_report_does_not_stop_the_next_one() {
    let (mut cluster, leader, follower) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
    let first = await_transfer(&mut cluster, leader);
    cluster.step_down(leader, false);
    run_seconds(&mut cluster, 1);
    assert!(first.cancel.is_cancelled());

    let deputy = (leader + 2) % 3;
    cluster.step_down(leader, true);
    cluster.step_down(deputy, false);
    let second = await_transfer(&mut cluster, leader);
    report(&mut cluster, leader, &first, Err("another connection replaced this one"));
    run_seconds(&mut cluster, 20);
    assert!(cluster.nodes[leader].take_snapshot().is_none() && !second.cancel.is_cancelled());

    deliver(&mut cluster, &second, leader, follower);
    assert_catches_up(&mut cluster, leader, follower);
    assert_eq!(reports(&cluster, leader), []);
}

#[test]
fn snapshot_message_without_its_data_is_dropped() {
    let (mut cluster, leader, follower) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
    let transfer = await_transfer(&mut cluster, leader);
    cluster.nodes[follower].send(Input::Messages(vec![transfer.message.clone()]));
    run_seconds(&mut cluster, 1);

    deliver(&mut cluster, &transfer, leader, follower);
    assert_catches_up(&mut cluster, leader, follower);
}

#[test]
fn failed_or_ignored_attempts_are_retried_with_backoff() {
    for result in [Err("no room"), Ok(())] {
        let (mut cluster, leader, _) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
        let mut transfer = await_transfer(&mut cluster, leader);
        let delays = [(); 9].map(|()| {
            let failed_at = cluster.elapsed;
            report(&mut cluster, leader, &transfer, result);
            transfer = await_transfer(&mut cluster, leader);
            (cluster.elapsed - failed_at).as_secs()
        });
        assert_eq!(delays, [0, 0, 1, 2, 4, 8, 16, 16, 16]);
    }
}

#[test]
fn transfer_that_keeps_failing_at_the_same_point_is_stalled_with_its_last_error() {
    let (mut cluster, leader, _) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
    for _ in 0..8 {
        let transfer = await_transfer(&mut cluster, leader);
        for _ in 0..3 {
            transfer.meter.add_acknowledged(1 << 20, false);
            run_seconds(&mut cluster, 1);
        }
        report(&mut cluster, leader, &transfer, Err("no room"));
    }
    let [report] = &reports(&cluster, leader)[..] else { panic!("one follower is behind") };
    assert!(report.stalled_seconds >= 30 && report.problem == "no room", "{report:?}");
}

#[test]
fn receiver_at_one_megabyte_per_second_is_slow_but_not_stalled() {
    // If the sender never waits, then it is the sender that limits the rate.
    for (waited, is_slow) in [(Duration::from_secs(1), true), (Duration::ZERO, false)] {
        let (mut cluster, leader, _) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
        let transfer = await_transfer(&mut cluster, leader);
        for _ in 0..400 {
            transfer.meter.add_acknowledged(100_000, false);
            transfer.meter.add_waited(waited / 10);
            cluster.run_tick();
        }

        let [report] = &reports(&cluster, leader)[..] else { panic!("one follower is behind") };
        let seen = (report.is_slow, report.bytes_per_second, report.stalled_seconds);
        assert_eq!(seen, (is_slow, 1_000_000, 0));
    }
}

#[test]
fn other_groups_continue_while_a_snapshot_is_installed_and_then_acknowledged() {
    let (mut cluster, leader, follower) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
    let transfer = await_transfer(&mut cluster, leader);
    let (message, content) = stage(&transfer, &cluster.nodes[leader], &cluster.nodes[follower]);
    let (done, mut decided) = oneshot::channel();
    let node = &mut cluster.nodes[follower];
    let last = node.log.last_index(GROUP);
    let replicas = node.replicas();
    node.is_installer_paused = true;
    node.send(Input::Staged { message, content, done });
    node.run_seconds(3);

    let sent = node.take_messages().into_iter().flat_map(|(_, messages)| messages);
    assert_eq!(sent.filter(|message| message.group == GROUP).count(), 0);
    assert_eq!((node.log.last_index(GROUP), node.replicas()), (last, replicas));

    // A new meta group leader writes an entry, which the follower's executor applies.
    run_seconds(&mut cluster, 3);
    let applied = cluster.nodes[follower].metrics.entries_applied.get();
    let meta = cluster.nodes.iter().position(|node| node.leads(GroupId::META)).expect("a leader");
    cluster.step_down(meta, false);
    run_seconds(&mut cluster, 1);
    cluster.step_down(meta, true);
    assert!(cluster.nodes[follower].metrics.entries_applied.get() > applied);
    assert_eq!(decided.try_recv(), Err(oneshot::error::TryRecvError::Empty));

    cluster.nodes[follower].is_installer_paused = false;
    assert_catches_up(&mut cluster, leader, follower);
    assert_eq!(decided.try_recv(), Ok(()));
}

#[test]
fn transfer_is_cancelled_when_an_earlier_one_turns_out_to_have_been_installed() {
    let (mut cluster, leader, follower) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
    let first = await_transfer(&mut cluster, leader);
    let (message, content) = stage(&first, &cluster.nodes[leader], &cluster.nodes[follower]);
    report(&mut cluster, leader, &first, Err("it did not decide in time"));
    cluster.write(leader, "a", "2", Expiry::None);
    let second = await_transfer(&mut cluster, leader);

    cluster.nodes[follower].send(Input::Staged { message, content, done: oneshot::channel().0 });
    assert_catches_up(&mut cluster, leader, follower);
    assert!(second.cancel.is_cancelled());
    let written = cluster.nodes[leader].write(Write::set("a", "3"));
    assert_eq!(cluster.wait(written), Ok(Reply::Ok));
}

#[test]
fn full_disk_of_a_follower_stops_writes_only_once_it_has_its_snapshot() {
    let (mut cluster, leader, follower) = cluster_with_lag(3 * LOG_BUDGET_BYTES);
    let transfer = await_transfer(&mut cluster, leader);
    let write_beside_full_disk = |cluster: &mut TestCluster| {
        run_seconds(cluster, 3);
        let report = cluster.nodes[follower].report();
        let full = LeaderReport { disk_total_bytes: 1 << 30, disk_is_short: true, ..report };
        cluster.nodes[leader].apply_report(&full);
        let groups = cluster.nodes[leader].groups.clone();
        cluster.wait(groups.write(PARTITION, vec![Write::set("a", "2")]))
    };
    assert_eq!(write_beside_full_disk(&mut cluster), Ok(vec![Reply::Ok]));

    deliver(&mut cluster, &transfer, leader, follower);
    assert!(matches!(write_beside_full_disk(&mut cluster), Err(RequestError::NoSpace(_))));
}
