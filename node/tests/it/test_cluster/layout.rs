//! The nodes, Raft groups and leaders that a test cluster starts with. The initial state is built
//! with the meta group's state machine.

use flin_data::command::{Committed, Content};
use flin_data::keys::GroupState;
use flin_meta::{Change, ClusterState, Genesis, GenesisMember, apply_cluster};
use flin_storage::engine::WriteBatch;
use flin_storage::ids::{ClusterId, FeatureLevel, LogIndex, NodeId, Term};

use super::{PARTITIONS, all_partitions};

pub const CLUSTER_ID: ClusterId = ClusterId(7);

/// The ID of the node that leads each partition. Partitions in the same Raft group must have the
/// same leader.
pub type Leaders = [u64; PARTITIONS as usize];

/// The initial layout of a test cluster.
#[derive(Clone, Copy)]
pub struct Layout {
    /// The number of nodes, from 1 to 3. Raft groups have three replicas if there are three nodes,
    /// and one replica otherwise.
    pub nodes: u8,
    /// Whether each partition has its own Raft group, as in an upgraded cluster.
    pub has_group_per_partition: bool,
    pub leaders: Leaders,
    pub is_formed: bool,
}

impl Layout {
    /// A new single-node cluster with all partitions in one Raft group.
    pub const ONE_NODE: Layout = Layout {
        nodes: 1,
        has_group_per_partition: false,
        leaders: [1; PARTITIONS as usize],
        is_formed: true,
    };

    /// A new three-node cluster. Node 1 leads its only Raft group.
    pub const ONE_GROUP: Layout = Layout { nodes: 3, ..Layout::ONE_NODE };

    /// A new two-node cluster. Each node is the only replica of a Raft group with four partitions.
    pub const TWO_GROUPS: Layout =
        Layout { nodes: 2, leaders: [1, 1, 1, 1, 2, 2, 2, 2], ..Layout::ONE_NODE };

    /// A three-node cluster with one Raft group per partition, so that partitions can fail or move
    /// individually. Node 1 leads all of them.
    pub const MANY_GROUPS: Layout = Layout { has_group_per_partition: true, ..Layout::ONE_GROUP };

    pub(super) fn initial_state(self) -> ClusterState {
        let member = |id: u64| GenesisMember {
            name: format!("node-{id}"),
            node_id: NodeId(id),
            peer_address: format!("node-{id}.example:6383"),
            client_address: format!("node-{id}.example:6384"),
            zone: String::new(),
        };
        let genesis = Genesis {
            cluster_id: CLUSTER_ID,
            partitions: PARTITIONS,
            replication_factor: if self.nodes < 3 { 1 } else { 3 },
            members: (1..=u64::from(self.nodes)).map(member).collect(),
        };
        let mut state = genesis.begin().expect("the genesis is valid");

        // A cluster that was formed at level 1 keeps its Raft groups when it is upgraded.
        if self.has_group_per_partition {
            state = genesis.begin_at(FeatureLevel::FIRST).expect("the genesis is valid");
            apply(&mut state, Change::ConfirmFormed { cluster_id: CLUSTER_ID });
            let prepared = state.members.keys().copied().collect();
            apply(&mut state, Change::SetFeatureLevel { level: FeatureLevel::NEWEST, prepared });
        }
        if self.is_formed {
            apply(&mut state, Change::ConfirmFormed { cluster_id: CLUSTER_ID });
        }
        let change = prefer_leaders(&state, self.leaders);
        apply(&mut state, change);
        state
    }
}

pub(super) fn prefer_leaders(state: &ClusterState, leaders: Leaders) -> Change {
    let preferred = all_partitions().zip(leaders).map(|(partition, node)| {
        let group = state.group_of(partition);
        let placed = state.replicas_of(group).iter().find(|placed| placed.node == NodeId(node));
        (group, placed.expect("the node has a replica").replica)
    });
    Change::PreferLeaders { based_on: state.revision, leaders: preferred.collect() }
}

pub(super) fn apply(state: &mut ClusterState, change: Change) {
    let entry = Committed { index: LogIndex(1), term: Term(1), content: Content::Command(change) };
    let mut group = GroupState::default();
    let mut batch = WriteBatch::default();
    let mut cluster = Some(state.clone());
    let mut results = apply_cluster(&mut group, &mut cluster, &[entry], &mut batch);
    results.remove(0).expect("the change is valid");
    *state = cluster.expect("the cluster has begun");
}
