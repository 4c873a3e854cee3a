//! Checks that the cluster can move from its current version to the version of a new image.

use crate::rejection::{Rejection, SkippedUpgrade};
use crate::version::Version;

/// The first version that supports feature level 3.
const V0_3_0: Version = Version::new(0, 3, 0);
/// The first version that does not serve clients below feature level 3.
const V0_4_0: Version = Version::new(0, 4, 0);
/// The first version that cannot share a cluster with versions before 0.4.0, at any feature level.
const V0_5_0: Version = Version::new(0, 5, 0);

/// Rejects an image whose tag names a version older than `oldest`. The `current` image is never
/// rejected, because the nodes already run it regardless of its tag.
pub(super) fn check_image(
    image: &str,
    current: Option<&str>,
    oldest: Option<&str>,
) -> Option<Rejection> {
    let oldest = oldest?;
    let is_older = Version::from_image(image)? < Version::parse(oldest)?;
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
        let target = Version::from_image(image)?;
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
        Version::from_image(image).is_some_and(|target| target < V0_4_0)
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
