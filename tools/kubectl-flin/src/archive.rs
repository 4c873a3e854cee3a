//! The `kubectl flin history` and `kubectl flin restore` commands, which read a cluster's backups.

use anyhow::{Result, ensure};
use clap::Args;

use crate::cluster::Cluster;
use crate::job::Job;

/// The options that both commands have.
#[derive(Args)]
pub(crate) struct Source {
    /// The FlinCluster. Optional if the namespace has only one
    #[arg(long)]
    pub(crate) cluster: Option<String>,
    /// The limit on the disk space for the log and the keys that it changes
    #[arg(long, default_value = "20Gi", value_name = "SIZE")]
    scratch_size: String,
}

#[derive(Args)]
pub(crate) struct History {
    /// The key
    key: String,
    /// The key's database
    #[arg(long, value_name = "NUMBER")]
    db: Option<String>,
    /// Show the key's value at this time, such as 2026-03-01T12:00:00Z, or `latest`
    #[arg(long)]
    time: Option<String>,
    /// List only the changes from this time on, which avoids reading older backups
    #[arg(long, value_name = "TIME", conflicts_with = "time")]
    since: Option<String>,
    #[command(flatten)]
    pub(crate) source: Source,
}

#[derive(Args)]
pub(crate) struct Restore {
    /// Copy the keys as they were at this time, such as 2026-03-01T12:00:00Z
    #[arg(long)]
    time: String,
    /// Copy only database FROM, into the database with the same number or into TO. Can be repeated
    #[arg(long, value_name = "FROM[:TO]")]
    db: Vec<String>,
    /// Copy only the keys that match this glob pattern, such as 'cart:*'. Can be repeated
    #[arg(long = "match", value_name = "PATTERN")]
    patterns: Vec<String>,
    /// Also replace the keys that exist. By default, only missing keys are added
    #[arg(long)]
    replace: bool,
    /// List the keys that would change, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(crate) source: Source,
}

impl History {
    pub(crate) fn run(&self, cluster: &Cluster) -> Result<()> {
        let mut arguments = Vec::new();
        for (flag, value) in [("db", &self.db), ("time", &self.time), ("since", &self.since)] {
            arguments.extend(value.iter().map(|value| format!("--{flag}={value}")));
        }
        arguments.extend(["--".to_owned(), self.key.clone()]);

        Job::start(cluster, "history", &arguments, &self.source.scratch_size)?.follow()
    }
}

impl Restore {
    pub(crate) fn run(&self, cluster: &Cluster) -> Result<()> {
        ensure!(
            !self.db.is_empty() || !self.patterns.is_empty(),
            "choose the keys with --db or --match. To restore everything, create a FlinCluster \
             with spec.bootstrap.restoreFrom"
        );

        let mut arguments = vec![format!("--time={}", self.time)];
        arguments.extend(self.db.iter().map(|database| format!("--db={database}")));
        arguments.extend(self.patterns.iter().map(|pattern| format!("--match={pattern}")));
        arguments.extend(self.replace.then(|| "--replace".to_owned()));
        arguments.extend(self.dry_run.then(|| "--dry-run".to_owned()));

        Job::start(cluster, "restore", &arguments, &self.source.scratch_size)?.follow()
    }
}
