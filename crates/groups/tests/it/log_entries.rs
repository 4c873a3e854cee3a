//! Tests of what a leader logs at each feature level, and how followers apply it.

use flin_data::command::Command;
use flin_data::digest::Digest;
use flin_data::envelope::{Envelope, Section};
use flin_data::keys::{EngineKey, GroupState, Record};
use flin_data::operation::{Condition, Expiry, Reply, Write};
use flin_groups::executor::replay::replay;
use flin_groups::routing::requests::RequestError;
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::ids::{FeatureLevel, NodeId, PartitionId, Timestamp};
use flin_storage::log::{Entry, LogEdit};

use crate::query;
use crate::test_cluster::node::TestNode;
use crate::test_cluster::{GROUP, PARTITION, TestCluster};

fn increment() -> Write {
    Write::Increment { key: "n".into(), by: 1 }
}

/// Increments a counter, waits for all nodes to apply the write, and returns its log entry.
fn log_increment(cluster: &mut TestCluster, leader: usize) -> Entry {
    let written = cluster.nodes[leader].write(increment());
    cluster.wait(written).expect("the leader has a majority");
    let last = cluster.nodes[leader].log.last_index(GROUP);
    (0..5).for_each(|_| cluster.run_tick());
    let log = &cluster.nodes[leader].log;
    log.entries(GROUP, last, last.next(), u64::MAX).expect("it is in the log").remove(0)
}

fn mismatches(cluster: &TestCluster) -> Vec<u64> {
    cluster.nodes.iter().map(|node| node.metrics.digest_mismatches.get()).collect()
}

/// Returns a single node at `level` that has restarted with an entry from an earlier version in its
/// log. The entry increments `n` and sets a key that expires immediately.
fn node_with_old_entry(level: FeatureLevel) -> TestNode {
    let start = |mut node: TestNode| {
        node.feature_level = level;
        node.set_cluster(&node.state());
        node.run_seconds(3);
        node
    };
    let node = start(TestNode::member_of(NodeId(1), 1));

    let key = "brief".into();
    let value = "1".into();
    let expiry = Expiry::In(1);
    let set = Write::Set { key, value, expiry, condition: Condition::Always, return_old: false };
    let data = Command { stamp: Timestamp(1), writes: vec![increment(), set] }.encode();
    let last = last_entry(&node);
    let entries = vec![Entry { index: last.index.next(), data, ..last }];
    node.log.write(&[LogEdit::Append { group: GROUP, entries }]).expect("it follows the last one");

    start(TestNode::with(NodeId(1), 1, node.log.clone(), node.engine.clone()))
}

fn last_entry(node: &TestNode) -> Entry {
    let last = node.log.last_index(GROUP);
    node.log.entries(GROUP, last, last.next(), u64::MAX).expect("it is in the log").remove(0)
}

fn has_row(node: &TestNode, key: &[u8]) -> bool {
    node.engine.get(&EngineKey::Data(key).to_bytes(PARTITION)).expect("it is readable").is_some()
}

#[test]
fn leader_below_the_served_level_applies_old_entries_and_logs_neither_writes_nor_expiry() {
    for level in 1..FeatureLevel::OLDEST_SERVED.0 {
        let mut node = node_with_old_entry(FeatureLevel(level));
        assert!(node.leads(GROUP));
        assert_eq!(query(&mut node, increment()), Err(RequestError::NotLeader { leader: None }));

        node.run_seconds(10);
        assert!(has_row(&node, b"n") && has_row(&node, b"brief"));
        assert!(last_entry(&node).data.is_empty(), "the last entry is the one from the election");
    }
}

#[test]
fn leader_continues_from_old_entries_once_the_level_is_raised() {
    let mut node = node_with_old_entry(FeatureLevel::SECOND);
    node.set_feature_level(FeatureLevel::NEWEST);
    node.run_seconds(10);
    assert!(!has_row(&node, b"brief"), "it has expired");
    assert_eq!(Envelope::level_of(&last_entry(&node).data), FeatureLevel::NEWEST_DATA_LEVEL);
    assert_eq!(query(&mut node, increment()), Ok(Reply::Int(2)));
}

#[test]
fn followers_apply_sections_before_they_learn_of_their_level() {
    let node = |id| {
        let mut node = TestNode::member_of(NodeId(id), 3);
        node.feature_level = FeatureLevel::SECOND;
        node
    };
    let (mut cluster, leader, follower) = TestCluster::of((1..=3).map(node).collect(), 1);

    cluster.nodes[leader].set_feature_level(FeatureLevel::OLDEST_SERVED);
    log_increment(&mut cluster, leader);
    let Envelope { level, sections, .. } =
        Envelope::decode(log_increment(&mut cluster, leader).data).unwrap();

    assert_eq!(level, FeatureLevel::OLDEST_SERVED);
    assert_eq!(
        sections,
        [Section::new(PARTITION, sections[0].index, sections[0].digest, &[increment()])]
    );
    (0..3).for_each(|_| cluster.run_tick());
    let row = cluster.nodes[follower].engine.get(&EngineKey::Data(b"n").to_bytes(PARTITION));
    assert_eq!(Record::parse(&row.unwrap().unwrap()).unwrap().value, "2");
    assert_eq!(mismatches(&cluster), [0; 3]);
}

#[test]
fn leader_whose_group_has_newer_entries_logs_nothing_while_it_knows_only_an_older_level() {
    let mut node = node_with_old_entry(FeatureLevel::NEWEST);
    assert_eq!(query(&mut node, increment()), Ok(Reply::Int(2)));

    let mut node = TestNode::with(NodeId(1), 1, node.log.clone(), node.engine.clone());
    node.feature_level = FeatureLevel::FOURTH;
    node.set_cluster(&node.state());
    node.run_seconds(3);
    assert!(node.leads(GROUP));
    assert_eq!(query(&mut node, increment()), Err(RequestError::NotLeader { leader: None }));
}

#[test]
fn follower_that_has_diverged_counts_each_mismatch_and_answers_no_read() {
    let (mut cluster, leader, follower) = TestCluster::start();
    log_increment(&mut cluster, leader);
    let key = EngineKey::Data(b"n").to_bytes(PARTITION);
    let mut value = Vec::new();
    Record::string(None, "7").write(&mut value);
    let edits = vec![Edit::Put { key, value: value.into() }];
    cluster.nodes[follower].engine.write(WriteBatch { edits }).unwrap();

    (0..2).for_each(|_| drop(log_increment(&mut cluster, leader)));
    let mut expected = [0; 3];
    expected[follower] = 2;
    assert_eq!(mismatches(&cluster), expected);
    assert_eq!(cluster.read(follower, "n"), None);
}

#[test]
fn section_of_a_partition_that_the_group_does_not_own_is_fatal() {
    let (mut cluster, leader, _) = TestCluster::start();
    let last = log_increment(&mut cluster, leader);

    let sections = [0, 5]
        .map(|id| Section::new(PartitionId(id), last.index.next(), Digest(0), &[increment()]))
        .into();
    let data =
        Envelope { level: FeatureLevel::THIRD, stamp: Timestamp(1), sections, step: None }.encode();
    let entries = vec![Entry { index: last.index.next(), data, ..last }];
    let node = &cluster.nodes[leader];
    node.log.write(&[LogEdit::Append { group: GROUP, entries }]).unwrap();

    let state = GroupState::load(&*node.engine, GROUP).unwrap().unwrap();
    let error = replay(&node.engine, &*node.log, GROUP, state).unwrap_err().to_string();
    assert!(error.ends_with("a section of partition 5, which its group does not own"), "{error}");
}
