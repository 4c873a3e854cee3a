//! Tests for the upgrade planner.

use flin_crds::{Upgrade as Settings, UpgradeStatus};
use flin_operator::nodes::Report;
use flin_operator::plan::upgrade::{Input, Upgrade, plan};
use flin_proto::admin::Member;
use flin_proto::admin::member::State;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

const DAY: i64 = 86_400;

struct Case {
    settings: Settings,
    report: Option<Report>,
    is_settled: bool,
    prior: UpgradeStatus,
    /// The current time, in seconds since the Unix epoch.
    now: i64,
}

fn time(seconds: i64) -> Time {
    Time(Timestamp::from_second(seconds).expect("it is in range"))
}

/// Returns a case with three healthy nodes that run these versions in a cluster at feature level 5.
/// Version 0.5.0 supports level 5, and other versions support level 6. An empty string means that
/// the version is unknown.
fn nodes(versions: [&str; 3]) -> Case {
    let member = |version: &str| Member {
        version: version.to_owned(),
        feature_level: match version {
            "" => 0,
            "0.5.0" => 5,
            _ => 6,
        },
        ..Member::default()
    };
    let report = Report {
        feature_level: 5,
        oldest_version: "0.5.0".to_owned(),
        members: versions.map(member).into(),
        ..Report::default()
    };
    Case {
        settings: Settings::default(),
        report: Some(report),
        is_settled: true,
        prior: UpgradeStatus::default(),
        now: 0,
    }
}

impl Case {
    /// Records that the upgrade to 0.6.0 succeeded at second 0.
    fn upgraded(mut self) -> Self {
        self.prior = nodes(["0.6.0"; 3]).plan().status;
        assert_eq!(self.prior.upgraded_at, Some(time(0)));
        self
    }

    fn after(self, now: i64) -> Self {
        Self { now, ..self }
    }

    fn unsettled(self) -> Self {
        Self { is_settled: false, ..self }
    }

    fn with_settings(mut self, after_seconds: i32, version: Option<&str>) -> Self {
        let finalize_version = version.map(str::to_owned);
        self.settings = Settings { finalize_after_seconds: after_seconds, finalize_version };
        self
    }

    fn with(mut self, change: impl FnOnce(&mut Report)) -> Self {
        change(self.report.as_mut().expect("the nodes answer"));
        self
    }

    fn plan(&self) -> Upgrade {
        plan(&Input {
            settings: &self.settings,
            report: self.report.as_ref(),
            is_settled: self.is_settled,
            is_awaited: false,
            prior: &self.prior,
            now: time(self.now).0,
        })
    }
}

#[test]
fn upgrade_is_finalized_when_it_is_due_and_the_cluster_is_healthy() {
    let all = || nodes(["0.6.0"; 3]);
    let by_version = |version| all().with_settings(0, Some(version));
    let rows = [
        ("a day has not passed", all().upgraded().after(DAY - 1), false),
        ("a day has passed", all().upgraded().after(DAY), true),
        ("a node is missing", all().upgraded().after(DAY).unsettled(), false),
        ("another time is set", all().upgraded().with_settings(60, None).after(60), true),
        ("it is never finalized", all().upgraded().with_settings(0, None).after(DAY * 99), false),
        ("this version is named", by_version("0.6.0"), true),
        ("this version is named, and a node is missing", by_version("0.6.0").unsettled(), false),
        ("an earlier version is named", by_version("0.5.0"), false),
        ("a node is older", nodes(["0.5.0", "0.6.0", "0.6.0"]).upgraded().after(DAY), false),
        ("a node is unknown", nodes(["", "0.6.0", "0.6.0"]).upgraded().after(DAY), false),
        ("no node is newer", nodes(["0.5.0"; 3]).with_settings(60, Some("0.5.0")).after(60), false),
        ("it is final", all().upgraded().after(DAY).with(|report| report.feature_level = 6), false),
        ("no node answers", Case { report: None, ..all().upgraded().after(DAY) }, false),
    ];
    for (what, case, finalizes) in rows {
        assert_eq!(case.plan().finalize, finalizes, "{what}: {:?}", case.plan().status);
    }
}

#[test]
fn upgrade_time_is_kept_until_a_node_changes_version() {
    let upgraded_at = |case: Case| case.upgraded().after(60).plan().status.upgraded_at;
    assert_eq!(upgraded_at(nodes(["0.6.0"; 3])), Some(time(0)));
    assert_eq!(upgraded_at(nodes(["0.6.0"; 3]).unsettled()), Some(time(0)));
    assert_eq!(upgraded_at(nodes(["", "0.6.0", "0.6.0"])), Some(time(0)), "a node restarts");
    assert_eq!(upgraded_at(nodes([""; 3])), Some(time(0)), "the node that reports has restarted");
    assert_eq!(upgraded_at(nodes(["0.6.0", "0.6.0", "0.5.0"])), None, "a node is rolled back");
    assert_eq!(
        upgraded_at(nodes(["0.6.1"; 3])),
        Some(time(60)),
        "a newer version has its own time"
    );
}

#[test]
fn status_explains_how_to_downgrade_and_until_when() {
    let status = nodes(["0.6.0"; 3]).plan().status;
    assert_eq!((status.feature_level, status.pending_version.as_deref()), (5, Some("0.6.0")));
    assert_eq!(status.finalize_at, Some(time(DAY)));
    let message = status.message.expect("there is one");
    assert!(message.contains("setting the previous image until 1970-01-02 00:00 UTC"), "{message}");

    let never = nodes(["0.6.0"; 3]).with_settings(0, None).plan().status;
    assert_eq!(never.finalize_at, None);
    let message = never.message.expect("there is one");
    assert!(message.contains("spec.upgrade.finalizeVersion"), "{message}");
}

#[test]
fn different_versions_are_listed_from_the_oldest() {
    let status = nodes(["0.10.0", "0.10.0", "0.9.0"]).plan().status;
    assert_eq!(status.versions, ["0.9.0", "0.10.0"]);
    let message = "the nodes have different versions: 0.9.0 on 1, 0.10.0 on 2";
    assert_eq!(status.message.as_deref(), Some(message));
}

#[test]
fn node_that_was_replaced_does_not_count() {
    let case = nodes(["0.5.0", "0.6.0", "0.6.0"]).with_settings(0, Some("0.6.0"));
    assert!(case.with(|report| report.members[0].set_state(State::Replaced)).plan().finalize);
}

#[test]
fn feature_level_never_falls() {
    let mut case = nodes(["0.6.0"; 3]);
    case.prior.feature_level = 6;
    let plan = case.plan();
    assert_eq!((plan.status.feature_level, plan.finalize), (6, false));
    assert_eq!(plan.status.pending_version, None);
}
