//! What a leader logs at each feature level, and what followers make of it.

use flin_data::apply::Digest;
use flin_data::command::Command;
use flin_data::envelope::{Envelope, Section};
use flin_data::keys::{EngineKey, GroupState, Record};
use flin_data::operation::{Reply, Write};
use flin_groups::executor::replay::replay;
use flin_storage::engine::{Edit, WriteBatch};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};
use flin_storage::log::{Entry, LogEdit};

use crate::test_cluster::TestCluster;
use crate::{GROUP, PARTITION};

fn increment() -> Write {
    Write::Increment { key: "n".into(), by: 1 }
}

/// Increments a number, lets all nodes apply that, and returns the entry.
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

#[test]
fn leader_logs_bare_commands_below_level_3() {
    for level in [None, Some(FeatureLevel::FIRST), Some(FeatureLevel::SECOND)] {
        let (mut cluster, leader, _) = TestCluster::start();
        level.inspect(|level| cluster.nodes[leader].set_feature_level(*level));
        let data = log_increment(&mut cluster, leader).data;
        assert_eq!((data[0], Command::decode(data).unwrap().writes), (1, vec![increment()]));
    }
}

#[test]
fn followers_apply_sections_before_they_learn_of_level_3() {
    let (mut cluster, leader, follower) = TestCluster::start();
    log_increment(&mut cluster, leader);
    cluster.nodes[leader].set_feature_level(FeatureLevel::THIRD);
    let Envelope { level, sections, .. } =
        Envelope::decode(log_increment(&mut cluster, leader).data).unwrap();

    assert_eq!(level, FeatureLevel::THIRD);
    assert_eq!(
        sections,
        [Section::new(PARTITION, sections[0].index, sections[0].digest, &[increment()])]
    );
    assert_eq!(cluster.read(follower, "n"), Some(Reply::Bytes("2".into())));
    assert_eq!(mismatches(&cluster), [0; 3]);
}

#[test]
fn cluster_of_level_4_logs_entries_of_level_3() {
    let (mut cluster, leader, _) = TestCluster::start();
    cluster.nodes[leader].set_feature_level(FeatureLevel::FOURTH);
    assert_eq!(Envelope::level_of(&log_increment(&mut cluster, leader).data), FeatureLevel::THIRD);
}

#[test]
fn follower_that_has_diverged_counts_each_mismatch_and_answers_no_read() {
    let (mut cluster, leader, follower) = TestCluster::start();
    cluster.nodes[leader].set_feature_level(FeatureLevel::THIRD);
    log_increment(&mut cluster, leader);
    let (key, mut value) = (EngineKey::Data(b"n").to_bytes(PARTITION), Vec::new());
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
