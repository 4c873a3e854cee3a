//! Spec changes that cannot be applied. The status explains why, and the cluster keeps running
//! unchanged.

use flin_crds::reason;

use crate::capacity::DiskShortage;
use crate::version::{LAST_RELEASE, Version};

/// A rejected change to the spec.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rejection {
    /// The spec is invalid for the given reason.
    InvalidSpec(String),
    /// The API server rejects an object with the given message.
    ByKubernetes(String),
    /// The data does not fit on the remaining nodes, or with the new replication factor.
    Capacity {
        /// The value of `spec.replicas`.
        replicas: u32,
        /// The value of `spec.replicationFactor`.
        replication_factor: u32,
        /// The node without enough space.
        shortage: DiskShortage,
    },
    /// With so few Raft groups, the data does not fit on the nodes that would hold it.
    RaftGroupsCapacity {
        /// The value of `spec.raftGroups`.
        raft_groups: u32,
        /// The node without enough space.
        shortage: DiskShortage,
    },
    /// The nodes rejected the change with the given message.
    ByNodes(String),
    /// The volumes cannot be expanded.
    StorageResize {
        /// The current size.
        current: String,
        /// The value of `spec.storage.size`.
        requested: String,
        /// Why the volumes cannot be expanded.
        cause: String,
    },
    /// A cluster that is not formed yet would need different volumes, but its current volumes may
    /// hold data.
    VolumesExist,
    /// The image's version cannot read the data, or is older than the last release.
    VersionTooOld {
        /// The rejected image.
        image: String,
        /// The oldest version that the cluster may run.
        oldest: Version,
    },
    /// A node runs a version that is older than the last release.
    NodesTooOld {
        /// The version of the oldest node.
        version: Version,
    },
    /// The StatefulSet is missing, and the image would skip the checks for finalizing an upgrade.
    ImageRequired {
        /// The version that the nodes ran before.
        version: Version,
    },
}

impl Rejection {
    /// Returns whether this rejection keeps the whole spec from being applied.
    pub fn blocks_whole_spec(&self) -> bool {
        matches!(self, Self::InvalidSpec(_) | Self::ByKubernetes(_))
    }

    /// Returns the reason for the condition.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Capacity { .. } | Self::RaftGroupsCapacity { .. } => {
                reason::INSUFFICIENT_CAPACITY
            }
            Self::InvalidSpec(_) => reason::INVALID_SPEC,
            Self::ByKubernetes(_) => reason::REFUSED_BY_KUBERNETES,
            Self::ByNodes(_) => reason::REFUSED_BY_NODES,
            Self::StorageResize { .. } => reason::STORAGE_RESIZE_NOT_SUPPORTED,
            Self::VolumesExist => reason::FOUND_EXISTING_DATA,
            Self::VersionTooOld { .. } | Self::NodesTooOld { .. } => reason::VERSION_TOO_OLD,
            Self::ImageRequired { .. } => reason::VERSION_TOO_NEW,
        }
    }

    /// Returns the message for the condition, which tells the user what to do.
    pub fn message(&self) -> String {
        match self {
            Self::Capacity { replicas, replication_factor, shortage } => format!(
                "spec.replicas {replicas} with spec.replicationFactor {replication_factor} leaves \
                 too little space for the data, so nothing was changed: {shortage}. Use more \
                 nodes, or delete data"
            ),
            Self::RaftGroupsCapacity { raft_groups, shortage } => format!(
                "spec.raftGroups {raft_groups} leaves too little space for the data, so nothing \
                 was changed: {shortage}. Use more Raft groups, or larger volumes"
            ),
            Self::InvalidSpec(message) => format!("{message}; nothing was changed"),
            Self::ByKubernetes(message) => message.clone(),
            Self::ByNodes(message) => format!("the nodes rejected the change: {message}"),
            Self::StorageResize { current, requested, cause } => format!(
                "spec.storage.size is {requested} but the volumes have {current}: {cause}. Resolve \
                 that, or set the size back to {current}"
            ),
            Self::VolumesExist => "spec.storage requires different volumes, and no node has \
                confirmed that the current ones are empty. If they are, delete the FlinCluster and \
                its PersistentVolumeClaims, and create it again"
                .to_owned(),
            Self::VersionTooOld { image, oldest } => format!(
                "the image {image} is older than version {oldest}, which is the oldest that this \
                 operator and this cluster's data allow: no node was changed. Set spec.image to \
                 version {oldest} or newer"
            ),
            Self::NodesTooOld { version } => format!(
                "a node runs Flin {version}, and this operator needs {LAST_RELEASE} or newer: \
                 changes to the spec are not applied. Upgrade the cluster to {LAST_RELEASE} with \
                 the operator of that version, and finalize the upgrade. Or take a backup, stop \
                 all nodes with spec.hibernated, and wake them with the new version in spec.image"
            ),
            Self::ImageRequired { version } => format!(
                "the missing StatefulSet will not be created with another version while an \
                 earlier upgrade is not finalized. Set spec.image to version {version}, which the \
                 nodes ran before, and change it once they are running"
            ),
        }
    }
}
