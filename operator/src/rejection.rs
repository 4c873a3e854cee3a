//! Spec changes that cannot be applied. The status explains why, and the cluster keeps running
//! unchanged.

use flin_crds::reason;

use crate::capacity::DiskShortage;

/// The steps that a rolling upgrade would skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SkippedUpgrade {
    /// The upgrade to 0.3.0, or its finalization.
    To030,
    /// The upgrade to 0.4.0, which does not have to be finalized.
    To040,
    /// Both upgrades.
    Both,
}

impl SkippedUpgrade {
    /// Returns the version that the rolling upgrade must start from.
    fn start(self) -> &'static str {
        match self {
            Self::To030 => "a finalized 0.3.0",
            Self::To040 | Self::Both => "0.4.0",
        }
    }

    /// Returns instructions for reaching that version.
    fn advice(self) -> &'static str {
        match self {
            Self::To030 => {
                "Set spec.image to version 0.3.0 and spec.upgrade.finalizeVersion to 0.3.0, and \
                 set this image when status.upgrade.featureLevel is 3"
            }
            Self::To040 => {
                "Set spec.image to version 0.4.0, and set this image when all nodes run 0.4.0"
            }
            Self::Both => {
                "Set spec.image to version 0.3.0 and spec.upgrade.finalizeVersion to 0.3.0. When \
                 status.upgrade.featureLevel is 3, set spec.image to version 0.4.0, and set this \
                 image when all nodes run 0.4.0"
            }
        }
    }
}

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
    /// The image's version cannot read the data.
    VersionTooOld {
        /// The rejected image.
        image: String,
        /// The oldest version that can read the data.
        oldest: String,
    },
    /// The image's version can read the data, but is too old for a rolling downgrade.
    SkippedDowngrade {
        /// The rejected image.
        image: String,
    },
    /// The image's version is too new for a rolling upgrade.
    VersionTooNew {
        /// The rejected image.
        image: String,
        /// Whether a StatefulSet exists that shows which image the nodes should keep. The status
        /// does not record the image.
        has_statefulset: bool,
        /// The upgrade steps that must come first.
        skipped: SkippedUpgrade,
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
            Self::VersionTooOld { .. } | Self::SkippedDowngrade { .. } => reason::VERSION_TOO_OLD,
            Self::VersionTooNew { .. } => reason::VERSION_TOO_NEW,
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
                "the image {image} is older than version {oldest}, which this cluster's data has \
                 required since its last upgrade was finalized: no node was changed. Set \
                 spec.image to version {oldest} or newer"
            ),
            Self::SkippedDowngrade { image } => format!(
                "a rolling downgrade to the image {image} must start from 0.4.0: no node was \
                 changed. Set spec.image to version 0.4.0, and set this image when all nodes run \
                 0.4.0"
            ),
            Self::VersionTooNew { image, has_statefulset, skipped } => {
                let effect = match has_statefulset {
                    true => "no node was changed",
                    false => "the missing StatefulSet will not be created",
                };
                let start = skipped.start();
                let advice = skipped.advice();
                format!(
                    "a rolling upgrade to the image {image} must start from {start}: {effect}. \
                     {advice}"
                )
            }
        }
    }
}
