//! The output of `flin backup`.

use flin_backup::{Counts, Maker, Manifest, Restored, RestoredUsers};
use jiff::Timestamp;
use serde::Serialize;

use super::history::{ArchivedValue, HistoryEnd};
use super::keys::RestoredKeys;
use crate::output::{Printable, columns, or_none};
use crate::units::{bytes, pluralize};

/// A command's result, or its progress so far.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Report {
    Progress(Counts),
    Created {
        #[serde(flatten)]
        data: Backup,
        existed: bool,
        /// The error that prevented old backups from being deleted.
        #[serde(skip_serializing_if = "Option::is_none")]
        prune_error: Option<String>,
    },
    Verified(Backup),
    Restored {
        #[serde(flatten)]
        data: Backup,
        already_restored: bool,
        users_added: usize,
        users_refused: usize,
    },
    RestoredKeys(RestoredKeys),
    HistoryEnd(HistoryEnd),
    Value(ArchivedValue),
    Archived {
        archived_until: Option<String>,
    },
    Standby(Standby),
    Watched {
        watched: String,
        /// Whether the backup exists, or `None` if the store has not responded yet.
        exists: Option<bool>,
    },
    Listed {
        backups: Vec<Backup>,
    },
    Deleted {
        deleted: Vec<String>,
    },
}

/// The state of a standby after a round, or after its promotion.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct Standby {
    pub promoted: bool,
    /// The source's cluster id. Like `data_time`, which is the point in time that a promotion would
    /// restore, it is `None` while the standby cannot be promoted.
    pub source: Option<String>,
    pub data_time: Option<String>,
    /// The reason that the standby is not making progress.
    pub problem: Option<String>,
    /// The reason that the standby last started over from a full backup.
    pub reloaded_because: Option<String>,
    /// The id of another cluster that has taken over from the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub successor: Option<String>,
    /// What a promotion is waiting for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<&'static str>,
    /// How long a promotion has been running. Only its periodic reports include this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waited_seconds: Option<u64>,
    /// The source's writes that a promoted cluster may lack.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_behind: Option<String>,
}

/// The maximum length of an error in a result. The result must fit in a pod's termination message,
/// which is limited to 4 KiB.
const ERROR_CHARS_MAX: usize = 600;

/// Returns as much of an error's message as fits in a result.
pub(super) fn excerpt(error: &flin_backup::Error) -> String {
    error.to_string().chars().take(ERROR_CHARS_MAX).collect()
}

impl Standby {
    fn describe(&self) -> String {
        let mut text = match (&self.data_time, self.promoted) {
            (Some(time), true) => format!("promoted with the data as of {time}"),
            (Some(time), false) => format!("the standby has the data as of {time}"),
            (None, _) => "the standby cannot be promoted yet".into(),
        };
        text.extend(
            self.reloaded_because.iter().map(|why| format!("; it started over after: {why}")),
        );
        text.extend(self.waiting.iter().map(|event| format!("; waiting for {event}")));
        text.extend(self.waited_seconds.iter().map(|seconds| format!(" ({seconds} s so far)")));
        text.extend(self.left_behind.iter().map(|writes| format!("; left behind: {writes}")));
        text.extend(self.problem.iter().map(|problem| format!("; {problem}")));
        text + "\n"
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Backup {
    name: String,
    cluster_id: String,
    time: String,
    time_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    restorable_until: Option<String>,
    partitions: usize,
    keys: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    users: Option<usize>,
    data_bytes: u64,
    stored_bytes: u64,
    encrypted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    maker: Option<Maker>,
}

impl Backup {
    pub fn new(manifest: Manifest, until_ms: Option<u64>) -> Backup {
        let partitions = manifest.partitions();
        let encrypted = manifest.is_encrypted();
        let maker = manifest.maker.clone();
        let Manifest { name, cluster_id, time_ms, keys, users, data_bytes, stored_bytes, .. } =
            manifest;
        let time = rfc_3339(time_ms);
        let restorable_until = until_ms.map(rfc_3339);
        Backup {
            name,
            cluster_id,
            time,
            time_ms,
            restorable_until,
            partitions,
            keys,
            users,
            data_bytes,
            stored_bytes,
            encrypted,
            maker,
        }
    }

    fn summary(&self) -> String {
        format!(
            "{} as of {}, {} in the store",
            pluralize(self.keys, "key"),
            self.time,
            bytes(self.stored_bytes)
        )
    }

    fn row(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.time.clone(),
            or_none(self.restorable_until.as_ref()),
            self.keys.to_string(),
            bytes(self.stored_bytes),
            if self.encrypted { "yes" } else { "no" }.into(),
            self.cluster_id.clone(),
            or_none(self.maker.as_ref().and_then(|maker| maker.series.as_ref())),
        ]
    }
}

impl From<Restored> for Report {
    fn from(Restored { mut backup, time_ms, keys, users }: Restored) -> Report {
        backup.time_ms = time_ms;
        backup.keys = keys.unwrap_or(backup.keys);
        // Omit the user count, because it refers to the time of the backup, not the restored time.
        backup.users = None;
        let users = users.unwrap_or_default();
        Report::Restored {
            data: Backup::new(backup, None),
            already_restored: keys.is_none(),
            users_added: users.added.len(),
            users_refused: users.refused.len(),
        }
    }
}

impl Printable for Report {
    fn table(&self) -> String {
        match self {
            Report::Progress(done) => format!(
                "{} of {} partitions, {}\n",
                done.partitions_done,
                done.partitions,
                bytes(done.bytes)
            ),
            Report::Created { data, existed, .. } => {
                let remark = if *existed {
                    " (it already existed; nothing was written or deleted)"
                } else {
                    ""
                };
                format!("backup {}: {}{remark}\n", data.name, data.summary())
            }
            Report::Verified(backup) => {
                format!("backup {} is intact: {}\n", backup.name, backup.summary())
            }
            Report::Restored { data, already_restored: true, .. } => {
                format!(
                    "backup {} was restored here before; no key was changed. To restore it again, \
                     run FLUSHALL first\n",
                    data.name
                )
            }
            Report::Restored { data, .. } => format!(
                "restored {} as of {} from backup {}\n",
                pluralize(data.keys, "key"),
                data.time,
                data.name
            ),
            Report::RestoredKeys(keys) => keys.table(),
            Report::HistoryEnd(end) => end.table(),
            Report::Value(value) => value.table(),
            Report::Archived { archived_until } => {
                format!("archived until {}\n", or_none(archived_until.as_ref()))
            }
            Report::Standby(standby) => standby.describe(),
            Report::Watched { watched, exists } => match exists {
                Some(true) => format!("{watched} is in the store\n"),
                Some(false) => format!("{watched} is not in the store\n"),
                None => "the store has not responded\n".into(),
            },
            Report::Listed { backups } => columns(
                &[
                    "NAME",
                    "TIME",
                    "RESTORABLE UNTIL",
                    "KEYS",
                    "SIZE",
                    "ENCRYPTED",
                    "CLUSTER",
                    "SERIES",
                ],
                &["KEYS", "SIZE"],
                backups.iter().map(Backup::row),
            ),
            Report::Deleted { deleted } if deleted.is_empty() => "no backup was deleted\n".into(),
            Report::Deleted { deleted } => format!("deleted {}\n", deleted.join(", ")),
        }
    }
}

/// Describes what a restore did with users, with one line per outcome.
pub(super) fn describe_users(users: Option<&RestoredUsers>) -> Vec<String> {
    let Some(RestoredUsers { added, existing, managed, refused, has_default_permissions }) = users
    else {
        return vec![
            "the backup has no users: it is from an embedded database or from version 0.2.0".into(),
        ];
    };

    let groups = [
        ("users that were added", added),
        ("users that keep their existing passwords and permissions in the target", existing),
        ("users that were left to their FlinUsers", managed),
    ];
    let groups = groups.into_iter().filter(|(_, names)| !names.is_empty());
    let refused = refused
        .iter()
        .map(|(name, reason)| format!("flin: the user {name} was not restored: {reason}"));

    let mut lines: Vec<_> =
        groups.map(|(what, names)| format!("{what}: {}", names.join(", "))).collect();
    if *has_default_permissions {
        lines.push("`default` has its permissions from the backup, and keeps its passwords".into());
    }
    lines.extend(refused);
    lines
}

pub(super) fn rfc_3339(time_ms: u64) -> String {
    format!("{:.3}", Timestamp::from_millisecond(time_ms.cast_signed()).unwrap_or_default())
}
