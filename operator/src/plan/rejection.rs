//! Changes of the spec that cannot be applied. The status says why, and the cluster runs on
//! unchanged.

use flin_crds::reason;

use super::capacity::DiskShortage;
use crate::version::Version;

/// The first version that serves no clients below [`INTERMEDIATE_LEVEL`].
const GATED_VERSION: &str = "0.4.0";
/// The version that older clusters have to pass through, and its feature level.
const INTERMEDIATE_VERSION: &str = "0.3.0";
const INTERMEDIATE_LEVEL: u32 = 3;

/// A rejected change of the spec.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rejection {
    /// The spec is invalid, for this reason.
    InvalidSpec(String),
    /// The API server refuses an object, with this message.
    ByKubernetes(String),
    /// The data does not fit on the remaining nodes, or with the new replication factor.
    Capacity {
        /// `spec.replicas`.
        replicas: u32,
        /// `spec.replicationFactor`.
        replication_factor: u32,
        /// The node without enough space.
        shortage: DiskShortage,
    },
    /// The data does not fit on the nodes that would hold so few Raft groups.
    RaftGroupsCapacity {
        /// `spec.raftGroups`.
        raft_groups: u32,
        /// The node without enough space.
        shortage: DiskShortage,
    },
    /// The nodes rejected the change, with this message.
    ByNodes(String),
    /// The volumes cannot grow.
    StorageResize {
        /// The current size.
        current: String,
        /// `spec.storage.size`.
        requested: String,
        /// Why they cannot.
        cause: String,
    },
    /// A cluster that is not formed would need other volumes, and its own may have data.
    VolumesExist,
    /// The image has a version that cannot read the data.
    VersionTooOld {
        /// The image.
        image: String,
        /// The oldest version that can.
        oldest: String,
    },
    /// The image has a version that cannot run beside the nodes at their feature level.
    VersionTooNew {
        /// The image.
        image: String,
        /// Whether a StatefulSet says which image the nodes keep. The status does not.
        has_statefulset: bool,
    },
}

impl Rejection {
    /// Whether it keeps the whole spec from being applied.
    pub fn is_of_whole_spec(&self) -> bool {
        matches!(self, Self::InvalidSpec(_) | Self::ByKubernetes(_))
    }

    /// The reason in the condition.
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
            Self::VersionTooOld { .. } => reason::VERSION_TOO_OLD,
            Self::VersionTooNew { .. } => reason::VERSION_TOO_NEW,
        }
    }

    /// The message in the condition, which says what to do.
    pub fn message(&self) -> String {
        match self {
            Self::Capacity { replicas, replication_factor, shortage } => format!(
                "spec.replicas {replicas} with spec.replicationFactor {replication_factor} has no space for the data, \
                 nothing was changed: {shortage}. Use more nodes, or delete data"
            ),
            Self::RaftGroupsCapacity { raft_groups, shortage } => format!(
                "spec.raftGroups {raft_groups} has no space for the data, nothing was changed: {shortage}. Use more \
                 Raft groups, or larger volumes"
            ),
            Self::InvalidSpec(message) => format!("{message}; nothing was changed"),
            Self::ByKubernetes(message) => message.clone(),
            Self::ByNodes(message) => format!("the nodes refused: {message}"),
            Self::StorageResize { current, requested, cause } => format!(
                "spec.storage.size is {requested} and the volumes have {current}: {cause}. Resolve that, or set \
                 the size back to {current}"
            ),
            Self::VolumesExist => "spec.storage needs other volumes, and no node answers that the present ones are \
                 empty. If they are, delete the FlinCluster and its PersistentVolumeClaims, and create it again".to_owned(),
            Self::VersionTooOld { image, oldest } => format!(
                "the image {image} is older than version {oldest}, which the data of this cluster needs since its \
                 last upgrade became final: no node was changed. Set spec.image to version {oldest} or newer"
            ),
            Self::VersionTooNew { image, has_statefulset } => {
                let effect = match has_statefulset {
                    true => "no node was changed",
                    false => "the missing StatefulSet is not created",
                };
                format!(
                    "a rolling upgrade to the image {image} begins at a finalized \
                     {INTERMEDIATE_VERSION}: {effect}. Set spec.image to version \
                     {INTERMEDIATE_VERSION} and spec.upgrade.finalizeVersion to \
                     {INTERMEDIATE_VERSION}, and set this image when status.upgrade.featureLevel \
                     is {INTERMEDIATE_LEVEL}"
                )
            }
        }
    }
}

/// Rejects an image whose tag names a version before `oldest`. The `current` image is not rejected:
/// nodes run it, whatever its tag says.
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

/// Whether a formed cluster cannot be rolled to `image` from its `current` version. If its feature
/// `level` is unknown, that version decides.
pub(super) fn is_too_new(image: &str, current: Option<Version>, level: Option<u32>) -> bool {
    let is_gated = |version| version >= Version::parse(GATED_VERSION);
    let is_old = current.is_some() && current < Version::parse(INTERMEDIATE_VERSION);
    let is_behind = level.map_or(is_old, |level| level < INTERMEDIATE_LEVEL);

    // Nodes that all started with a gated version on old volumes raise the level by themselves.
    is_behind && is_gated(Version::of_image(image)) && !is_gated(current)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_upgrades_that_skip_a_finalized_0_3_0_are_rejected() {
        for (current, level, image, is_rejected) in [
            ("flin:0.2.0", Some(2), "flin:0.4.0", true),
            ("flin:0.3.0", Some(2), "flin:1.0.0", true),
            ("flin:stable", Some(1), "flin:0.4.0", true),
            ("flin:0.2.0", None, "flin:0.4.0", true),
            ("flin:0.3.0", None, "flin:0.4.0", false),
            ("flin:0.3.0", Some(3), "flin:0.4.0", false),
            ("flin:0.1.0", Some(1), "flin:0.3.0", false),
            ("flin:0.2.0", Some(2), "flin:stable", false),
            ("flin:0.4.0", Some(2), "flin:0.4.1", false),
        ] {
            let version = Version::of_image(current);
            let case = format!("{current} at {level:?} to {image}");
            assert_eq!(is_too_new(image, version, level), is_rejected, "{case}");
        }
    }
}
