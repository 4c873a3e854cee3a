//! The `kubectl flin` plugin, for everyday operations on a FlinCluster.
//!
//! The plugin makes every request by running `kubectl`, so contexts and login plugins work as
//! usual.

mod archive;
mod backup;
mod bundle;
mod cluster;
mod job;
mod json;
mod kubectl;
mod logs;
mod redact;
mod status;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::cluster::Cluster;
use crate::kubectl::Kubectl;

/// Inspect and operate FlinClusters.
#[derive(Parser)]
#[command(name = "kubectl-flin", bin_name = "kubectl flin", version)]
struct Arguments {
    #[command(flatten)]
    kubectl: Kubectl,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show a cluster with its conditions, nodes, queues, topics, users and backups
    Status {
        /// The FlinCluster. Optional if the namespace has only one
        cluster: Option<String>,
    },
    /// Show warnings and errors from the nodes and the operator, and the last lines from crashed
    /// nodes, ordered by time
    Logs {
        /// The FlinCluster. Optional if the namespace has only one
        cluster: Option<String>,
        /// How far to look back, such as 10m or 3h
        #[arg(long, default_value = "1h")]
        since: String,
        /// Show lines of all log levels
        #[arg(long)]
        all: bool,
    },
    /// Start a backup now, using the store of the cluster's FlinBackupSchedule
    Backup {
        /// The FlinCluster. Optional if the namespace has only one
        cluster: Option<String>,
        /// The FlinBackupSchedule to use, if the cluster has several
        #[arg(long)]
        schedule: Option<String>,
    },
    /// List when a key was created, changed, deleted or expired, or show its value at some time
    History(archive::History),
    /// Copy some keys from the cluster's backups back into the cluster, while it is in use
    Restore(archive::Restore),
    /// Restart the nodes, one at a time
    Restart {
        /// The FlinCluster
        cluster: String,
    },
    /// Write objects, events and logs to a directory, excluding Secrets and stored values
    Bundle {
        /// The FlinCluster. Optional if the namespace has only one
        cluster: Option<String>,
        /// The directory to create [default: flin-CLUSTER-TIME]
        #[arg(short, long)]
        output: Option<PathBuf>,
    },
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(text) if text.is_empty() => ExitCode::SUCCESS,
        Ok(text) => {
            // Ignore write errors, because a reader such as `head` may have closed the pipe.
            let _ = writeln!(std::io::stdout(), "{}", text.trim_end());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(Arguments { kubectl, command }: Arguments) -> Result<String> {
    let find = |name| Cluster::find(kubectl, name);
    match command {
        Command::Status { cluster } => Ok(status::tree(&find(cluster)?)),
        Command::Logs { cluster, since, all } => logs::merged(&find(cluster)?, &since, all),
        Command::Backup { cluster, schedule } => backup::start(&find(cluster)?, schedule),
        Command::History(history) => {
            history.run(&find(history.source.cluster.clone())?).map(|()| String::new())
        }
        Command::Restore(restore) => {
            restore.run(&find(restore.source.cluster.clone())?).map(|()| String::new())
        }
        Command::Restart { cluster } => find(Some(cluster))?.restart(),
        Command::Bundle { cluster, output } => bundle::write(&find(cluster)?, output),
    }
}
