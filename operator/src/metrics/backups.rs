//! Exports the status of backups, schedules, restores and standbys as metrics.

use std::collections::BTreeMap;
use std::fmt;

use flin_crds::{
    BackupSummary, FlinBackup, FlinBackupSchedule, FlinCluster, StandbyPhase, StandbyStatus,
    TransferPhase, TransferProgress, condition, names,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Resource, ResourceExt};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use super::Stores;

type Labels = Vec<(&'static str, String)>;
/// A gauge's name, its help text and a function that extracts its value.
type Gauge = (&'static str, &'static str, fn(&Series) -> Option<f64>);

const GAUGES: [Gauge; 9] = [
    ("backup_last_success_timestamp_seconds", "Time of the last successful backup", |series| {
        series.last.as_ref().map(|last| seconds(&last.time))
    }),
    ("backup_last_size_bytes", "Size of the last successful backup", |series| {
        Some(series.last.as_ref()?.stored_bytes? as f64)
    }),
    ("backup_last_failed", "Whether the last finished backup failed", |series| {
        series.has_failed.map(f64::from)
    }),
    ("backup_progress_ratio", "Progress of the running backup", |series| series.backup.map(ratio)),
    ("backup_next_timestamp_seconds", "Time when the next backup is due", |series| {
        series.next.as_ref().map(seconds)
    }),
    ("backup_archive_timestamp_seconds", "Time up to which the log is archived", |series| {
        series.archived.as_ref().map(seconds)
    }),
    ("restore_progress_ratio", "Progress of the running restore", |series| {
        series.restore.map(ratio)
    }),
    ("standby_promotable", "Whether a standby can be promoted", |series| {
        series.standby.as_ref().map(|standby| f64::from(standby.followed_until.is_some()))
    }),
    ("standby_timestamp_seconds", "Time up to which a standby has its source's data", |series| {
        series.standby.as_ref()?.followed_until.as_ref().map(seconds)
    }),
];

/// A collector that reads the statuses on each scrape, so that deleted resources leave no series
/// behind.
#[derive(Clone, Debug, Default)]
pub(crate) struct BackupCollector {
    pub(crate) backups: Stores<FlinBackup>,
    pub(crate) schedules: Stores<FlinBackupSchedule>,
    pub(super) clusters: Stores<FlinCluster>,
}

/// The values for one set of labels.
#[derive(Default)]
struct Series {
    last: Option<BackupSummary>,
    has_failed: Option<bool>,
    backup: Option<TransferProgress>,
    next: Option<Time>,
    archived: Option<Time>,
    restore: Option<TransferProgress>,
    standby: Option<StandbyStatus>,
    ready: Option<Condition>,
}

impl Collector for BackupCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let all = self.series();
        for (name, help, value) in GAUGES {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (labels, series) in &all {
                let Some(value) = value(series) else { continue };
                ConstGauge::new(value).encode(family.encode_family(labels)?)?;
            }
        }

        let name = "backup_schedule_ready";
        let help = "Whether a schedule is ready";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (mut labels, series) in all {
            let Some(ready) = series.ready else { continue };
            labels.push(("reason", ready.reason));
            let value = i64::from(ready.status == "True");
            ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

impl BackupCollector {
    fn series(&self) -> BTreeMap<Labels, Series> {
        let mut all = BTreeMap::<_, Series>::new();
        for schedule in self.schedules.all() {
            let status = schedule.status.clone().unwrap_or_default();
            let labels = labels(&*schedule, &schedule.spec.cluster, Some(schedule.name_any()));
            let series = all.entry(labels).or_default();
            series.last = status.last_backup;
            series.next = status.next_schedule_time;
            series.archived = status.archived_until;
            series.ready =
                status.conditions.into_iter().find(|entry| entry.type_ == condition::READY);
        }

        // Process the backups from oldest to newest, so that the newest result wins.
        let mut backups = self.backups.all();
        backups.sort_by_key(|backup| backup.creation_timestamp());
        for backup in backups {
            let schedule =
                backup.labels().get(names::LABEL_BACKUP_SCHEDULE).cloned().unwrap_or_default();
            let series =
                all.entry(labels(&*backup, &backup.spec.cluster, Some(schedule))).or_default();
            let status = backup.status.clone().unwrap_or_default().transfer;
            series.last = series
                .last
                .take()
                .into_iter()
                .chain(status.backup)
                .max_by_key(|summary| summary.time.0);
            series.backup = status.progress.or(series.backup);
            if matches!(status.phase, TransferPhase::Succeeded | TransferPhase::Failed) {
                series.has_failed = Some(status.phase == TransferPhase::Failed);
            }
        }

        for cluster in self.clusters.all() {
            let status = cluster.status.as_ref();
            let series = all.entry(labels(&*cluster, &cluster.name_any(), None)).or_default();
            series.restore = status.and_then(|status| status.restore.as_ref()?.progress);
            let standby = status.and_then(|status| status.standby.clone());
            series.standby =
                standby.filter(|standby_status| standby_status.phase != StandbyPhase::Promoted);
        }

        all
    }
}

fn labels(resource: &impl Resource, cluster: &str, schedule: Option<String>) -> Labels {
    let namespace = resource.namespace().unwrap_or_default();
    // Sanitize the name, because it comes from a spec and the encoder does not escape it.
    let cluster = cluster.replace(['"', '\\', '\n'], "_");
    let mut labels = vec![("namespace", namespace), ("flin_cluster", cluster)];
    labels.extend(schedule.map(|name| ("schedule", name)));
    labels
}

fn seconds(time: &Time) -> f64 {
    time.0.as_second() as f64
}

fn ratio(progress: TransferProgress) -> f64 {
    f64::from(progress.partitions_done) / f64::from(progress.partitions.max(1))
}

#[cfg(test)]
mod tests {
    use kube::runtime::{reflector, watcher};
    use serde_json::json;

    use crate::metrics::Metrics;

    #[test]
    fn failed_backup_keeps_the_time_of_the_last_good_one() {
        let metrics = Metrics::default();
        let (store, mut writer) = reflector::store();
        metrics.backups.backups.insert(None, store);

        let good =
            json!({"name": "a", "clusterId": "c", "time": "1970-01-01T00:01:00Z", "keys": 1});
        for (day, status) in [
            (1, json!({"phase": "Succeeded", "backup": good})),
            (2, json!({"phase": "Failed"})),
            (
                3,
                json!({
                    "phase": "Running",
                    "progress": {"partitionsDone": 1, "partitions": 4, "bytes": 9},
                }),
            ),
        ] {
            let created = format!("2026-01-0{day}T00:00:00Z");
            let backup = json!({
                "metadata": {"name": created, "namespace": "shop", "creationTimestamp": created},
                "spec": {"cluster": "demo", "store": {}},
                "status": status,
            });
            writer.apply_watcher_event(&watcher::Event::Apply(
                serde_json::from_value(backup).unwrap(),
            ));
        }

        let text =
            metrics.text().replace(r#"{namespace="shop",flin_cluster="demo",schedule=""}"#, "");
        let values: Vec<_> =
            text.lines().filter_map(|line| line.strip_prefix("flin_operator_backup_")).collect();
        assert_eq!(
            values,
            ["last_success_timestamp_seconds 60.0", "last_failed 1.0", "progress_ratio 0.25"]
        );
    }

    #[test]
    fn schedule_without_a_backup_shows_why_it_is_not_ready() {
        let metrics = Metrics::default();
        let (store, mut writer) = reflector::store();
        metrics.backups.schedules.insert(None, store);
        let schedule = json!({
            "metadata": {"name": "daily", "namespace": "shop"},
            "spec": {"cluster": "demo", "schedule": "@daily", "store": {}},
            "status": {"conditions": [{
                "type": "Ready", "status": "False", "reason": "WaitingForBackup", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }]},
        });
        writer
            .apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(schedule).unwrap()));

        let series = r#"flin_cluster="demo",schedule="daily",reason="WaitingForBackup"} 0"#;
        assert!(metrics.text().contains(series), "{}", metrics.text());
    }
}
