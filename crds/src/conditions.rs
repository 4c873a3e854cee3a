//! Condition types, condition reasons and rollout gates.

/// The condition types.
pub mod condition {
    /// Every partition has a leader, and clients are being served.
    pub const AVAILABLE: &str = "Available";
    /// The operator is applying a spec change. False, with a reason, if the operator rejects the
    /// change.
    pub const PROGRESSING: &str = "Progressing";
    /// A node, replica or Secret is missing, or a node has a defect.
    pub const DEGRADED: &str = "Degraded";
    /// Replicas or leaderships still need to move, or Raft groups need to be split or merged.
    pub const REBALANCING: &str = "Rebalancing";
    /// The resource does what its spec asks. Deployment tools wait for this condition.
    pub const READY: &str = "Ready";
    /// All nodes use the TLS mode from the spec and the current certificate.
    pub const TLS_READY: &str = "TLSReady";
    /// Something outside Flin prevents a node from running. Only present while true.
    pub const NODES_BLOCKED: &str = "NodesBlocked";
    /// The resource will not become ready without manual intervention, so deployment tools stop
    /// waiting. Only present while true.
    pub const STALLED: &str = "Stalled";
    /// The API server enforces `spec.deletionProtection`. Only present if that field is set.
    pub const DELETION_PROTECTED: &str = "DeletionProtected";
}

/// The condition reasons. They are stable so that tools can match on them.
pub mod reason {
    /// Every partition has a leader, and at least one node serves clients.
    pub const ALL_PARTITIONS_LED: &str = "AllPartitionsLed";
    /// The cluster is being formed.
    pub const FORMING: &str = "Forming";
    /// The cluster matches its spec.
    pub const SETTLED: &str = "Settled";
    /// Nodes are starting.
    pub const NODES_STARTING: &str = "NodesStarting";
    /// Every node is healthy and no replica is missing.
    pub const ALL_NODES_HEALTHY: &str = "AllNodesHealthy";
    /// Some partitions have no leader.
    pub const PARTITIONS_LEADERLESS: &str = "PartitionsLeaderless";
    /// Some nodes have so little free space that they reject writes.
    pub const DISKS_NEARLY_FULL: &str = "DisksNearlyFull";
    /// Some nodes cannot start because their volumes are full.
    pub const DISKS_FULL: &str = "DisksFull";
    /// A replica has computed a different result from its leader's.
    pub const REPLICA_DIFFERS: &str = "ReplicaDiffers";
    /// A running node has found a file that it cannot read.
    pub const DATA_DAMAGED: &str = "DataDamaged";
    /// A partition's time is ahead of the wall clocks, so its keys and leases do not expire.
    pub const TIME_AHEAD: &str = "TimeAhead";
    /// A node's wall clock differs significantly from the other nodes' clocks.
    pub const CLOCK_SKEW: &str = "ClockSkew";
    /// A node reports a defect that this operator does not recognize. The message quotes the node.
    pub const NODE_DEFECTIVE: &str = "NodeDefective";
    /// Some partitions are missing a replica.
    pub const PARTITIONS_UNDER_REPLICATED: &str = "PartitionsUnderReplicated";
    /// Some nodes are not ready or not alive.
    pub const NODES_MISSING: &str = "NodesMissing";
    /// No node responded to the operator.
    pub const NODES_UNREACHABLE: &str = "NodesUnreachable";
    /// No node is ready to serve clients.
    pub const NO_NODE_READY: &str = "NoNodeReady";
    /// Volumes from an earlier cluster exist.
    pub const FOUND_EXISTING_DATA: &str = "FoundExistingData";
    /// `spec.adopt` is set, but the volumes do not match the spec.
    pub const ADOPTION_REFUSED: &str = "AdoptionRefused";
    /// The objects were copied from a cluster in another namespace.
    pub const COPIED_CLUSTER: &str = "CopiedCluster";
    /// No node has this cluster's data.
    pub const DATA_LOST: &str = "DataLost";
    /// Some nodes cannot use their volume because it is corrupted or belongs to another cluster.
    pub const MEMBER_DATA_LOST: &str = "MemberDataLost";
    /// The spec is invalid, although the API server accepted it.
    pub const INVALID_SPEC: &str = "InvalidSpec";
    /// An object name that the cluster needs is taken by an object with another owner.
    pub const OBJECT_NOT_OURS: &str = "ObjectNotOurs";
    /// Objects of an earlier cluster with this name are still being deleted.
    pub const WAITING_FOR_DELETION: &str = "WaitingForDeletion";
    /// The password Secret is missing.
    pub const SECRET_MISSING: &str = "SecretMissing";
    /// The password Secret is missing a key.
    pub const SECRET_INCOMPLETE: &str = "SecretIncomplete";
    /// Volumes are being expanded to `spec.storage.size`.
    pub const VOLUMES_GROWING: &str = "VolumesGrowing";
    /// Some nodes do not have their `spec.externalAccess` address yet.
    pub const ADDRESSES_PENDING: &str = "AddressesPending";
    /// `spec.paused` is set.
    pub const PAUSED: &str = "Paused";
    /// `spec.hibernated` is set.
    pub const HIBERNATED: &str = "Hibernated";
    /// The nodes are starting again after hibernation.
    pub const WAKING: &str = "Waking";
    /// A node is out of service because of `spec.maintenance`.
    pub const NODE_IN_MAINTENANCE: &str = "NodeInMaintenance";
    /// The node named in `spec.maintenance` is still in service. The message explains why.
    pub const MAINTENANCE_WAITING: &str = "MaintenanceWaiting";
    /// The API server rejected one of the cluster's objects. The message contains its reason.
    pub const REFUSED_BY_KUBERNETES: &str = "RefusedByKubernetes";
    /// The API server rejects a node's pod or volume claim. The message contains its reason.
    pub const POD_REFUSED: &str = "PodRefused";
    /// A pod fails to start or stop. The message contains the reason that Kubernetes reports.
    pub const POD_STUCK: &str = "PodStuck";
    /// The DNS name that the nodes use to find each other does not resolve.
    pub const NAME_NOT_RESOLVED: &str = "NameNotResolved";
    /// An admission policy for `spec.deletionProtection` does not exist.
    pub const POLICY_MISSING: &str = "PolicyMissing";
    /// The operator is not allowed to read admission policies.
    pub const POLICY_NOT_READABLE: &str = "PolicyNotReadable";
    /// The volumes cannot be expanded.
    pub const STORAGE_RESIZE_NOT_SUPPORTED: &str = "StorageResizeNotSupported";
    /// The data does not fit on the remaining nodes.
    pub const INSUFFICIENT_CAPACITY: &str = "InsufficientCapacity";
    /// The image or a node has an older Flin version than the operator or the cluster's data
    /// requires.
    pub const VERSION_TOO_OLD: &str = "VersionTooOld";
    /// A missing StatefulSet is not created, because its image would finalize an earlier upgrade.
    pub const VERSION_TOO_NEW: &str = "VersionTooNew";
    /// The nodes rejected the change. The message contains their reason.
    pub const REFUSED_BY_NODES: &str = "RefusedByNodes";
    /// A change to the number of nodes or replicas has not started. The message explains why.
    pub const SCALE_WAITING: &str = "ScaleWaiting";
    /// `spec.raftGroups` has not been applied yet. The message explains why.
    pub const RAFT_GROUPS_WAITING: &str = "RaftGroupsWaiting";
    /// New nodes are starting and joining.
    pub const JOINING: &str = "Joining";
    /// Replicas and leaderships are moving to balance the nodes.
    pub const REBALANCING: &str = "Rebalancing";
    /// The nodes are balanced.
    pub const BALANCED: &str = "Balanced";
    /// The nodes are balanced, but some partitions have several replicas in one zone.
    pub const ZONES_SHARED: &str = "ZonesShared";
    /// Nothing is left to move, but the nodes hold unequal shares because the zones differ in size.
    pub const ZONES_UNEVEN: &str = "ZonesUneven";
    /// Nothing is left to move, but `spec.raftGroups` is too small to use all nodes evenly.
    pub const TOO_FEW_RAFT_GROUPS: &str = "TooFewRaftGroups";
    /// Nothing is left to move, because transactions and scripts use most partitions together.
    pub const KEYS_USED_TOGETHER: &str = "KeysUsedTogether";
    /// Partitions that are used together are split across Raft groups because of disk space.
    pub const SPLIT_FOR_SPACE: &str = "SplitForSpace";
    /// Partitions that are used together are split across Raft groups because a single leader
    /// cannot handle the load.
    pub const SPLIT_FOR_LOAD: &str = "SplitForLoad";
    /// Raft groups are being split or merged.
    pub const RAFT_GROUPS_CHANGING: &str = "RaftGroupsChanging";
    /// Replicas are being moved.
    pub const REPLICAS_MOVING: &str = "ReplicasMoving";
    /// Only leaderships are left to move.
    pub const LEADERS_MOVING: &str = "LeadersMoving";
    /// Replicas still need to move, but `spec.rebalance.paused` is set.
    pub const MOVES_PAUSED: &str = "MovesPaused";
    /// Replicas still need to move but cannot. The message explains why.
    pub const MOVES_BLOCKED: &str = "MovesBlocked";
    /// A move, snapshot, split or merge has made no progress for 30 seconds. The message explains
    /// why.
    pub const MOVES_STALLED: &str = "MovesStalled";
    /// Replicas are moving from the departing nodes to the remaining nodes.
    pub const DRAINING: &str = "Draining";
    /// The drained nodes are being removed from the cluster.
    pub const REMOVING: &str = "Removing";
    /// The pods of the removed nodes are being deleted.
    pub const SHRINKING: &str = "Shrinking";
    /// Nodes are being restarted one at a time after a spec change.
    pub const ROLLING_OUT: &str = "RollingOut";
    /// A restarted node is not becoming ready, so no further nodes are restarted.
    pub const ROLLOUT_BLOCKED: &str = "RolloutBlocked";
    /// The operator is restarting a node.
    pub const NODE_RESTARTING: &str = "NodeRestarting";
    /// The meta group has no leader. Clients are still served, but replicas cannot move and nodes
    /// cannot join.
    pub const META_LEADERLESS: &str = "MetaLeaderless";

    // Reasons for queues and topics, in addition to `SETTLED` and `REFUSED_BY_NODES`.

    /// The FlinCluster does not exist.
    pub const CLUSTER_NOT_FOUND: &str = "ClusterNotFound";
    /// The FlinCluster is not responding, at least for this key.
    pub const CLUSTER_NOT_AVAILABLE: &str = "ClusterNotAvailable";
    /// A backup is being restored into a new cluster.
    pub const RESTORING: &str = "Restoring";
    /// The restore has failed, and no clients are served.
    pub const RESTORE_FAILED: &str = "RestoreFailed";
    /// A standby does not have a complete point-in-time copy of its source yet, or its follower is
    /// starting.
    pub const STANDBY_LOADING: &str = "StandbyLoading";
    /// A standby has hit a problem and is retrying.
    pub const STANDBY_STALLED: &str = "StandbyStalled";
    /// A standby has discarded its data and started over from a full backup.
    pub const STANDBY_RELOADED: &str = "StandbyReloaded";
    /// A standby is being promoted.
    pub const PROMOTING: &str = "Promoting";
    /// A standby was promoted.
    pub const PROMOTED: &str = "Promoted";
    /// A promotion has failed with an error that a user must correct.
    pub const PROMOTION_FAILED: &str = "PromotionFailed";
    /// `spec.standby.promote` was removed after the promotion, which cannot be undone.
    pub const ALREADY_PROMOTED: &str = "AlreadyPromoted";
    /// `spec.standby` was removed before a promotion, so the cluster neither follows nor serves.
    pub const STANDBY_REMOVED: &str = "StandbyRemoved";
    /// `spec.standby` is set in a cluster that serves clients and has data of its own.
    pub const CLUSTER_IN_USE: &str = "ClusterInUse";
    /// The resource's cluster is a standby, so there is nothing to do until it is promoted.
    pub const STANDBY: &str = "Standby";
    /// The cluster is demoted, and no clients are served.
    pub const DEMOTED: &str = "Demoted";
    /// The cluster is being demoted, or its demotion is being reverted.
    pub const DEMOTING: &str = "Demoting";
    /// The cluster is demoted, although its spec never asked for that.
    pub const DEMOTED_MANUALLY: &str = "DemotedManually";
    /// The spec asks the cluster to serve clients, but a standby has taken over from it.
    pub const SUPERSEDED: &str = "Superseded";
    /// The schedule is suspended.
    pub const SUSPENDED: &str = "Suspended";
    /// No backup has completed with the current settings, or a backup is still running when the
    /// next one is due.
    pub const WAITING_FOR_BACKUP: &str = "WaitingForBackup";
    /// A FlinBackup has failed.
    pub const FAILED: &str = "Failed";
    /// A FlinBackup will never run, because it is a copy of one that a schedule created.
    pub const SKIPPED: &str = "Skipped";
    /// The last backup has failed.
    pub const BACKUP_FAILED: &str = "BackupFailed";
    /// A backup has hit a problem and is retrying.
    pub const BACKUP_STALLED: &str = "BackupStalled";
    /// A restore has hit a problem and is retrying.
    pub const RESTORE_STALLED: &str = "RestoreStalled";
    /// A FlinBackup is a recreated copy of an earlier FlinBackup, so it either skips the backup or
    /// does not delete any old backups.
    pub const BACKUP_RECREATED: &str = "BackupRecreated";
    /// The log archive is missing recent writes.
    pub const ARCHIVE_BEHIND: &str = "ArchiveBehind";
    /// The key exists with a different type and is left unchanged.
    pub const KEY_IN_USE: &str = "KeyInUse";
    /// An older resource of the same kind manages the same key.
    pub const CLAIMED_TWICE: &str = "ClaimedTwice";
    /// The topic already exists with a different number of shards.
    pub const SHARDS_FIXED: &str = "ShardsFixed";

    // Reasons for TLS and users.

    /// At least one node has not loaded the current mode, certificate or CAs.
    pub const NODES_LOADING: &str = "NodesLoading";
    /// The nodes trust a new CA, and clients are being given time to pick it up.
    pub const NEW_CA_PUBLISHED: &str = "NewCAPublished";
    /// The Secret named in `spec.tls.secretName` is missing, or the nodes could not use it.
    pub const CERTIFICATE_UNUSABLE: &str = "CertificateUnusable";
    /// A new image or the TLS mode `Internal` waits until an upgrade is finalized. The message
    /// explains what it is waiting for.
    pub const UPGRADE_NOT_FINAL: &str = "UpgradeNotFinal";
    /// A password rotation is waiting for the previous rotation to finish.
    pub const ROTATION_WAITING: &str = "RotationWaiting";
}

/// The rollout gates, which are the conditions that must hold before the next node is restarted. A
/// waiting rollout's message starts with the name of a gate.
pub mod gate {
    /// The number of nodes or replicas is not being changed.
    pub const NO_SCALE_UNDER_WAY: &str = "NoScaleUnderWay";
    /// The cluster has the feature level that the new image needs.
    pub const LAST_UPGRADE_FINAL: &str = "LastUpgradeFinal";
    /// Every pod exists and is ready.
    pub const ALL_PODS_READY: &str = "AllPodsReady";
    /// At least one node responds to the operator.
    pub const NODES_ANSWER: &str = "NodesAnswer";
    /// Every member is alive, and none is being drained or replaced.
    pub const ALL_MEMBERS_SERVE: &str = "AllMembersServe";
    /// Every partition and the meta group have a leader.
    pub const ALL_PARTITIONS_LED: &str = "AllPartitionsLed";
    /// Every partition has all of its replicas, and they are alive and caught up.
    pub const FULL_STRENGTH: &str = "FullStrength";
    /// No replica is being moved, and no Raft group is being split or merged.
    pub const NOTHING_MOVES: &str = "NothingMoves";
}
