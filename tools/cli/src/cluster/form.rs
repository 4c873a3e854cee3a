//! The `flin cluster form` command, which opens a new cluster to clients.

use std::time::Duration;

use clap::Args;
use flin_proto::admin::{Cluster, ConfirmFormedRequest};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, print};
use crate::progress::ProgressLine;
use crate::units::parse_ms;

/// How often to check the cluster.
const INTERVAL: Duration = Duration::from_millis(200);

/// The options for `flin cluster form`.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// How long to wait for the nodes
    #[arg(long = "timeout", value_name = "TIME", default_value = "2m", value_parser = parse_ms)]
    timeout_ms: u64,
}

/// The cluster after it has been formed.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Formed {
    cluster_id: String,
    /// The cluster's remaining problems. These are member defects, which the command does not wait
    /// for.
    #[serde(skip)]
    problems: Vec<String>,
}

/// The next step in forming a cluster.
#[derive(Debug, PartialEq)]
enum Step {
    /// Keep waiting. The string describes what is missing.
    Wait(String),
    Confirm,
    Done,
}

/// Confirms a new cluster and waits until it is healthy.
///
/// # Errors
/// Returns [`Failure::NotFormed`] if the timeout expires, or a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    print(&form(connection, Duration::from_millis(options.timeout_ms)).await?, format)
}

async fn form(connection: &Connection, timeout: Duration) -> Result<Formed> {
    let started = Instant::now();
    let mut line = ProgressLine::new();
    loop {
        let reason = match confirm_if_ready(connection).await {
            Ok(cluster) => match next_step(&cluster) {
                Step::Done => return Ok(Formed::from_cluster(&cluster)),
                Step::Confirm => "the node has not seen the confirmation yet".to_owned(),
                Step::Wait(missing) => missing,
            },
            Err(Failure::TryLater { words, .. }) => words,
            Err(failure) => return Err(failure),
        };
        if started.elapsed() >= timeout {
            return Err(Failure::NotFormed(reason));
        }
        line.show(&format!("waiting: {reason}"));
        sleep(INTERVAL).await;
    }
}

/// Confirms the cluster if it is ready to be confirmed, and returns its resulting state.
async fn confirm_if_ready(connection: &Connection) -> Result<Cluster> {
    let cluster = connection.cluster().await?;
    if next_step(&cluster) != Step::Confirm {
        return Ok(cluster);
    }

    let request = ConfirmFormedRequest { cluster_id: cluster.cluster_id };
    connection.answer(connection.admin().confirm_formed(request).await)?;
    connection.cluster().await
}

fn next_step(cluster: &Cluster) -> Step {
    if cluster.formed {
        let problems: Vec<_> = cluster.problems().into_iter().map(|problem| problem.what).collect();
        return if problems.is_empty() { Step::Done } else { Step::Wait(problems.join("; ")) };
    }

    let silent = cluster.members.iter().filter(|member| !member.alive);
    let names: Vec<_> = silent.map(|member| member.name.as_str()).collect();
    if names.is_empty() {
        Step::Confirm
    } else {
        Step::Wait(format!("not responding: {}", names.join(", ")))
    }
}

impl Formed {
    fn from_cluster(cluster: &Cluster) -> Formed {
        Formed { cluster_id: cluster.cluster_id.clone(), problems: super::problems(cluster) }
    }
}

impl Printable for Formed {
    fn table(&self) -> String {
        let Self { cluster_id, problems } = self;
        if problems.is_empty() {
            return format!("cluster {cluster_id} is formed and healthy\n");
        }
        format!("cluster {cluster_id} is formed, but not healthy: {}\n", problems.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::{DAMAGE, damaged, healthy};

    #[test]
    fn new_cluster_is_confirmed_once_all_its_nodes_run() {
        let mut cluster = Cluster { formed: false, ..healthy() };
        assert_eq!(next_step(&cluster), Step::Confirm);
        cluster.members[2].alive = false;
        assert_eq!(next_step(&cluster), Step::Wait("not responding: demo-nodes-2".into()));
    }

    #[test]
    fn forming_ends_only_when_the_cluster_is_healthy() {
        let reason = "64 of 64 partitions without a leader";
        assert_eq!(next_step(&Cluster { leaderless: 64, ..healthy() }), Step::Wait(reason.into()));
        assert_eq!(next_step(&healthy()), Step::Done);
    }

    #[test]
    fn forming_reports_a_defect_and_does_not_wait_for_it() {
        assert_eq!(next_step(&damaged()), Step::Done);
        let text = Formed::from_cluster(&damaged()).table();
        assert!(text.ends_with(&format!("is formed, but not healthy: {DAMAGE}\n")), "{text}");
    }
}
