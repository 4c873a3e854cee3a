//! Tests that a large write causes no election, and delays a necessary one by a limited time.

use flin_data::operation::Write;
use flin_groups::Input;
use flin_storage::ids::NodeId;

use crate::test_cluster::node::TIMING;
use crate::test_cluster::{GROUP, PARTITION, TICKS_MAX, TestCluster};

const ELECTION_TICKS: usize = TIMING.election_ticks as usize;
const LARGE_BYTES: usize = 9 << 20;

/// Starts a write of `bytes`, and then lets only the leader's report reach the other nodes. Returns
/// the cluster and the leader.
fn silence_leader_during_write(bytes: usize) -> (TestCluster, usize) {
    let (mut cluster, ..) = TestCluster::start();
    let leader = cluster.run_with_reports();

    cluster.isolated = Some(leader);
    let _answer = cluster.nodes[leader].write_to(PARTITION, Write::set("k", vec![b'x'; bytes]));
    cluster.settle();

    deliver_report(&cluster, leader);
    (cluster, leader)
}

fn deliver_report(cluster: &TestCluster, from: usize) {
    let report = cluster.nodes[from].report();
    cluster.nodes.iter().for_each(|node| node.apply_report(&report));
}

/// Returns the ticks until the `old` leader has stepped down, and until another node leads.
fn ticks_until_failover(
    cluster: &mut TestCluster,
    old: usize,
    delivers_reports: bool,
) -> [usize; 2] {
    let mut stepped_down = None;
    let mut replaced = None;
    for tick in 1..TICKS_MAX {
        cluster.run_tick();
        if delivers_reports {
            deliver_report(cluster, old);
        }

        if !cluster.nodes[old].leads(GROUP) {
            stepped_down.get_or_insert(tick);
        }
        if (0..3).any(|node| node != old && cluster.nodes[node].leads(GROUP)) {
            replaced.get_or_insert(tick);
        }
    }
    [stepped_down, replaced].map(|tick| tick.expect("a silent leader is replaced"))
}

#[test]
fn large_write_extends_the_timeouts_of_the_leader_and_its_followers() {
    let (mut cluster, leader) = silence_leader_during_write(1 << 20);
    let usual = ticks_until_failover(&mut cluster, leader, true);
    assert!(usual.iter().all(|ticks| *ticks <= 2 * ELECTION_TICKS), "{usual:?}");

    for delivers_reports in [true, false] {
        let (mut cluster, leader) = silence_leader_during_write(LARGE_BYTES);
        let extended = ticks_until_failover(&mut cluster, leader, delivers_reports);
        let expected = 7 * ELECTION_TICKS / 2..=5 * ELECTION_TICKS;
        assert!(extended.iter().all(|ticks| expected.contains(ticks)), "{extended:?}");
    }
}

#[test]
fn leader_whose_connections_break_during_a_large_write_is_replaced_as_early_as_usual() {
    let (mut cluster, leader) = silence_leader_during_write(LARGE_BYTES);
    for follower in (0..3).filter(|node| *node != leader) {
        cluster.nodes[follower].send(Input::Unreachable(NodeId(leader as u64 + 1)));
    }

    let [_, replaced] = ticks_until_failover(&mut cluster, leader, false);
    assert!(replaced <= 2 * ELECTION_TICKS, "{replaced}");
}

#[test]
fn leader_and_followers_are_slow_only_for_a_while_after_a_large_write() {
    let (mut cluster, ..) = TestCluster::start();
    let leader = cluster.run_with_reports();
    let slow_nodes =
        |cluster: &TestCluster| cluster.nodes.iter().filter(|node| node.report().is_slow).count();

    let _answer =
        cluster.nodes[leader].write_to(PARTITION, Write::set("k", vec![b'x'; LARGE_BYTES]));
    cluster.settle();
    assert_eq!(slow_nodes(&cluster), 3);

    cluster.run_with_reports();
    assert_eq!(cluster.run_with_reports(), leader);
    assert_eq!(slow_nodes(&cluster), 0);
}

#[test]
fn leader_is_slow_while_it_sends_a_large_entry_again() {
    let (mut cluster, ..) = TestCluster::start();
    let leader = cluster.run_with_reports();

    cluster.isolated = Some((leader + 1) % 3);
    let written = cluster.nodes[leader].write(Write::set("k", vec![b'x'; LARGE_BYTES]));
    cluster.wait(written).unwrap();
    (0..TICKS_MAX).for_each(|_| cluster.run_tick());
    assert!(!cluster.nodes[leader].report().is_slow);

    cluster.isolated = None;
    (0..ELECTION_TICKS).for_each(|_| cluster.run_tick());
    assert!(cluster.nodes[leader].report().is_slow);
}

#[test]
fn executor_gets_more_time_after_a_large_write() {
    for (bytes, timeouts) in [(1, 2), (LARGE_BYTES, 5)] {
        let (mut cluster, ..) = TestCluster::start();
        let leader = cluster.run_with_reports();
        let written = cluster.nodes[leader].write(Write::set("k", vec![b'x'; bytes]));
        cluster.wait(written).unwrap();

        cluster.nodes[leader].is_executor_paused = true;
        let _answer = cluster.nodes[leader].write(Write::set("k", "waits"));
        let ticks = (0..TICKS_MAX).position(|_| {
            cluster.run_tick();
            !cluster.nodes[leader].leads(GROUP)
        });
        assert_eq!(ticks.map(|ticks| (ticks + 2) / ELECTION_TICKS), Some(timeouts), "{ticks:?}");
    }
}
