//! The `FlinBackupSchedule` resource.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use super::status::BackupSummary;
use super::store::{BackupStore, Retention};
use crate::defaults::number;
use crate::spec::PodTemplate;

/// A schedule of regular backups for a cluster.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "flin.io",
    version = "v1alpha1",
    kind = "FlinBackupSchedule",
    shortname = "fbs",
    namespaced,
    status = "FlinBackupScheduleStatus",
    derive = "PartialEq",
    doc = "Regular backups of a FlinCluster, and an archive of its log.",
    cel,
    validation = Rule::new("size(self.metadata.name) <= 40")
        .message("the name of a FlinBackupSchedule may have at most 40 characters, because names \
                  of Jobs are derived from it")
)]
#[serde(rename_all = "camelCase")]
pub struct FlinBackupScheduleSpec {
    /// The FlinCluster to back up, in the same namespace. It cannot be changed.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "cluster is fixed: make another FlinBackupSchedule for another cluster"
    ))]
    pub cluster: String,

    /// When to start full backups, as a cron expression in UTC, for example `0 3 * * *` or
    /// `@daily`. The first backup starts immediately, and so does a backup after the store or its
    /// Secrets change. If a backup becomes due while the previous one is running, it waits for that
    /// one to finish.
    #[schemars(length(min = 1, max = 256))]
    pub schedule: String,

    /// Where the backups are stored.
    pub store: BackupStore,

    /// Which of this schedule's backups to keep in the store. By default, all backups are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,

    /// Stops starting new backups and stops archiving the log. A backup that is already running is
    /// allowed to finish.
    #[serde(default)]
    pub suspend: bool,

    /// Archives the log in addition to taking full backups, which enables point-in-time recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_archive: Option<LogArchive>,

    /// The number of seconds after which an unfinished backup fails. The default is one day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub deadline_seconds: Option<i32>,

    /// A strategic merge patch for the backup and log archive pods, for setting resources,
    /// environment variables, volumes, labels, annotations and so on. The container is named
    /// `flin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
}

/// The settings for log archiving.
#[derive(KubeSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LogArchive {
    /// How often new writes are copied to the store, in seconds.
    #[serde(default = "number::<10>")]
    #[schemars(range(min = 1, max = 300))]
    pub interval_seconds: i32,
}

/// The observed state of a schedule.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FlinBackupScheduleStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// When the last FlinBackup was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_schedule_time: Option<Time>,

    /// When the next backup is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_schedule_time: Option<Time>,

    /// The last successful backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<BackupSummary>,

    /// Whether the last successful backup has since disappeared from the store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_backup_missing: bool,

    /// Identifies the cluster, the store and the Secrets that the last successful backup used. The
    /// fingerprint is removed when any of them changes. It is a keyed hash, so it cannot be used to
    /// guess a secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,

    /// The log has been archived at least up to this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_until: Option<Time>,

    /// The Ready condition, which is true if the last backup succeeded with the current settings
    /// and log archiving is keeping up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
