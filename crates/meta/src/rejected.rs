//! Defines the reasons for rejecting a cluster change. Each message includes the relevant values
//! and, where possible, a remedy.
//!
//! Messages refer to members in the form `node 2`, which
//! [`with_node_names`](super::ClusterState::with_node_names) replaces with the member's name for
//! users.

use crate::{BadGenesis, MEMBERS_MAX, MOVES_MAX, USERS_BYTES_MAX};
use flin_data::partitioner::KeyFamilies;
use flin_storage::ids::{ClusterId, FeatureLevel, GroupId, NodeId, PartitionId, ReplicaId};

/// The reason why a change was rejected and had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum Rejected {
    /// The cluster has not been created yet.
    #[error("the cluster is not begun")]
    NotBegun,
    /// The bootstrap has not been recorded as complete.
    #[error("the cluster is not formed yet: ask again once it serves clients")]
    NotFormed,
    /// The cluster was already created from a different genesis.
    #[error("cluster {0} has begun already, with another genesis")]
    BegunOtherwise(ClusterId),
    /// The genesis is invalid.
    #[error(transparent)]
    BadGenesis(#[from] BadGenesis),
    /// The change was intended for a different cluster.
    #[error("this is cluster {actual}, not {expected}")]
    OtherCluster { expected: ClusterId, actual: ClusterId },
    /// There is no such member.
    #[error("node {0} is no member")]
    UnknownMember(NodeId),
    /// An address is not of the form `host:port`.
    #[error("`{0}` is not an address, `host:port`")]
    BadAddress(String),
    /// A serving member already uses the address.
    #[error("`{address}` is the address of node {node} already: each node needs its own")]
    AddressTaken { address: String, node: NodeId },
    /// A name is empty or too long, or contains spaces or control characters.
    #[error("`{0}` is no name: from 1 to 253 characters, without spaces or control characters")]
    BadName(String),
    /// A zone is too long, or contains spaces or control characters.
    #[error("`{0}` is no zone: at most 253 characters, without spaces or control characters")]
    BadZone(String),
    /// A nonce is not a UUID.
    #[error("`{0}` is no nonce: a UUID, 8-4-4-4-12 hexadecimal digits")]
    BadNonce(String),
    /// The cluster already has the maximum number of members.
    #[error("the cluster has {MEMBERS_MAX} members, the most there can be: remove one first")]
    TooManyMembers,
    /// There would be fewer serving members than the replication factor requires.
    #[error(
        "{serving} nodes would serve, and replicationFactor {replication_factor} needs as many: it \
         takes {} more, or a lower replicationFactor",
        usize::from(*replication_factor).saturating_sub(*serving)
    )]
    TooFewServing {
        /// The number of serving members that would remain.
        serving: usize,
        /// The current or requested number of replicas per group.
        replication_factor: u8,
    },
    /// The member to be removed still hosts replicas.
    #[error("node {node} holds {replicas} replicas: drain it and wait until it holds none")]
    HoldsReplicas {
        /// The member to be removed.
        node: NodeId,
        /// The number of replicas on the member, including the meta group's replica and any that
        /// are being added or removed.
        replicas: u32,
    },
    /// The member to be removed is still serving, so replicas could be moved to it at any time.
    #[error("node {0} serves: drain it before it is removed")]
    StillServing(NodeId),
    /// The member is draining, lost or replaced.
    #[error("node {0} does not serve: no replica or leadership goes there")]
    NotServing(NodeId),
    /// The plan is based on a different revision of the state.
    #[error("planned for revision {based_on}, the cluster is at {actual}: plan anew")]
    Stale { based_on: u64, actual: u64 },
    /// Rebalancing is paused, so no new moves may start.
    #[error("moves are paused")]
    Paused,
    /// There would be more concurrent moves than the settings allow.
    #[error("{moves} moves at a time are more than {max}")]
    TooManyMoves {
        /// The resulting number of moves, including the ones that are already running.
        moves: usize,
        /// The maximum number of concurrent moves.
        max: u32,
    },
    /// There is no such group.
    #[error("there is no group {0}")]
    UnknownGroup(GroupId),
    /// The group is already being moved, or appears twice in the change.
    #[error("group {0} can only be moved once at a time")]
    GroupMoves(GroupId),
    /// The move neither adds nor removes a replica.
    #[error("the move of group {0} neither adds nor removes a replica")]
    EmptyMove(GroupId),
    /// The target node already hosts a replica of the group.
    #[error("node {node} holds a replica of group {group} already")]
    HeldAlready { group: GroupId, node: NodeId },
    /// The replica does not belong to the group.
    #[error("group {group} has no replica {replica}")]
    UnknownReplica { group: GroupId, replica: ReplicaId },
    /// The move would take the group's replica count further from the replication factor.
    #[error(
        "group {group} would have {replicas} replicas, replicationFactor is {replication_factor}"
    )]
    ReplicaCount { group: GroupId, replicas: usize, replication_factor: u8 },
    /// A group that is to be recreated empty still has a replica on a node that is not gone.
    #[error(
        "node {node} holds a replica of group {group}: it must not begin anew. If that replica has \
         discarded its data for a snapshot, stop the node and name it as lost too"
    )]
    StillHeld { group: GroupId, node: NodeId },
    /// The replication factor is not 1, 3 or 5.
    #[error("replicationFactor must be 1, 3 or 5, not {0}")]
    BadReplicationFactor(u8),
    /// The requested limit on concurrent moves is out of range.
    #[error("the moves at a time must be from 1 to {MOVES_MAX}, not {0}")]
    BadMaxMoves(u32),
    /// The joining node does not support the cluster's feature level.
    #[error(
        "the cluster uses feature level {needed}, and the node knows {known}: start it with Flin \
         {} or later",
        needed.version().unwrap_or("of a newer version")
    )]
    TooOld { known: FeatureLevel, needed: FeatureLevel },
    /// A member has not recorded the new feature level in its data directory.
    #[error("node {node} is not prepared for feature level {level}: try again")]
    NotPrepared { node: NodeId, level: FeatureLevel },
    /// The user was modified after the change was proposed.
    #[error("the user was changed at the same time: try again")]
    UserChanged,
    /// The users and their rules would exceed the size limit.
    #[error("the rules of all users can have at most {USERS_BYTES_MAX} bytes: delete users first")]
    TooManyUsers,
    /// The change requires a feature level that the cluster has not reached.
    #[error(
        "this needs feature level {needed}, the cluster uses {actual}: finalize the upgrade first"
    )]
    LevelTooLow { needed: FeatureLevel, actual: FeatureLevel },
    /// The group is already taking part in a handover, or appears twice in the change.
    #[error("group {0} is being split or merged: wait until that has ended")]
    GroupHandsOver(GroupId),
    /// The handover has no partitions.
    #[error("the hand-over from group {0} names no partition")]
    EmptyHandover(GroupId),
    /// The source group does not own one of the handover's partitions.
    #[error("group {group} does not own partition {partition}")]
    NotOwner { group: GroupId, partition: PartitionId },
    /// A split would give all partitions to the new group.
    #[error("a split of group {0} must leave it a partition")]
    SplitTakesAll(GroupId),
    /// The groups are on different nodes. A handover copies no rows, so both groups must be on the
    /// same nodes.
    #[error("groups {group} and {target} are on different nodes: move their replicas first")]
    DifferentNodes { group: GroupId, target: GroupId },
    /// There are no group ids left, since they are never reused.
    #[error("the ids for new groups are used up: restore a backup into a new cluster")]
    NoGroupIds,
    /// The requested number of groups is zero or exceeds the number of partitions.
    #[error(
        "raftGroups must be from 1 to the {partitions} partitions, not {count}: choose such a \
         number, or unset it so that it follows the nodes"
    )]
    BadRaftGroups { count: u16, partitions: u16 },
    /// Changing the key families would change the partition of stored keys.
    #[error(
        "the key families of this cluster are {0}, and cannot be changed: restore a backup into a \
         new cluster instead"
    )]
    FixedKeyFamilies(KeyFamilies),
    /// A tie or a weight refers to a partition that does not exist.
    #[error("the workload names partitions beyond the {0} of this cluster")]
    UnknownPartitions(u16),
}
