//! Spec changes that cannot be applied. The status explains why, and the cluster keeps running
//! unchanged.

use flin_crds::reason;

use super::capacity::DiskShortage;
use crate::version::Version;

/// The first version that supports feature level 3.
const V0_3_0: Version = Version::new(0, 3, 0);
/// The first version that does not serve clients below feature level 3.
const V0_4_0: Version = Version::new(0, 4, 0);
/// The first version that cannot share a cluster with versions before 0.4.0, at any feature level.
const V0_5_0: Version = Version::new(0, 5, 0);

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
        /// Whether a StatefulSet exists to say which image the nodes should keep. The status does
        /// not record the image.
        has_statefulset: bool,
        /// The upgrade steps that must come first.
        skipped: SkippedUpgrade,
    },
}

impl Rejection {
    /// Returns whether this rejection keeps the whole spec from being applied.
    pub fn is_of_whole_spec(&self) -> bool {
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

/// Rejects an image whose tag names a version older than `oldest`. The `current` image is never
/// rejected, because the nodes already run it regardless of its tag.
pub(super) fn of_image(
    image: &str,
    current: Option<&str>,
    oldest: Option<&str>,
) -> Option<Rejection> {
    let oldest = oldest?;
    let is_older = Version::of_image(image)? < Version::parse(oldest)?;
    (is_older && current != Some(image))
        .then(|| Rejection::VersionTooOld { image: image.to_owned(), oldest: oldest.to_owned() })
}

/// The versions of a formed cluster, as far as they are known.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClusterVersions {
    /// The version in the pod template, or in the status if there is no StatefulSet.
    pub(super) current: Option<Version>,
    /// The oldest version that any node runs. During a rollout it may differ from `current`.
    pub(super) oldest_running: Option<Version>,
    pub(super) feature_level: Option<u32>,
}

impl ClusterVersions {
    /// Returns the upgrade steps that a rollout of `image` would skip. If the feature level is
    /// unknown, the decision is based on the versions.
    pub(super) fn skipped_upgrade(self, image: &str) -> Option<SkippedUpgrade> {
        let target = Version::of_image(image)?;
        // Never reject a version that the cluster has already reached, because its nodes may all
        // have started with that version together.
        let reaches = |version| target >= version && self.current < Some(version);
        let is_before = |known: Option<Version>, limit| known.is_some_and(|known| known < limit);

        let lacks_level_3 =
            self.feature_level.map_or(is_before(self.current, V0_3_0), |level| level < 3);
        let has_node_before_0_4_0 = self.feature_level < Some(4)
            && (is_before(self.current, V0_4_0) || is_before(self.oldest_running, V0_4_0));

        if lacks_level_3 && reaches(V0_4_0) {
            Some(if target >= V0_5_0 { SkippedUpgrade::Both } else { SkippedUpgrade::To030 })
        } else {
            (has_node_before_0_4_0 && reaches(V0_5_0)).then_some(SkippedUpgrade::To040)
        }
    }

    /// Returns whether a rollout of `image` would downgrade past 0.4.0 in one step. That is allowed
    /// while a node still runs a version before 0.4.0, because it is the way to back out of an
    /// upgrade that skipped 0.4.0.
    pub(super) fn skips_downgrade(self, image: &str) -> bool {
        Version::of_image(image).is_some_and(|target| target < V0_4_0)
            && self.current >= Some(V0_5_0)
            && self.oldest_running >= Some(V0_4_0)
    }
}

#[cfg(test)]
mod tests {
    use super::SkippedUpgrade::{Both, To030, To040};
    use super::*;

    fn versions(current: &str, running: &str, feature_level: Option<u32>) -> ClusterVersions {
        let current = Version::parse(current);
        let oldest_running = Version::parse(running);
        ClusterVersions { current, oldest_running, feature_level }
    }

    #[test]
    fn only_upgrades_that_skip_a_required_release_are_rejected() {
        for (current, running, level, image, skipped) in [
            ("0.2.0", "0.2.0", Some(2), "flin:0.4.0", Some(To030)),
            ("0.3.0", "0.3.0", Some(2), "flin:1.0.0", Some(Both)),
            ("stable", "", Some(1), "flin:0.4.0", Some(To030)),
            ("0.2.0", "", None, "flin:0.4.0", Some(To030)),
            ("0.3.0", "", None, "flin:0.4.0", None),
            ("0.3.0", "0.3.0", Some(3), "flin:0.4.0", None),
            ("0.1.0", "0.1.0", Some(1), "flin:0.3.0", None),
            ("0.2.0", "0.2.0", Some(2), "flin:stable", None),
            ("0.4.0", "0.4.0", Some(2), "flin:0.4.1", None),
            ("0.3.0", "0.3.0", Some(3), "flin:0.5.0", Some(To040)),
            ("0.3.0", "", None, "flin:0.5.0", Some(To040)),
            ("stable", "0.3.0", Some(3), "flin:0.5.0", Some(To040)),
            ("0.4.0", "0.3.0", Some(3), "flin:0.5.0", Some(To040)),
            ("0.4.0", "0.4.0", Some(3), "flin:0.5.0", None),
            ("0.4.0", "0.4.0", Some(4), "flin:0.5.0", None),
            ("stable", "0.4.0", Some(3), "flin:0.5.0", None),
            ("0.5.0", "0.3.0", Some(3), "flin:0.5.1", None),
        ] {
            let versions = versions(current, running, level);
            assert_eq!(versions.skipped_upgrade(image), skipped, "{versions:?} to {image}");
        }
    }

    #[test]
    fn only_downgrades_that_skip_0_4_0_are_rejected() {
        for (current, running, image, is_rejected) in [
            ("0.5.0", "0.5.0", "flin:0.3.0", true),
            ("0.5.0", "0.4.0", "flin:0.3.0", true),
            ("0.5.0", "0.3.0", "flin:0.3.0", false),
            ("0.5.0", "0.5.0", "flin:0.4.0", false),
            ("0.4.0", "0.4.0", "flin:0.3.0", false),
            ("0.5.0", "0.5.0", "flin:stable", false),
        ] {
            let versions = versions(current, running, Some(3));
            assert_eq!(versions.skips_downgrade(image), is_rejected, "{versions:?} to {image}");
        }
    }
}
