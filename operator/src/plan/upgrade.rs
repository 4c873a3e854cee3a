//! Plans when to finalize an upgrade. Until then, the nodes write only what the previous version
//! can read, so the previous image can be set again. After finalization, the previous version
//! refuses to start.
//!
//! ```text
//! versions differ -> all nodes run one version (the operator records when) -> finalized
//! ```

use std::collections::BTreeMap;

use flin_crds::UpgradeStatus;
use flin_proto::admin::Member;
use flin_proto::admin::member::State;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::nodes::Report;
use crate::units::saturating_i32;
use crate::version::Version;

/// The feature level of the first release, whose nodes do not report it.
const FEATURE_LEVEL_MIN: i32 = 1;

/// The input for planning an upgrade.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    /// The settings from `spec.upgrade`.
    pub settings: &'a flin_crds::Upgrade,
    /// The nodes' report, or `None` if no node responded or the cluster is not formed.
    pub report: Option<&'a Report>,
    /// Whether all nodes are healthy and no change is in progress.
    pub is_settled: bool,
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
}

impl Upgrade {
    /// Records why the upgrade cannot be finalized.
    pub fn refuse(&mut self, reason: &str) {
        self.status.message = Some(format!("the upgrade cannot be finalized: {reason}"));
    }
}

/// Plans the upgrade.
pub fn plan(input: &Input<'_>) -> Upgrade {
    let unchanged = Upgrade { status: input.prior.clone(), finalize: false };
    let Some(report) = input.report else { return unchanged };
    let members: Vec<_> =
        report.members.iter().filter(|member| member.state() != State::Replaced).collect();
    let nodes_by_version = count_by_version(&members);
    if nodes_by_version.is_empty() && report.feature_level > 0 {
        // The reporting node has just started and does not know about any other node yet.
        return unchanged;
    }

    let status = status_with_feature_level(report, input.prior);
    match nodes_by_version.keys().collect::<Vec<_>>().as_slice() {
        [] => Upgrade { status, finalize: false },
        [(_, version)] => input.with_one_version(status, version, &members),
        _ => Upgrade { status: with_versions(status, &nodes_by_version), finalize: false },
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
        feature_level: reported.max(prior.feature_level).max(FEATURE_LEVEL_MIN),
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
            return Upgrade { status, finalize: false };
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
        Upgrade { status, finalize: is_due && is_ready }
    }

    /// Returns when to finalize an upgrade that has been healthy from the time `since`, or `None`
    /// if it is never finalized automatically.
    fn finalize_at(&self, since: &Time) -> Option<Time> {
        let seconds = i64::from(self.settings.finalize_after_seconds);
        let at = since.0.checked_add(SignedDuration::from_secs(seconds)).ok();
        at.filter(|_| seconds > 0).map(Time)
    }
}
