//! The types and reasons of conditions, and the gates of a rollout.

/// The types of the conditions.
pub mod condition {
    /// Every partition has a leader, and clients are served.
    pub const AVAILABLE: &str = "Available";
    /// The operator applies a change of the spec. False with a reason if it rejects the change.
    pub const PROGRESSING: &str = "Progressing";
    /// A node, replica or Secret is missing, or a node has a defect.
    pub const DEGRADED: &str = "Degraded";
    /// Replicas or leaderships are left to move, or Raft groups to split or merge.
    pub const REBALANCING: &str = "Rebalancing";
    /// The resource is as its spec says, and healthy. Deployment tools wait for it.
    pub const READY: &str = "Ready";
    /// All nodes have the TLS mode of the spec and the current certificate.
    pub const TLS_READY: &str = "TLSReady";
    /// Something outside of Flin keeps a node from running. It exists only while it is true.
    pub const NODES_BLOCKED: &str = "NodesBlocked";
    /// The resource does not become ready unless somebody acts. It exists only while it is true.
    /// Deployment tools stop waiting.
    pub const STALLED: &str = "Stalled";
    /// The API server enforces `spec.deletionProtection`. It exists only if that is set.
    pub const DELETION_PROTECTED: &str = "DeletionProtected";
}

/// The reasons of conditions. They do not change, so that programs can compare them.
pub mod reason {
    /// Every partition has a leader and some node serves clients.
    pub const ALL_PARTITIONS_LED: &str = "AllPartitionsLed";
    /// The cluster is being formed.
    pub const FORMING: &str = "Forming";
    /// The cluster is as the spec says.
    pub const SETTLED: &str = "Settled";
    /// Nodes are starting.
    pub const NODES_STARTING: &str = "NodesStarting";
    /// Every node is healthy and no replica is missing.
    pub const ALL_NODES_HEALTHY: &str = "AllNodesHealthy";
    /// Some partitions have no leader.
    pub const PARTITIONS_LEADERLESS: &str = "PartitionsLeaderless";
    /// Some nodes have so little free space that they refuse writes.
    pub const DISKS_NEARLY_FULL: &str = "DisksNearlyFull";
    /// Some nodes cannot start, because their volumes are full.
    pub const DISKS_FULL: &str = "DisksFull";
    /// A replica has computed another result than its leader.
    pub const REPLICA_DIFFERS: &str = "ReplicaDiffers";
    /// A running node has found a file that it cannot read.
    pub const DATA_DAMAGED: &str = "DataDamaged";
    /// The time of a partition is ahead of the clocks, so its keys and leases do not expire.
    pub const TIME_AHEAD: &str = "TimeAhead";
    /// The wall clock of a node is far from those of the others.
    pub const CLOCK_SKEW: &str = "ClockSkew";
    /// A node reports a defect that this operator does not know; the message has its words.
    pub const NODE_DEFECTIVE: &str = "NodeDefective";
    /// Some partitions miss a replica.
    pub const PARTITIONS_UNDER_REPLICATED: &str = "PartitionsUnderReplicated";
    /// Some nodes are not ready or not alive.
    pub const NODES_MISSING: &str = "NodesMissing";
    /// No node responded to the operator.
    pub const NODES_UNREACHABLE: &str = "NodesUnreachable";
    /// No node is ready to serve clients.
    pub const NO_NODE_READY: &str = "NoNodeReady";
    /// Volumes of an earlier cluster exist.
    pub const FOUND_EXISTING_DATA: &str = "FoundExistingData";
    /// `spec.adopt` is set, but the volumes do not fit the spec.
    pub const ADOPTION_REFUSED: &str = "AdoptionRefused";
    /// The objects were copied from a cluster in another namespace.
    pub const COPIED_CLUSTER: &str = "CopiedCluster";
    /// No node has the data of this cluster.
    pub const DATA_LOST: &str = "DataLost";
    /// Some nodes cannot use their volume, because it is damaged or belongs to another cluster.
    pub const MEMBER_DATA_LOST: &str = "MemberDataLost";
    /// The spec is invalid, although the API server accepted it.
    pub const INVALID_SPEC: &str = "InvalidSpec";
    /// An object with a name that the cluster needs belongs to another owner.
    pub const OBJECT_NOT_OURS: &str = "ObjectNotOurs";
    /// Objects of an earlier cluster with this name are still being deleted.
    pub const WAITING_FOR_DELETION: &str = "WaitingForDeletion";
    /// The Secret with the passwords is missing.
    pub const SECRET_MISSING: &str = "SecretMissing";
    /// The Secret with the passwords lacks a key.
    pub const SECRET_INCOMPLETE: &str = "SecretIncomplete";
    /// Volumes are smaller than `spec.storage.size`, and grow.
    pub const VOLUMES_GROWING: &str = "VolumesGrowing";
    /// Some nodes have no address by `spec.externalAccess` yet.
    pub const ADDRESSES_PENDING: &str = "AddressesPending";
    /// `spec.paused` is set.
    pub const PAUSED: &str = "Paused";
    /// `spec.hibernated` is set.
    pub const HIBERNATED: &str = "Hibernated";
    /// The nodes start again after hibernation.
    pub const WAKING: &str = "Waking";
    /// A node is out of service by `spec.maintenance`.
    pub const NODE_IN_MAINTENANCE: &str = "NodeInMaintenance";
    /// The node of `spec.maintenance` is still in service; the message says why.
    pub const MAINTENANCE_WAITING: &str = "MaintenanceWaiting";
    /// The API server refused an object of the cluster; the message has its reason.
    pub const REFUSED_BY_KUBERNETES: &str = "RefusedByKubernetes";
    /// The API server refuses the pod or the volume claim of a node; the message has its reason.
    pub const POD_REFUSED: &str = "PodRefused";
    /// A pod does not start, or does not stop; the message has the reason that Kubernetes gives.
    pub const POD_STUCK: &str = "PodStuck";
    /// The DNS name by which the nodes find each other does not resolve.
    pub const NAME_NOT_RESOLVED: &str = "NameNotResolved";
    /// An admission policy for `spec.deletionProtection` does not exist.
    pub const POLICY_MISSING: &str = "PolicyMissing";
    /// The operator may not read admission policies.
    pub const POLICY_NOT_READABLE: &str = "PolicyNotReadable";
    /// The volumes cannot grow.
    pub const STORAGE_RESIZE_NOT_SUPPORTED: &str = "StorageResizeNotSupported";
    /// The data does not fit on the remaining nodes.
    pub const INSUFFICIENT_CAPACITY: &str = "InsufficientCapacity";
    /// The image has an older version of Flin than the data of the cluster needs.
    pub const VERSION_TOO_OLD: &str = "VersionTooOld";
    /// The cluster has to be upgraded to an earlier version than that of the image first.
    pub const VERSION_TOO_NEW: &str = "VersionTooNew";
    /// The nodes rejected the change; the message has their reason.
    pub const REFUSED_BY_NODES: &str = "RefusedByNodes";
    /// A change of the number of nodes or replicas has not started; the message says why.
    pub const SCALE_WAITING: &str = "ScaleWaiting";
    /// `spec.raftGroups` is not applied yet; the message says why.
    pub const RAFT_GROUPS_WAITING: &str = "RaftGroupsWaiting";
    /// New nodes start and join.
    pub const JOINING: &str = "Joining";
    /// Replicas and leaderships move until the nodes are balanced.
    pub const REBALANCING: &str = "Rebalancing";
    /// The nodes are balanced.
    pub const BALANCED: &str = "Balanced";
    /// The nodes are balanced, but some partitions have several replicas in one zone.
    pub const ZONES_SHARED: &str = "ZonesShared";
    /// Nothing is left to move, but zones of different sizes give the nodes different shares.
    pub const ZONES_UNEVEN: &str = "ZonesUneven";
    /// Nothing is left to move, but `spec.raftGroups` is too small to use all nodes evenly.
    pub const TOO_FEW_RAFT_GROUPS: &str = "TooFewRaftGroups";
    /// Nothing is left to move, because transactions and scripts use most partitions together.
    pub const KEYS_USED_TOGETHER: &str = "KeysUsedTogether";
    /// Partitions that are used together are in several Raft groups, because of disk space.
    pub const SPLIT_FOR_SPACE: &str = "SplitForSpace";
    /// Partitions that are used together are in several Raft groups, because one leader is too
    /// slow.
    pub const SPLIT_FOR_LOAD: &str = "SplitForLoad";
    /// Raft groups are being split or merged.
    pub const RAFT_GROUPS_CHANGING: &str = "RaftGroupsChanging";
    /// Replicas are being moved.
    pub const REPLICAS_MOVING: &str = "ReplicasMoving";
    /// Only leaderships are left to move.
    pub const LEADERS_MOVING: &str = "LeadersMoving";
    /// Replicas are left to move, and `spec.rebalance.paused` is set.
    pub const MOVES_PAUSED: &str = "MovesPaused";
    /// Replicas are left to move and cannot; the message says why.
    pub const MOVES_BLOCKED: &str = "MovesBlocked";
    /// A move, snapshot, split or merge has made no progress for 30 seconds; the message says why.
    pub const MOVES_STALLED: &str = "MovesStalled";
    /// Replicas move from the leaving nodes to the remaining ones.
    pub const DRAINING: &str = "Draining";
    /// The drained nodes are removed from the cluster.
    pub const REMOVING: &str = "Removing";
    /// The pods of removed nodes are deleted.
    pub const SHRINKING: &str = "Shrinking";
    /// Nodes are restarted one at a time after a change of the spec.
    pub const ROLLING_OUT: &str = "RollingOut";
    /// A restarted node does not become ready; no other one is restarted.
    pub const ROLLOUT_BLOCKED: &str = "RolloutBlocked";
    /// The operator restarts a node.
    pub const NODE_RESTARTING: &str = "NodeRestarting";
    /// The meta group has no leader: clients are served, but no replica can move and no node can
    /// join.
    pub const META_LEADERLESS: &str = "MetaLeaderless";

    // Of queues and topics, beside SETTLED and REFUSED_BY_NODES.

    /// The FlinCluster does not exist.
    pub const CLUSTER_NOT_FOUND: &str = "ClusterNotFound";
    /// The FlinCluster does not respond, at least for this key.
    pub const CLUSTER_NOT_AVAILABLE: &str = "ClusterNotAvailable";
    /// A backup is restored into a new cluster.
    pub const RESTORING: &str = "Restoring";
    /// The restore has failed, and no clients are served.
    pub const RESTORE_FAILED: &str = "RestoreFailed";
    /// A standby has no complete moment of its source yet, and cannot be promoted.
    pub const STANDBY_LOADING: &str = "StandbyLoading";
    /// A standby has a problem, and keeps trying.
    pub const STANDBY_STALLED: &str = "StandbyStalled";
    /// A standby has discarded its data, and begun again with a full backup.
    pub const STANDBY_RELOADED: &str = "StandbyReloaded";
    /// A standby is being promoted.
    pub const PROMOTING: &str = "Promoting";
    /// A standby was promoted.
    pub const PROMOTED: &str = "Promoted";
    /// `spec.demoted` is set, and no clients are served.
    pub const DEMOTED: &str = "Demoted";
    /// The schedule is suspended.
    pub const SUSPENDED: &str = "Suspended";
    /// No backup is complete with the present settings, or one still runs when the next is due.
    pub const WAITING_FOR_BACKUP: &str = "WaitingForBackup";
    /// A FlinBackup has failed.
    pub const FAILED: &str = "Failed";
    /// The last backup has failed.
    pub const BACKUP_FAILED: &str = "BackupFailed";
    /// A backup has a problem, and keeps trying.
    pub const BACKUP_STALLED: &str = "BackupStalled";
    /// A restore has a problem, and keeps trying.
    pub const RESTORE_STALLED: &str = "RestoreStalled";
    /// A FlinBackup was created before, so it makes no backup or deletes none.
    pub const BACKUP_RECREATED: &str = "BackupRecreated";
    /// The log archive lacks recent writes.
    pub const ARCHIVE_BEHIND: &str = "ArchiveBehind";
    /// The key has another type, and is not changed.
    pub const KEY_IN_USE: &str = "KeyInUse";
    /// An older resource of the same kind has the same key.
    pub const CLAIMED_TWICE: &str = "ClaimedTwice";
    /// The topic exists with another number of shards.
    pub const SHARDS_FIXED: &str = "ShardsFixed";

    // Of TLS and users.

    /// Some node has not loaded the current mode, certificate or CAs.
    pub const NODES_LOADING: &str = "NodesLoading";
    /// A new CA is trusted by the nodes, and clients get time to read it.
    pub const NEW_CA_PUBLISHED: &str = "NewCAPublished";
    /// The Secret of `spec.tls.secretName` is missing, or nodes could not work with it.
    pub const CERTIFICATE_UNUSABLE: &str = "CertificateUnusable";
    /// TLS is not required while the cluster can go back to a version without it.
    pub const UPGRADE_NOT_FINAL: &str = "UpgradeNotFinal";
    /// A rotation of a password waits for the end of the one before.
    pub const ROTATION_WAITING: &str = "RotationWaiting";
}

/// The gates of a rollout: what must hold before the next node is restarted. The message of a
/// waiting rollout starts with the name of a gate.
pub mod gate {
    /// The number of nodes or replicas is not being changed.
    pub const NO_SCALE_UNDER_WAY: &str = "NoScaleUnderWay";
    /// Every pod exists and is ready.
    pub const ALL_PODS_READY: &str = "AllPodsReady";
    /// A node responds to the operator.
    pub const NODES_ANSWER: &str = "NodesAnswer";
    /// Every member is alive, and none is drained or replaced.
    pub const ALL_MEMBERS_SERVE: &str = "AllMembersServe";
    /// Every partition has a leader, and so has the meta group.
    pub const ALL_PARTITIONS_LED: &str = "AllPartitionsLed";
    /// Every partition has all its replicas, alive and caught up.
    pub const FULL_STRENGTH: &str = "FullStrength";
    /// No replica is being moved, and no Raft group is being split or merged.
    pub const NOTHING_MOVES: &str = "NothingMoves";
}
