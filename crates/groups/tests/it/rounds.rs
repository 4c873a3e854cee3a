//! Tests of how much one round of the Raft worker writes to the log.

use flin_data::operation::{Reply, Write};
use flin_groups::Input;
use flin_storage::ids::{NodeId, PartitionId};

use crate::test_cluster::node::{TestNode, poll};

/// A round is full at four times this size. That is more than one of the test's values but less
/// than two.
const WRITE_BYTES_MAX: u64 = 16 << 10;
/// A write of this size does not count as large, so the executor does not hold any of the writes
/// back.
const VALUE_BYTES: usize = 40 << 10;

#[test]
fn full_round_leaves_the_other_groups_to_the_next_round() {
    let mut node =
        TestNode::configured(NodeId(1), 1, |deps| deps.write_bytes_max = WRITE_BYTES_MAX);
    node.genesis.partitions = 3;
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);

    let partitions = [0, 1, 2].map(PartitionId);
    let groups = partitions.map(|partition| node.state().group_of(partition));
    let before = groups.map(|group| node.log.last_index(group));
    let new_entries = |node: &TestNode| -> [u64; 3] {
        std::array::from_fn(|at| node.log.last_index(groups[at]).0 - before[at].0)
    };
    let write = Write::set("k", vec![b'x'; VALUE_BYTES]);
    let mut answers = partitions.map(|partition| node.write_to(partition, write.clone()));

    // Each turn runs one round. The clock is stopped, so the skipped group cannot be woken by a
    // tick.
    node.turn();
    assert_eq!(new_entries(&node), [1, 1, 0]);
    node.turn();
    assert_eq!(new_entries(&node), [1, 1, 1]);

    node.turn();
    for answer in &mut answers {
        assert_eq!(poll(answer), Some(Ok(Reply::Ok)));
    }
}
