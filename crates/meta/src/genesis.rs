//! Defines the genesis, which holds a cluster's initial members and settings. Every member reads
//! the same genesis from the bootstrap file.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::apply::groups::create_first;
use crate::state::first_handover_id;
use crate::{
    ClusterState, DataGroups, FIRST_POST_GENESIS_GROUP, Member, MemberState, MoveTotals, Placement,
    RebalanceSettings, Regrouped, Workload, legacy,
};
use flin_data::partitioner::KeyFamilies;
use flin_data::slot::PARTITIONS_MAX;
use flin_storage::ids::{ClusterId, FeatureLevel, NodeId, ReplicaId};

/// The maximum number of members that a cluster can start with.
pub const MEMBERS_MAX: usize = 1_000;

/// The allowed replication factors. They are odd, because an even number of replicas tolerates no
/// more failures than the next lower odd number.
pub(super) const REPLICATION_FACTORS: [u8; 3] = [1, 3, 5];

/// The initial members and settings of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Genesis {
    /// The new cluster's id.
    pub cluster_id: ClusterId,
    /// The number of partitions, from 1 to 1024.
    pub partitions: u16,
    /// The number of replicas per group, which must be 1, 3 or 5 and at most the number of members.
    pub replication_factor: u8,
    /// The initial members. The first `replication_factor` of them host the meta group.
    pub members: Vec<GenesisMember>,
}

/// One of a cluster's initial members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GenesisMember {
    /// The member's unique name.
    pub name: String,
    /// The member's unique id, which must not be zero.
    pub node_id: NodeId,
    /// The `host:port` address that other nodes use to reach the member.
    pub peer_address: String,
    /// The `host:port` address that cluster-aware clients use to reach the member.
    pub client_address: String,
    /// The member's failure zone, or an empty string if the zone is unknown.
    #[serde(default)]
    pub zone: String,
}

/// The reason why a genesis is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum BadGenesis {
    /// The number of partitions is out of range.
    #[error("partitions must be from 1 to {PARTITIONS_MAX}, not {0}")]
    Partitions(u16),
    /// The replication factor is not 1, 3 or 5.
    #[error("replicationFactor must be 1, 3 or 5, not {0}")]
    ReplicationFactor(u8),
    /// There are fewer members than the replication factor requires.
    #[error("replicationFactor {replication_factor} needs as many members, there are {members}")]
    TooFewMembers { replication_factor: u8, members: usize },
    /// There are too many members.
    #[error("at most {MEMBERS_MAX} members, not {0}")]
    TooManyMembers(usize),
    /// A member has no name.
    #[error("node {0} has no name")]
    NoName(NodeId),
    /// Two members have the same name.
    #[error("two members are named `{0}`")]
    NameTwice(String),
    /// A node id is zero, or is the maximum value and would leave no id for the next node.
    #[error("`{name}` cannot have node id {node_id}")]
    NodeId { name: String, node_id: NodeId },
    /// Two members have the same node id.
    #[error("two members have node id {0}")]
    NodeIdTwice(NodeId),
    /// An address is not of the form `host:port`.
    #[error("`{address}` of `{name}` is not an address, `host:port`")]
    Address { name: String, address: String },
    /// Two members have the same address.
    #[error("two members have the address `{0}`")]
    AddressTwice(String),
}

impl Genesis {
    /// Validates the genesis, to ensure that [`Genesis::begin`] produces a working cluster.
    ///
    /// # Errors
    /// Returns the first rule that the genesis violates.
    pub fn validate(&self) -> Result<(), BadGenesis> {
        if !(1..=PARTITIONS_MAX).contains(&self.partitions) {
            return Err(BadGenesis::Partitions(self.partitions));
        }

        let replication_factor = self.replication_factor;
        if !REPLICATION_FACTORS.contains(&replication_factor) {
            return Err(BadGenesis::ReplicationFactor(replication_factor));
        }

        let members = self.members.len();
        if members < usize::from(replication_factor) {
            return Err(BadGenesis::TooFewMembers { replication_factor, members });
        }
        if members > MEMBERS_MAX {
            return Err(BadGenesis::TooManyMembers(members));
        }

        check_members(&self.members)
    }

    /// Returns the initial state of a cluster that is founded at the newest feature level.
    ///
    /// # Errors
    /// Fails if [`Genesis::validate`] fails.
    pub fn begin(&self) -> Result<ClusterState, BadGenesis> {
        self.begin_at(FeatureLevel::NEWEST)
    }

    /// Returns the initial state, at revision 1, of a cluster that is founded at `level`. The same
    /// genesis and level produce the same state on every node, regardless of the node's version.
    ///
    /// Versions before level 6 founded every cluster at level 1, with one Raft group per partition.
    /// Any `level` below 6 yields that state.
    ///
    /// # Errors
    /// Fails if [`Genesis::validate`] fails.
    pub fn begin_at(&self, level: FeatureLevel) -> Result<ClusterState, BadGenesis> {
        self.validate()?;

        let mut cluster = self.state_without_data_groups();
        if level >= FeatureLevel::SIXTH {
            cluster.feature_level = level;
            create_first(&mut cluster);
        } else {
            legacy::create_group_per_partition(&mut cluster, self);
        }
        Ok(cluster)
    }

    fn state_without_data_groups(&self) -> ClusterState {
        let mut meta = Vec::new();
        for (id, member) in (1..=u64::from(self.replication_factor)).zip(&self.members) {
            meta.push(Placement { replica: ReplicaId(id), node: member.node_id });
        }

        // The ids of one group per partition are reserved in every cluster, because
        // `ClusterState::initial_replica_state` derives the meta group's first replicas from them.
        let reserved_ids = u64::from(self.replication_factor) * (1 + u64::from(self.partitions));
        let next_replica_id = ReplicaId(1 + reserved_ids);

        let next_node_id =
            self.members.iter().map(|member| member.node_id.0).max().unwrap_or(0) + 1;
        ClusterState {
            cluster_id: self.cluster_id,
            founding_nonce: 0,
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            formed: false,
            revision: 1,
            members: self.members.iter().map(|m| (m.node_id, m.to_member())).collect(),
            next_node_id: NodeId(next_node_id),
            next_replica_id,
            placement: DataGroups::unowned(self.partitions),
            meta,
            first_later_replica: next_replica_id,
            begun_anew: BTreeMap::new(),
            known: BTreeMap::new(),
            jobs: BTreeMap::new(),
            next_job_id: 1,
            users: Default::default(),
            rebalance: RebalanceSettings::default(),
            moved: MoveTotals::default(),
            feature_level: FeatureLevel::FIRST,
            next_group_id: FIRST_POST_GENESIS_GROUP,
            handovers: BTreeMap::new(),
            next_handover_id: first_handover_id(),
            raft_groups: None,
            regrouped: Regrouped::default(),
            backup_id: None,
            key_families: KeyFamilies::default(),
            has_unconfirmed_families: false,
            workload: Workload::default(),
            scale_up: None,
        }
    }
}

impl GenesisMember {
    fn to_member(&self) -> Member {
        Member {
            name: self.name.clone(),
            peer_address: self.peer_address.clone(),
            client_address: self.client_address.clone(),
            zone: self.zone.clone(),
            nonce: String::new(),
            state: MemberState::Serving,
        }
    }
}

/// Returns whether `address` has the form `host:port`, with a non-empty host and a non-zero port.
pub(super) fn is_address(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0)
}

/// Checks that the members' names, ids and addresses are valid and unique.
fn check_members(members: &[GenesisMember]) -> Result<(), BadGenesis> {
    let mut names = BTreeSet::new();
    let mut ids = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for member in members {
        let name = &member.name;
        if name.is_empty() {
            return Err(BadGenesis::NoName(member.node_id));
        }
        if !names.insert(name) {
            return Err(BadGenesis::NameTwice(name.clone()));
        }

        if member.node_id.0 == 0 || member.node_id.0 == u64::MAX {
            return Err(BadGenesis::NodeId { name: name.clone(), node_id: member.node_id });
        }
        if !ids.insert(member.node_id) {
            return Err(BadGenesis::NodeIdTwice(member.node_id));
        }

        for address in [&member.peer_address, &member.client_address] {
            if !is_address(address) {
                return Err(BadGenesis::Address { name: name.clone(), address: address.clone() });
            }
            if !addresses.insert(address) {
                return Err(BadGenesis::AddressTwice(address.clone()));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Change;
    use crate::apply::tests::run;

    /// Returns a genesis in which member `i` is in zone `zones[i]`.
    pub fn genesis(partitions: u16, replication_factor: u8, zones: &[&str]) -> Genesis {
        let members = zones.iter().zip(1_u64..).map(|(zone, id)| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:6383"),
            client_address: format!("n{id}:6384"),
            zone: (*zone).to_owned(),
        });
        let cluster_id = ClusterId(0xC0FFEE);
        Genesis { cluster_id, partitions, replication_factor, members: members.collect() }
    }

    #[test]
    fn valid_genesis_creates_a_cluster_that_is_not_yet_formed() {
        let state = genesis(64, 3, &[""; 4]).begin().expect("valid");
        assert!(!state.formed);
        assert_eq!((state.revision, state.next_node_id), (1, NodeId(5)));
        assert_eq!(state.feature_level, FeatureLevel::NEWEST);
        let meta: Vec<_> = state.meta.iter().map(|p| (p.replica.0, p.node.0)).collect();
        assert_eq!(meta, [(1, 1), (2, 2), (3, 3)]);
    }

    #[test]
    fn replica_ids_are_never_shared() {
        for level in [FeatureLevel::FIRST, FeatureLevel::NEWEST] {
            let state = genesis(100, 3, &["a", "b", "c", "a"]).begin_at(level).expect("valid");
            let all = state.groups().flat_map(|group| state.replicas_of(group));
            let ids: BTreeSet<_> = all.map(|placement| placement.replica).collect();
            assert_eq!(ids.len(), 3 * state.groups().count());
            assert!(ids.iter().all(|id| *id < state.next_replica_id));
        }
    }

    #[test]
    fn three_nodes_are_founded_with_one_data_group_whose_replicas_can_start() {
        let state = genesis(64, 3, &[""; 3]).begin().expect("valid");
        assert_eq!(state.data_groups().collect::<Vec<_>>(), [FIRST_POST_GENESIS_GROUP]);
        assert_eq!(state.partitions_of(FIRST_POST_GENESIS_GROUP).len(), 64);

        for group in state.groups() {
            for placed in state.replicas_of(group) {
                assert!(state.initial_replica_state(group, placed.replica).is_some(), "{placed:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn new_cluster_has_the_groups_that_an_older_one_had_once_it_was_formed(
            partitions in 1_u16..200,
            factor in prop::sample::select(vec![1_u8, 3, 5]),
            zones in prop::collection::vec(prop::sample::select(vec!["", "a", "b", "c"]), 5..14),
        ) {
            let genesis = genesis(partitions, factor, &zones);
            let mut older = genesis.begin_at(FeatureLevel::FIRST).unwrap();
            let prepared = older.members.keys().copied().collect();
            run(&mut older, Change::SetFeatureLevel { level: FeatureLevel::NEWEST, prepared })
                .unwrap();

            prop_assert_eq!(genesis.begin().unwrap(), ClusterState { revision: 1, ..older });
        }
    }

    #[test]
    fn each_violated_rule_is_reported() {
        let broken = |change: fn(&mut Genesis)| {
            let mut genesis = genesis(64, 3, &[""; 3]);
            change(&mut genesis);
            genesis.validate().expect_err("broken").to_string()
        };
        assert_eq!(broken(|g| g.partitions = 0), "partitions must be from 1 to 1024, not 0");
        assert_eq!(broken(|g| g.partitions = 1025), "partitions must be from 1 to 1024, not 1025");
        assert_eq!(
            broken(|g| g.replication_factor = 2),
            "replicationFactor must be 1, 3 or 5, not 2"
        );
        assert_eq!(
            broken(|g| g.replication_factor = 5),
            "replicationFactor 5 needs as many members, there are 3"
        );
        assert_eq!(broken(|g| g.members[1].name = "n1".into()), "two members are named `n1`");
        assert_eq!(broken(|g| g.members[1].name.clear()), "node 2 has no name");
        assert_eq!(broken(|g| g.members[1].node_id = NodeId(3)), "two members have node id 3");
        assert_eq!(broken(|g| g.members[1].node_id = NodeId(0)), "`n2` cannot have node id 0");
        assert_eq!(
            broken(|g| g.members[1].peer_address = "n2".into()),
            "`n2` of `n2` is not an address, `host:port`"
        );
        assert_eq!(
            broken(|g| g.members[1].peer_address = "n1:6383".into()),
            "two members have the address `n1:6383`"
        );
    }

    #[test]
    fn the_bootstrap_file_of_the_operator_is_a_genesis() {
        let json = r#"{"clusterId":"00000000-0000-0000-0000-000000c0ffee","partitions":64,
            "replicationFactor":1,"phase":"Forming","members":[{"name":"demo-0","nodeId":1,
            "peerAddress":"demo-0.demo-nodes.flin.svc.cluster.local:6383",
            "clientAddress":"demo-0.demo-nodes.flin.svc.cluster.local:6384","zone":""}]}"#;
        let genesis: Genesis = serde_json::from_str(json).expect("parses");
        assert_eq!(genesis.validate(), Ok(()));
    }
}
