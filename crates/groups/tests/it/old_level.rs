//! Tests of who leads while a cluster is below the oldest feature level that this version serves.

use flin_data::operation::Expiry;
use flin_meta::ClusterState;
use flin_storage::ids::{FeatureLevel, NodeId};

use crate::test_cluster::node::TestNode;
use crate::test_cluster::{GROUP, TestCluster};

/// The index of the node that knows the cluster to be at level 4. The other nodes stand for the
/// last release, which serves at that level. They are therefore told that the level is 5.
const UPGRADED: usize = 0;

fn start() -> TestCluster {
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let mut node = TestNode::configured(NodeId(id), 3, |deps| {
            if id > 1 {
                deps.build.feature_level = FeatureLevel::OLDEST_SERVED;
            }
        });
        if id == 1 {
            node.feature_level = FeatureLevel::FOURTH;
        }
        nodes.push(node);
    }

    assert_eq!(nodes[UPGRADED].state().preferred_leader(GROUP), Some(NodeId(1)));
    TestCluster::of(nodes, 1).0
}

/// Runs the cluster while the nodes exchange reports. Returns the number of ticks after which the
/// upgraded node led the group.
fn ticks_led_by_upgraded_node(cluster: &mut TestCluster, ticks: usize) -> usize {
    let mut led = 0;
    for _ in 0..ticks {
        for report in cluster.nodes.iter().map(TestNode::report).collect::<Vec<_>>() {
            cluster.nodes.iter().for_each(|node| node.apply_report(&report));
        }
        cluster.run_tick();
        led += usize::from(cluster.nodes[UPGRADED].leads(GROUP));
    }
    led
}

fn leader_other_than_upgraded_node(cluster: &TestCluster) -> usize {
    let mut connected = (1..3).filter(|node| cluster.isolated != Some(*node));
    connected.find(|node| cluster.nodes[*node].leads(GROUP)).expect("a leader")
}

#[test]
fn preferred_leader_is_neither_elected_nor_given_the_group() {
    let mut cluster = start();
    assert_eq!(ticks_led_by_upgraded_node(&mut cluster, 100), 0);

    cluster.isolated = Some(leader_other_than_upgraded_node(&cluster));
    assert_eq!(ticks_led_by_upgraded_node(&mut cluster, 100), 0);
    leader_other_than_upgraded_node(&cluster);
}

#[test]
fn node_with_the_longest_log_is_elected_and_passes_the_group_on() {
    let mut cluster = start();
    ticks_led_by_upgraded_node(&mut cluster, 10);
    let leader = leader_other_than_upgraded_node(&cluster);
    let lagging = 3 - leader;

    cluster.starved = Some((lagging, GROUP));
    cluster.write(leader, "key", "value", Expiry::None);
    cluster.starved = None;
    cluster.isolated = Some(leader);

    let led = ticks_led_by_upgraded_node(&mut cluster, 100);
    assert!((1..=2).contains(&led), "it led for {led} ticks");
    assert_eq!(leader_other_than_upgraded_node(&cluster), lagging);
}

#[test]
fn preferred_leader_takes_over_once_the_level_is_raised() {
    let mut cluster = start();
    ticks_led_by_upgraded_node(&mut cluster, 10);

    let node = &mut cluster.nodes[UPGRADED];
    node.feature_level = FeatureLevel::OLDEST_SERVED;
    node.set_cluster(&ClusterState { revision: 2, ..node.state() });
    assert_eq!(cluster.run_with_reports(), UPGRADED);
}
