//! Plans when to finalize an upgrade. Until then, the nodes write only what the previous version
//! can read, so the previous image can be set again. After finalization, the previous version
//! refuses to start.
//!
//! ```text
//! versions differ -> all nodes run one version (the operator records when) -> finalized
//! ```
//!
//! A cluster that runs the last release may still be below that release's feature level, where
//! newer nodes do not serve clients. A newer image therefore finalizes the earlier upgrade
//! immediately, whatever `spec.upgrade` says. The new upgrade then has its own delay.

use std::collections::BTreeMap;

use flin_crds::UpgradeStatus;
use flin_proto::admin::Member;
use flin_proto::admin::member::State;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::nodes::Report;
use crate::units::saturating_i32;
use crate::version::{LAST_RELEASE, LAST_RELEASE_LEVEL, Version};

/// The input for planning an upgrade.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    /// The settings from `spec.upgrade`.
    pub settings: &'a flin_crds::Upgrade,
    /// The nodes' report, or `None` if no node responded or the cluster is not formed.
    pub report: Option<&'a Report>,
    /// Whether all nodes are healthy and no change is in progress.
    pub is_settled: bool,
    /// Whether a newer image waits for the cluster to reach the last release's feature level.
    pub is_awaited: bool,
    /// The status after the last pass.
    pub prior: &'a UpgradeStatus,
    /// The current time.
    pub now: Timestamp,
}

/// The plan for an upgrade in this pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Upgrade {
    /// The status to record.
    pub status: UpgradeStatus,
    /// Whether to finalize the upgrade in this pass.
    pub finalize: bool,
    /// Whether a newer image waits for the cluster to reach the last release's feature level.
    pub is_awaited: bool,
}

impl Upgrade {
    /// Returns a plan that only records `status`.
    fn recording(status: UpgradeStatus) -> Self {
        Self { status, ..Self::default() }
    }

    /// Describes what a newer image is waiting for, if it is waiting.
    pub fn waiting(&self) -> Option<String> {
        let cause = self.status.message.as_ref().filter(|_| self.is_awaited)?;
        Some(format!(
            "no node restarts with the new image until the cluster has feature level \
             {LAST_RELEASE_LEVEL}; {cause}"
        ))
    }

    /// Records why the upgrade cannot be finalized.
    pub fn refuse(&mut self, reason: &str) {
        self.status.message = Some(format!("the upgrade cannot be finalized: {reason}"));
    }
}

/// Plans the upgrade.
pub fn plan(input: &Input<'_>) -> Upgrade {
    let members = input.report.into_iter().flat_map(|report| &report.members);
    let members: Vec<_> = members.filter(|member| member.state() != State::Replaced).collect();
    let nodes_by_version = count_by_version(&members);

    // A node that has just started does not know the versions of any nodes yet.
    let status = match input.report {
        Some(report) if !nodes_by_version.is_empty() => {
            status_with_feature_level(report, input.prior)
        }
        _ if input.is_awaited => return input.below_last_release(input.prior.clone(), &[]),
        _ => return Upgrade::recording(input.prior.clone()),
    };

    let has_newer_node = members.iter().any(|member| member.feature_level > LAST_RELEASE_LEVEL);
    if status.feature_level < saturating_i32(LAST_RELEASE_LEVEL)
        && (input.is_awaited || has_newer_node)
    {
        return input.below_last_release(status, &members);
    }

    match nodes_by_version.keys().collect::<Vec<_>>().as_slice() {
        [(_, version)] => input.with_one_version(status, version, &members),
        _ => Upgrade::recording(with_versions(status, &nodes_by_version)),
    }
}

/// Counts the nodes that run each version, oldest version first. Nodes whose version is unknown are
/// not counted.
fn count_by_version<'a>(members: &[&'a Member]) -> BTreeMap<(Option<Version>, &'a str), usize> {
    let mut counts = BTreeMap::new();
    for version in members.iter().map(|member| member.version.as_str()) {
        if !version.is_empty() {
            *counts.entry((Version::parse(version), version)).or_default() += 1;
        }
    }
    counts
}

/// Returns a status with the feature level and the oldest compatible version. The level never
/// decreases, because a node may be late in reporting an increase.
fn status_with_feature_level(report: &Report, prior: &UpgradeStatus) -> UpgradeStatus {
    let reported = saturating_i32(report.feature_level);
    let oldest_version = Some(report.oldest_version.clone()).filter(|version| !version.is_empty());
    UpgradeStatus {
        feature_level: reported.max(prior.feature_level),
        oldest_version: oldest_version.or_else(|| prior.oldest_version.clone()),
        ..UpgradeStatus::default()
    }
}

fn with_versions(
    status: UpgradeStatus,
    nodes_by_version: &BTreeMap<(Option<Version>, &str), usize>,
) -> UpgradeStatus {
    let counts =
        nodes_by_version.iter().map(|((_, version), nodes)| format!("{version} on {nodes}"));
    let counts = counts.collect::<Vec<_>>().join(", ");
    UpgradeStatus {
        versions: nodes_by_version.keys().map(|(_, version)| (*version).to_owned()).collect(),
        message: Some(format!("the nodes have different versions: {counts}")),
        ..status
    }
}

impl Input<'_> {
    /// Plans the step to the last release's feature level, which newer nodes need.
    fn below_last_release(&self, status: UpgradeStatus, members: &[&Member]) -> Upgrade {
        // Finalizing goes to the highest level that all nodes support, so the operator finalizes
        // only while that is the last release's level. Newer nodes raise the level themselves, and
        // a command that arrived just afterwards would finalize their own upgrade too.
        let has_newer_node = members.iter().any(|member| member.feature_level > LAST_RELEASE_LEVEL);
        let finalize = self.is_settled
            && !members.is_empty()
            && members.iter().all(|member| member.feature_level == LAST_RELEASE_LEVEL);

        let message = if finalize {
            format!("the upgrade to {LAST_RELEASE} is being finalized")
        } else if has_newer_node {
            format!("the nodes will finalize the upgrade to {LAST_RELEASE} once all of them are up")
        } else {
            format!(
                "the upgrade to {LAST_RELEASE} will be finalized once all nodes are up and \
                 healthy, and none is in maintenance"
            )
        };

        let status = UpgradeStatus { message: Some(message), ..status };
        Upgrade { status, finalize, is_awaited: self.is_awaited }
    }

    /// Plans the upgrade when all nodes whose version is known run `version`.
    fn with_one_version(
        &self,
        status: UpgradeStatus,
        version: &str,
        members: &[&Member],
    ) -> Upgrade {
        let known = members
            .iter()
            .map(|member| saturating_i32(member.feature_level))
            .filter(|level| *level > 0);
        if known.min().is_none_or(|level| level <= status.feature_level) {
            return Upgrade::recording(status);
        }

        let is_ready = self.is_settled && members.iter().all(|member| !member.version.is_empty());
        let is_recorded = self.prior.pending_version.as_deref() == Some(version);
        let recorded = self.prior.upgraded_at.clone().filter(|_| is_recorded);
        let upgraded_at = recorded.or_else(|| is_ready.then_some(Time(self.now)));
        let finalize_at = upgraded_at.as_ref().and_then(|since| self.finalize_at(since));
        let is_due = self.settings.finalize_version.as_deref() == Some(version)
            || finalize_at.as_ref().is_some_and(|at| at.0 <= self.now);

        let message = match &finalize_at {
            _ if is_due && is_ready => format!("the upgrade to {version} is being finalized"),
            _ if is_due || upgraded_at.is_none() => format!(
                "all nodes run {version}; waiting until they are healthy and no change is in \
                 progress"
            ),
            Some(at) => format!(
                "all nodes run {version}; you can roll back by setting the previous image until \
                 {}, when the upgrade becomes final",
                at.0.strftime("%Y-%m-%d %H:%M UTC")
            ),
            None => format!(
                "all nodes run {version}; roll back by setting the previous image, or finalize the \
                 upgrade with spec.upgrade.finalizeVersion"
            ),
        };

        let status = UpgradeStatus {
            pending_version: Some(version.to_owned()),
            upgraded_at,
            finalize_at,
            message: Some(message),
            ..status
        };
        Upgrade { status, finalize: is_due && is_ready, is_awaited: false }
    }

    /// Returns when to finalize an upgrade that has been healthy from the time `since`, or `None`
    /// if it is never finalized automatically.
    fn finalize_at(&self, since: &Time) -> Option<Time> {
        let seconds = i64::from(self.settings.finalize_after_seconds);
        let at = since.0.checked_add(SignedDuration::from_secs(seconds)).ok();
        at.filter(|_| seconds > 0).map(Time)
    }
}
