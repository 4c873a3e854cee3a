//! Decides which image the nodes get, given the versions that they run.
//!
//! A rolling upgrade starts from the last release, at that release's feature level:
//!
//! | The nodes | What the operator does |
//! |---|---|
//! | run an older version | Leaves the cluster as it is, but lets it hibernate |
//! | ran an older version, and are all stopped | Starts them with the new image. They raise the level themselves |
//! | run the last release at a lower level | Keeps their image until [`super::upgrade`] has raised the level |
//! | are at that level or a higher one | Rolls out the new image |
//!
//! The new image stays out of the pod template while it waits, because the StatefulSet would give
//! it to any pod that is recreated or added. Such a node would raise the level without the
//! operator's check of disk space.

use flin_proto::admin::member::State;

use super::input::PlanInput;
use crate::nodes::Report;
use crate::pod_config;
use crate::rejection::Rejection;
use crate::units::saturating_i32;
use crate::version::{LAST_RELEASE, LAST_RELEASE_LEVEL, Version};

/// The image for the pod template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ImagePlan {
    /// The image, or `None` if no image is acceptable, so that no StatefulSet may be created.
    pub(super) image: Option<String>,
    /// Why the requested image is not used.
    pub(super) rejection: Option<Rejection>,
    /// Whether the requested image waits for the cluster to reach [`LAST_RELEASE_LEVEL`].
    pub(super) awaits_level: bool,
    /// Whether the pod template already has such an image, so that restarts must wait too.
    pub(super) blocks_restarts: bool,
}

impl ImagePlan {
    fn new(image: Option<&str>, rejection: Option<Rejection>) -> Self {
        let image = image.map(str::to_owned);
        Self { image, rejection, awaits_level: false, blocks_restarts: false }
    }
}

/// Plans the image. `requested` is the image from the spec, or the default image.
pub(super) fn plan(input: PlanInput<'_>, requested: &str) -> ImagePlan {
    let PlanInput { cluster, observed, .. } = input;
    let current = observed.statefulset.as_ref().and_then(pod_config::image);

    if let Some(version) = unsupported_version(input) {
        return ImagePlan::new(current, Some(Rejection::NodesTooOld { version }));
    }

    // A cluster with old data may always start with the version that it ran before.
    let version = oldest_node_version(input);
    let tagged = Version::from_image(requested);
    let is_unchanged = match current {
        Some(current) => current == requested,
        None => tagged.is_some() && tagged == version,
    };
    let oldest = oldest_allowed_version(input);
    if !is_unchanged && tagged.is_some_and(|tagged| tagged < oldest) {
        let rejection = Rejection::VersionTooOld { image: requested.to_owned(), oldest };
        return ImagePlan::new(current, Some(rejection));
    }

    let Some(version) = version.filter(|_| is_below_last_release_level(input)) else {
        return ImagePlan::new(Some(requested), None);
    };

    // A deleted StatefulSet may have left its pods running, and the operator sees them only once a
    // new StatefulSet has adopted them. That StatefulSet must not change the version.
    let Some(current) = current else {
        let is_chosen_by_user = tagged.is_none() && cluster.spec.image.is_some();
        if is_unchanged || is_chosen_by_user {
            return ImagePlan::new(Some(requested), None);
        }
        return ImagePlan::new(None, Some(Rejection::ImageRequired { version }));
    };

    // Old nodes are all stopped. Their image is kept until they wake up, so that the user can still
    // decide against the upgrade.
    if version < LAST_RELEASE {
        let image = if cluster.spec.hibernated { current } else { requested };
        return ImagePlan::new(Some(image), None);
    }

    // A changed image whose tag is not a version may be of any release.
    let awaits_level = tagged.map_or(!is_unchanged, Version::is_after_last_release);
    if !awaits_level {
        return ImagePlan::new(Some(requested), None);
    }

    // The last release's operator may already have put a newer image in the template.
    let blocks_restarts = Version::from_image(current).is_some_and(Version::is_after_last_release);
    let image = if blocks_restarts { requested } else { current };
    ImagePlan { awaits_level, blocks_restarts, ..ImagePlan::new(Some(image), None) }
}

/// Returns the version of a formed cluster's oldest node, if that node is older than the last
/// release and is running or about to start.
pub(super) fn unsupported_version(input: PlanInput<'_>) -> Option<Version> {
    let PlanInput { cluster, observed, report, .. } = input;
    if !cluster.is_formed() {
        return None;
    }

    let mut images: Vec<_> = observed.pods.iter().map(|pod| pod.image.as_deref()).collect();
    if observed.statefulset_replicas().is_some_and(|replicas| replicas > 0) {
        images.push(observed.statefulset.as_ref().and_then(pod_config::image));
    }

    // The nodes know their versions best. If none responds, a tag is more recent than the status.
    let reported = report.and_then(oldest_reported_version);
    let versions = images.into_iter().filter_map(|image| {
        reported.or(image.and_then(Version::from_image)).or(recorded_version(input))
    });
    versions.min().filter(|version| *version < LAST_RELEASE)
}

/// Returns whether the cluster's feature level is known to be lower than the last release's level.
pub(super) fn is_below_last_release_level(input: PlanInput<'_>) -> bool {
    let reported = input.report_after_forming().map_or(0, |report| report.feature_level);
    let level = saturating_i32(reported).max(input.cluster.recorded.upgrade.feature_level);
    (1..saturating_i32(LAST_RELEASE_LEVEL)).contains(&level)
}

/// Returns the oldest version that any node runs, or ran when the nodes last responded.
fn oldest_node_version(input: PlanInput<'_>) -> Option<Version> {
    input.report.and_then(oldest_reported_version).or(recorded_version(input))
}

fn oldest_reported_version(report: &Report) -> Option<Version> {
    let members = report.members.iter().filter(|member| member.state() != State::Replaced);
    let versions = members.map(|member| &member.version).chain([&report.version]);
    versions.filter_map(|version| Version::parse(version)).min()
}

fn recorded_version(input: PlanInput<'_>) -> Option<Version> {
    input.cluster.recorded.version.as_deref().and_then(Version::parse)
}

/// Returns the oldest version that the operator supports and that can read the cluster's data. The
/// recorded value counts too, because nodes must not get an older image just because they are not
/// responding.
fn oldest_allowed_version(input: PlanInput<'_>) -> Version {
    let recorded = input.cluster.recorded.upgrade.oldest_version.as_deref();
    let reported = input.report.map(|report| report.oldest_version.as_str());
    let for_data = reported.and_then(Version::parse).or(recorded.and_then(Version::parse));
    for_data.map_or(LAST_RELEASE, |version| version.max(LAST_RELEASE))
}
